"""Starts and stops the processes of a measured system."""

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from launcher.commands import CommandFailure, defer_stop_signals, run, wait_for


class Host:
    """Runs commands with `directory` as their home and working directory."""

    def __init__(self, directory: Path) -> None:
        self.name = directory.name
        self.directory = directory
        self.mount_point = directory / "mnt"
        self.log = directory / "log"
        # No profile of the user reaches the programs. DBFS__... configure the servers.
        self.env = {name: value for name, value in os.environ.items() if name.startswith("DBFS__")}
        self.env |= {name: os.environ[name] for name in ("PATH", "LANG", "TMPDIR") if name in os.environ}
        self.env |= {"HOME": str(directory), "AWS_EC2_METADATA_DISABLED": "true"}
        self.children: list[subprocess.Popen[bytes]] = []

    def wrap(self, command: Sequence[str | Path]) -> Sequence[str | Path]:
        return command

    def run(self, *command: str | Path) -> str:
        """Returns the stdout of a command that must succeed."""
        return run(*self.wrap(command), cwd=self.directory, env=self.env)

    def spawn(self, *command: str | Path, output: Path | None = None) -> subprocess.Popen[bytes]:
        """Starts a command in its own process group. It replaces `output`, or else appends to the log."""
        with output.open("wb") if output else self.log.open("ab") as file:
            process = subprocess.Popen(
                self.wrap(command),
                cwd=self.directory,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )
        self.children.append(process)
        return process

    def start(self, *command: str | Path, is_ready: Callable[[], object]) -> subprocess.Popen[bytes]:
        """Starts a server or a mount, and waits for it."""
        process = self.spawn(*command)
        wait_for(f"{command[0]} on {self.name}", lambda: process.poll() is not None or is_ready())
        if process.returncode is not None:
            raise CommandFailure(command, process.returncode, self.log.read_text(errors="replace"))
        return process

    def mount(self, *command: str | Path) -> subprocess.Popen[bytes]:
        """Starts a command that mounts at `mount_point`."""
        self.mount_point.mkdir(exist_ok=True)
        return self.start(*command, is_ready=lambda: os.path.ismount(self.mount_point))


class LocalHost(Host, contextlib.AbstractContextManager):
    """A new directory in TMPDIR. The end of its `with` block ends all processes and deletes the data."""

    def __init__(self) -> None:
        super().__init__(Path(tempfile.mkdtemp(prefix="dbfs-")).absolute())
        # The ids of the processes that are not children. A callback in `cleanup` must end them.
        self.detached: list[int] = []
        self.cleanup = contextlib.ExitStack()
        self.cleanup.callback(run, "rm", "-rf", "--one-file-system", self.directory)

    def list_processes(self) -> list[int]:
        return self.detached + [child.pid for child in self.children if child.poll() is None]

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with defer_stop_signals(), self.cleanup:
            # The data is about to be deleted, so no process needs an orderly shutdown. Killing also ends a hung mount.
            for child in self.children:
                child.kill()
            with contextlib.suppress(CommandFailure, FileNotFoundError):
                run("fusermount3", "-uz", self.mount_point)
            for child in self.children:
                child.wait()
            if isinstance(error, Exception) and self.log.exists():
                print(self.log.read_text(errors="replace")[-2000:], end="", file=sys.stderr)
