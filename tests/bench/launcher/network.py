"""Simulates machines as network namespaces on one bridge, with shaped links.

The bridge and the mounts exist only in private namespaces of this process, so runs cannot disturb each other.
"""

import contextlib
import ctypes
import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from launcher.commands import CommandFailure, Failure, defer_stop_signals, run, wait_for
from launcher.host import Host

CLONE_NEWNS = 0x0002_0000
CLONE_NEWNET = 0x4000_0000


def read_namespace(process: int | str, kind: str) -> str:
    return os.readlink(f"/proc/{process}/ns/{kind}")


class Machine(Host):
    """A network namespace with its own host name."""

    def __init__(self, directory: Path, address: str) -> None:
        super().__init__(directory)
        self.address = address
        (directory / "disk").mkdir(parents=True)
        # This process keeps the namespaces alive.
        self.anchor = subprocess.Popen(["unshare", "-n", "-u", "sleep", "infinity"], start_new_session=True)
        # Set only while the anchor holds the namespace, because the kernel reuses the names of namespaces.
        self.namespace: str | None = None

    def connect(self, mbit: float) -> None:
        wait_for("a namespace", lambda: read_namespace(self.anchor.pid, "uts") != read_namespace("self", "uts"))
        self.namespace = read_namespace(self.anchor.pid, "net")
        run("ip", "link", "add", self.name, "type", "veth", "peer", "name", "eth0", "netns", str(self.anchor.pid))
        run("ip", "link", "set", self.name, "master", "br0", "up")
        self.run("sh", "-c", f"hostname {self.name} && ip link set lo up && ip addr add {self.address}/24 dev eth0")
        self.run("ip", "link", "set", "eth0", "up")
        self.shape(mbit)

    def shape(self, mbit: float) -> None:
        """Sets the rate of the link, in each direction."""
        discipline = f"root tbf rate {mbit:f}mbit burst 32k latency 40ms".split()
        run("tc", "qdisc", "replace", "dev", self.name, *discipline)
        self.run("tc", "qdisc", "replace", "dev", "eth0", *discipline)

    def wrap(self, command: Sequence[str | Path]) -> Sequence[str | Path]:
        return ["nsenter", "-t", str(self.anchor.pid), "-n", "-u", *command]

    def read_received_bytes(self) -> int:
        lines = Path(f"/proc/{self.anchor.pid}/net/dev").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if "eth0:" in line)

    def find_processes(self) -> set[int]:
        """All processes in the namespace but the anchor."""
        found = set()
        for process in filter(str.isdecimal, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                if read_namespace(process, "net") == self.namespace:
                    found.add(int(process))
        return found - {self.anchor.pid}

    def power_off(self) -> None:
        """Cuts the link and kills the host's processes, without waiting for them."""
        if self.anchor.poll() is None and self.namespace:
            with contextlib.suppress(CommandFailure):
                run("ip", "link", "set", self.name, "down")
        # A new child may not have entered the namespace yet.
        for child in self.children:
            child.kill()
        killed: set[int] = set()
        while self.anchor.poll() is None and (found := self.find_processes() - killed):
            for process in found:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(process, signal.SIGKILL)
            killed |= found
        self.namespace = None
        self.anchor.kill()


class Network:
    """Moves this process into new namespaces. `close` ends all hosts."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.hosts: list[Machine] = []
        # `os.unshare` needs Python 3.12.
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | CLONE_NEWNS) != 0:
            raise Failure(f"cannot create namespaces: {os.strerror(ctypes.get_errno())}")
        run("mount", "--make-rprivate", "/")
        run("ip", "link", "add", "br0", "type", "bridge")
        run("ip", "link", "set", "br0", "up")

    def add_host(self, name: str, number: int, mbit: float) -> Machine:
        with defer_stop_signals():
            host = Machine(self.directory / name, f"10.77.0.{number}")
            self.hosts.append(host)
        host.connect(mbit)
        return host

    def close(self) -> None:
        with defer_stop_signals():
            # A process that is blocked on another host's mount exits only when that host is off.
            for host in self.hosts:
                host.power_off()
            for host in self.hosts:
                for process in (*host.children, host.anchor):
                    process.wait()
                with contextlib.suppress(CommandFailure):
                    run("umount", "-l", host.mount_point)
