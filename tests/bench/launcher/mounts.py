"""Starts, remounts and stops the compared file systems."""

import contextlib
import json
import os
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path

from launcher.commands import CommandFailure, Failure, run, wait_until

PEERS = Path(__file__).resolve().parent.parent / "peers"
# The exit status with which a script in `peers/` reports that this machine cannot run it.
CANNOT_RUN = 77


class Unavailable(Failure):
    """This machine cannot run the system."""


class System(ABC):
    """A file system that keeps all its files in `directory`, which does not exist yet."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.root = directory / "mount"
        # The servers and the mount.
        self.processes: list[int] = []

    @abstractmethod
    def start(self) -> str:
        """Mounts the system at `root`, and returns its name and version."""

    @abstractmethod
    def remount(self) -> None:
        """Empties the client's caches."""

    def fill(self, source: Path) -> None:
        """Copies the local directory `source` into `root`, in the fastest way."""
        run("cp", "-r", source, self.root)

    def read_log(self) -> str:
        """The end of the mount's log."""
        log = self.directory / "mount.log"
        return log.read_text(errors="replace")[-2000:] if log.exists() else ""

    def stop(self) -> None:
        """Ends all processes and deletes the data, also after a failed `start`."""
        run("rm", "-rf", "--one-file-system", self.directory)


class LocalDisk(System):
    def start(self) -> str:
        self.root.mkdir(parents=True)
        return run("findmnt", "--noheadings", "--output", "FSTYPE", "--target", self.root).split()[-1]

    def remount(self) -> None:
        os.sync()
        for path in self.root.rglob("*"):
            if path.is_file() and not path.is_symlink():
                with path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Peer(System):
    def __init__(self, directory: Path, name: str, *flags: str) -> None:
        super().__init__(directory)
        self.script = PEERS / name
        self.flags = flags

    def control(self, verb: str) -> str:
        return run(self.script, verb, self.directory, *self.flags)

    def start(self) -> str:
        try:
            name: str = json.loads(self.control("up"))["name"]
        except CommandFailure as failure:
            if failure.status == CANNOT_RUN:
                raise Unavailable(failure) from failure
            raise
        # Only a later mount is sure to have the default settings.
        self.remount()
        return name

    def remount(self) -> None:
        self.processes = json.loads(self.control("remount"))["processes"]

    def stop(self) -> None:
        self.control("down")


class Dbfs(System):
    """Three supernodes and one cluster of three nodes, with default settings."""

    PATH = "/admin/bench"

    def __init__(self, directory: Path, program: Path, *flags: str) -> None:
        super().__init__(directory)
        self.program = program
        self.flags = flags
        self.data = directory / "installation"
        self.servers: list[int] = []
        self.mount: subprocess.Popen[bytes] | None = None
        # Variables such as DBFS_ENDPOINTS would select the user's own installation. DBFS__... configure the servers.
        self.env = {
            name: value
            for name, value in os.environ.items()
            if name.startswith("DBFS__") or not name.startswith("DBFS_")
        }
        self.env |= {f"XDG_{kind}_HOME": str(directory / kind.lower()) for kind in ("CONFIG", "CACHE", "DATA", "STATE")}

    def dbfs(self, *arguments: str | Path) -> str:
        return run(self.program, *arguments, env=self.env)

    def start(self) -> str:
        self.root.mkdir(parents=True)
        self.dbfs("up", "--detach", "--clusters", "1", "--data", self.data)
        running = json.loads((self.data / "running.json").read_text())
        self.servers = [process["pid"] for process in running["processes"].values()]
        wait_until("a healthy installation", self.is_healthy)
        self.dbfs("mkdir", self.PATH)
        self.start_mount()
        return self.dbfs("--version").strip()

    def is_healthy(self) -> bool:
        try:
            health: str = json.loads(self.dbfs("status", "--json"))["health"]
        except CommandFailure:
            return False
        return health == "healthy"

    def start_mount(self) -> None:
        with (self.directory / "mount.log").open("wb") as log:
            self.mount = mount = subprocess.Popen(
                [self.program, "mount", self.PATH, self.root, *self.flags],
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        wait_until("the mount", lambda: mount.poll() is not None or self.root.is_mount())
        if mount.returncode is not None:
            raise Failure(f"`dbfs mount` exited with status {mount.returncode}")
        self.processes = [*self.servers, mount.pid]

    def remount(self) -> None:
        self.stop_mount()
        self.start_mount()

    def stop_mount(self) -> None:
        self.dbfs("unmount", self.root)
        wait_until("the mount to end", lambda: self.mount is None or self.mount.poll() is not None)

    def fill(self, source: Path) -> None:
        self.stop_mount()
        self.dbfs("upload", "--recursive", source, f"{self.PATH}/")
        self.start_mount()

    def stop(self) -> None:
        if self.mount is not None:
            # The results are verified and the data is about to be deleted. Killing also ends a hung mount.
            self.mount.kill()
            with contextlib.suppress(CommandFailure):
                run("fusermount3", "-uz", self.root)
            self.mount.wait()
        if self.data.exists():
            self.dbfs("down", "--data", self.data)
        super().stop()
