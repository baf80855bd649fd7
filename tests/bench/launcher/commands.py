"""Runs programs, waits for conditions, and reads CPU times."""

import contextlib
import os
import resource
import shlex
import signal
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

COMMAND_SECONDS_MAX = 900
WAIT_SECONDS_MAX = 120


class Failure(Exception):
    """A command failed or gave a wrong result."""


class CommandFailure(Failure):
    def __init__(self, command: str, status: int, output: str) -> None:
        super().__init__(f"`{command}` exited with status {status}:\n{output[-2000:].rstrip()}")
        self.status = status


def run(*command: str | Path, cwd: Path | None = None, env: Mapping[str, str] | None = None) -> str:
    """Returns the stdout of a command that must succeed."""
    text = shlex.join(map(str, command))
    process = subprocess.Popen(
        command,
        cwd=cwd,
        env=env,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        errors="surrogateescape",
        start_new_session=True,
    )
    try:
        stdout, stderr = process.communicate(timeout=COMMAND_SECONDS_MAX)
    except BaseException:
        # A process that is blocked on a hung mount exits only when the mount ends, so this wait has a limit.
        with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(process.pid, signal.SIGTERM)
            process.wait(5)
        raise
    if process.returncode != 0:
        raise CommandFailure(text, process.returncode, stdout + stderr)
    return stdout


def wait_until(subject: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"gave up waiting for {subject}")
        time.sleep(0.1)


def read_cpu_seconds(processes: Iterable[int]) -> float:
    """The user and system time so far of `processes` and of all finished commands."""
    ticks = 0
    for process in processes:
        fields = Path(f"/proc/{process}/stat").read_text().rpartition(") ")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return ticks / os.sysconf("SC_CLK_TCK") + commands.ru_utime + commands.ru_stime
