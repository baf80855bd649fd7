"""Starts and remounts the compared file systems."""

import json
import os
from abc import ABC, abstractmethod
from pathlib import Path

from launcher.commands import CommandFailure, Failure, run, wait_for
from launcher.host import LocalHost
from launcher.installation import Installation
from launcher.peers import PEERS

# The exit status with which a script in `peers/` reports that this machine cannot run it.
CANNOT_RUN = 77


class Unavailable(Failure):
    """This machine cannot run the system."""


class System(ABC):
    """A file system that lasts as long as `host`."""

    def __init__(self, host: LocalHost) -> None:
        self.host = host
        self.root = host.mount_point

    @abstractmethod
    def start(self) -> str:
        """Mounts the system at `root`, and returns its name and version."""

    @abstractmethod
    def remount(self) -> None:
        """Empties the client's caches."""

    def fill(self, source: Path) -> None:
        """Copies the local directory `source` into `root`, in the fastest way."""
        run("cp", "-r", source, self.root)


class LocalDisk(System):
    def start(self) -> str:
        self.root.mkdir()
        return run("findmnt", "--noheadings", "--output", "FSTYPE", "--target", self.root).split()[-1]

    def remount(self) -> None:
        os.sync()
        for path in self.root.rglob("*"):
            if path.is_file() and not path.is_symlink():
                with path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Peer(System):
    def __init__(self, host: LocalHost, name: str, *flags: str) -> None:
        super().__init__(host)
        # The script creates the directory, and names its network namespace after it.
        self.directory = host.directory / host.name
        self.root = self.directory / "mount"
        host.log = self.directory / "mount.log"
        self.script = PEERS / name
        self.flags = flags

    def control(self, verb: str) -> str:
        return run(self.script, verb, self.directory, *self.flags)

    def start(self) -> str:
        self.host.cleanup.callback(self.control, "down")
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
        self.host.detached = json.loads(self.control("remount"))["processes"]


class Dbfs(System):
    PATH = "/admin/bench"

    def __init__(self, host: LocalHost, program: Path, *flags: str) -> None:
        super().__init__(host)
        self.program = program
        self.flags = flags

    def start(self) -> str:
        self.installation = Installation(self.host, self.program)
        self.installation.run("mkdir", self.PATH)
        self.start_mount()
        return self.installation.run("--version").strip()

    def start_mount(self) -> None:
        self.mount = self.host.mount(self.program, "mount", self.PATH, self.root, *self.flags)

    def remount(self) -> None:
        self.stop_mount()
        self.start_mount()

    def stop_mount(self) -> None:
        self.installation.run("unmount", self.root)
        wait_for("the mount to end", lambda: self.mount.poll() is not None)

    def fill(self, source: Path) -> None:
        self.stop_mount()
        self.installation.run("upload", "--recursive", source, f"{self.PATH}/")
        self.start_mount()
