"""Starts the compared systems on loopback, and reads their costs."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

from clients import (
    TIMEOUT_SECONDS,
    AccessKey,
    EtcdClient,
    Failure,
    RedisClient,
    S3Client,
)
from workloads import Operation, file_operations, kv_operations, s3_operations

T = TypeVar("T")


def wait_for(subject: str, attempt: Callable[[], T | None]) -> T:
    """Returns the first true result."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    problem = ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except (OSError, Failure) as error:
            problem = f": {error}"
        time.sleep(0.3)
    raise Failure(f"gave up waiting for {subject}{problem}")


def find_free_addresses(count: int) -> list[str]:
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{server.getsockname()[1]}" for server in servers]


class Usage(NamedTuple):
    cpu_nanos: int = 0
    # Dirtied pages and direct writes.
    disk_bytes: int = 0


class System(ABC):
    """Closing `stack` ends the processes and deletes their data."""

    def __init__(self, stack: contextlib.ExitStack, program: str) -> None:
        self.stack = stack
        self.program = program
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dbfs-")))
        self.processes: list[int] = []
        # No profile of the user reaches the programs. DBFS__... configure the servers.
        self.env = {name: value for name, value in os.environ.items() if name == "PATH" or name.startswith("DBFS__")}
        self.env |= {"HOME": str(self.directory), "AWS_EC2_METADATA_DISABLED": "true"}

    @abstractmethod
    def start(self) -> dict[str, Operation]:
        """Returns the operations that the system supports."""

    def run(self, *command: str | Path) -> str:
        ran = subprocess.run(command, env=self.env, input="", capture_output=True, text=True, check=False)
        if ran.returncode != 0:
            raise Failure(f"`{command[0]} {command[1]}` exited with status {ran.returncode}:\n{ran.stderr[-2000:]}")
        return ran.stdout

    def spawn(self, *arguments: str | Path) -> None:
        process = subprocess.Popen(
            [self.program, *arguments],
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        self.processes.append(process.pid)

    def read_usage(self) -> dict[Path, Usage]:
        """By thread, because the CPU time of a process has a resolution of only 10 ms."""
        usage = {}
        for process in self.processes:
            for thread in Path(f"/proc/{process}/task").iterdir():
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    nanos = (thread / "schedstat").read_text().split()[0]
                    counters = dict(line.split(": ") for line in (thread / "io").read_text().splitlines())
                    usage[thread] = Usage(int(nanos), int(counters["write_bytes"]))
        return usage


class Dbfs(System):
    """Three supernodes, three nodes, a gateway and a mount, with default settings."""

    def start_servers(self) -> Any:
        """Returns the plan of the installation."""
        data = self.directory / "installation"
        self.stack.callback(lambda: data.exists() and self.run(self.program, "down", "--data", data))
        self.run(self.program, "up", "--detach", "--clusters", "1", "--data", data)
        running = json.loads((data / "running.json").read_text())
        self.processes += [process["pid"] for process in running["processes"].values()]
        return json.loads((data / "installation.json").read_text())

    def start(self) -> dict[str, Operation]:
        plan = self.start_servers()
        self.query("kv", "create", "bench", "--replicas", "3")
        leader = wait_for("the store", self.find_shard_leader)
        address = next(node["resp"] for node in plan["clusters"][0]["nodes"] if node["name"] == leader)
        key = self.create_key("--kv", "bench")
        redis = wait_for("the store's key", lambda: RedisClient(address, self.directory / "installation/ca/ca.pem", key))
        s3 = S3Client(plan["gateways"][0]["s3"].removeprefix("http://").rstrip("/"), self.create_key())
        return kv_operations(redis) | file_operations(self.mount()) | s3_operations(s3, "admin")

    def query(self, *arguments: str) -> Any:
        return json.loads(self.run(self.program, *arguments, "--json"))

    def find_shard_leader(self) -> str | None:
        store = self.query("kv", "info", "bench")
        return store["shards"][0]["leader"] if store["state"] == "healthy" else None

    def create_key(self, *flags: str) -> AccessKey:
        key = self.query("key", "create", *flags)
        return AccessKey(key["access_key_id"], key["secret_access_key"])

    def mount(self) -> Path:
        root = self.directory / "mount"
        root.mkdir()
        self.run(self.program, "mkdir", "/admin/mount")
        self.spawn("mount", "/admin/mount", root)
        self.stack.callback(subprocess.run, ["fusermount3", "-quz", root], check=False)
        wait_for("the mount", root.is_mount)
        return root


class Etcd(System):
    """Three members with TLS and fsync."""

    MEMBERS = 3

    def start(self) -> dict[str, Operation]:
        certificate = self.directory / "certificate.pem"
        key = self.directory / "key.pem"
        algorithm = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        names = ["-subj", "/CN=etcd", "-addext", "subjectAltName=IP:127.0.0.1"]
        self.run("openssl", "req", "-x509", "-nodes", *algorithm, *names, "-out", certificate, "-keyout", key)
        addresses = find_free_addresses(3 * self.MEMBERS)
        clients = addresses[0::3]
        peers = addresses[1::3]
        metrics = addresses[2::3]
        members = ",".join(f"{member}=https://{peer}" for member, peer in enumerate(peers))
        for member in range(self.MEMBERS):
            self.spawn(
                f"--name={member}",
                f"--data-dir={self.directory}/{member}",
                f"--initial-cluster={members}",
                "--heartbeat-interval=200",
                "--election-timeout=3000",
                f"--cert-file={certificate}",
                f"--key-file={key}",
                f"--peer-cert-file={certificate}",
                f"--peer-key-file={key}",
                f"--peer-trusted-ca-file={certificate}",
                f"--listen-client-urls=https://{clients[member]}",
                f"--advertise-client-urls=https://{clients[member]}",
                f"--listen-peer-urls=https://{peers[member]}",
                f"--initial-advertise-peer-urls=https://{peers[member]}",
                f"--listen-metrics-urls=http://{metrics[member]}",
            )
        leader = metrics.index(wait_for("a leader of etcd", lambda: next(filter(self.leads, metrics), None)))
        return kv_operations(wait_for("etcd", lambda: EtcdClient(clients[leader], certificate)))

    @staticmethod
    def leads(metrics: str) -> bool:
        with contextlib.closing(http.client.HTTPConnection(metrics, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("GET", "/metrics")
            return b"\netcd_server_is_leader 1\n" in connection.getresponse().read()


class Minio(System):
    """One process with four directories."""

    KEY = AccessKey("example-key", "example-secret")

    def start(self) -> dict[str, Operation]:
        self.env |= {"MINIO_ROOT_USER": self.KEY.id, "MINIO_ROOT_PASSWORD": self.KEY.secret}
        self.env |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off"}
        # Lets the directories share the disk of the root file system.
        self.env["MINIO_CI_CD"] = "on"
        [self.address] = find_free_addresses(1)
        self.spawn("server", "--address", self.address, self.directory / "data-{1...4}")

        def create_bucket() -> S3Client:
            client = S3Client(self.address, self.KEY)
            client.send("PUT", "/bench")
            return client

        return s3_operations(wait_for("MinIO", create_bucket), "bench")
