"""Runs programs, waits for conditions, handles signals, and reads CPU times."""

import contextlib
import os
import resource
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

COMMAND_SECONDS_MAX = 900
WAIT_SECONDS_MAX = 180
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Failure(Exception):
    """A command failed or gave a wrong result."""


class CommandFailure(Failure):
    def __init__(self, command: Sequence[str | Path], status: int, output: str) -> None:
        text = shlex.join(map(str, command))
        super().__init__(f"`{text}` exited with status {status}:\n{output[-2000:].rstrip()}")
        self.status = status


FAILURES = (Failure, OSError, subprocess.TimeoutExpired)


def run(*command: str | Path, cwd: Path | None = None, env: Mapping[str, str] | None = None) -> str:
    """Returns the stdout of a command that must succeed."""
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
        raise CommandFailure(command, process.returncode, stdout + stderr)
    return stdout


def wait_for(subject: str, attempt: Callable[[], T | None]) -> T:
    """Returns the first true result. An attempt that fails is repeated."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    problem = ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except (Failure, OSError) as failure:
            problem = f": {failure}"
        time.sleep(0.3)
    raise Failure(f"gave up waiting for {subject}{problem}")


@contextlib.contextmanager
def exit_on_failure() -> Iterator[None]:
    """Lets a failure or a stop signal unwind the block, and then exits with a message."""
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    try:
        yield
    except FAILURES as failure:
        sys.exit(f"error: {failure}")
    except KeyboardInterrupt:
        sys.exit("interrupted")


@contextlib.contextmanager
def defer_stop_signals() -> Iterator[None]:
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def read_cpu_seconds(processes: Iterable[int]) -> float:
    """The user and system time so far of `processes` and of all finished commands."""
    ticks = 0
    for process in processes:
        fields = Path(f"/proc/{process}/stat").read_text().rpartition(") ")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return ticks / os.sysconf("SC_CLK_TCK") + commands.ru_utime + commands.ru_stime
