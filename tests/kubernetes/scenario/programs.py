"""Runs kubectl and other programs, and waits for conditions."""

import json
import os
import shlex
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

CHECKOUT = Path(__file__).resolve().parents[3]
WORK = Path(os.environ["WORK"])
REGISTRY = "registry.example.org"
# Detects hangs; it does not measure speed.
PATIENCE_SECONDS = 300

Object = dict[str, Any]
Value = TypeVar("Value")


def attempt(*command: str, stdin: str = "", seconds: int = PATIENCE_SECONDS) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=seconds, check=False)


def run(*command: str, stdin: str = "", seconds: int = PATIENCE_SECONDS) -> str:
    """Returns the output of a command that must succeed."""
    ran = attempt(*command, stdin=stdin, seconds=seconds)
    assert ran.returncode == 0, f"{shlex.join(command)} exited with {ran.returncode}:\n{ran.stdout}{ran.stderr}"
    return ran.stdout


def until(description: str, condition: Callable[[], Value | None]) -> Value:
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(1)
    return result


def kubectl(*arguments: str, stdin: str = "") -> str:
    return run("kubectl", *arguments, stdin=stdin)


def get(*arguments: str) -> Object:
    found: Object = json.loads(kubectl("get", "--output=json", *arguments))
    return found


def apply(*objects: Object) -> None:
    kubectl("apply", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def patch(name: str, changes: Object, *options: str) -> None:
    kubectl("patch", name, "--type=merge", "--patch", json.dumps(changes), *options)


def wait_for(condition: str, *arguments: str) -> None:
    kubectl("wait", f"--for={condition}", f"--timeout={PATIENCE_SECONDS}s", *arguments)
