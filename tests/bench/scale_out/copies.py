"""Times the copy of a bucket into a second cluster, which has as many nodes as the first, and the same links."""

import json
import os
import time
from pathlib import Path
from typing import Any

from launcher.commands import Failure, wait_for
from launcher.links import Links
from launcher.machines import FIRST_CLIENT, Dbfs
from launcher.network import Network
from timing import (
    SLOWDOWN_MAX,
    TRANSFER_SECONDS_MAX,
    Result,
    read_busy_seconds,
    sample_traffic,
)
from workloads import MIB

SMALL_FILE_BYTES = 256 << 10
# The rate of the first cluster's links while it receives the files, which is not timed.
LOADING_MBIT = 1000


class TwoClusters(Dbfs):
    """The servers form the cluster `alpha`, and the receivers the cluster `beta`. Each row has a bucket of its name."""

    def __init__(self, network: Network, links: Links, build: Path, size: int) -> None:
        super().__init__(network, links, 0, build)
        self.size = size
        self.receivers = [
            network.add_host(f"receiver{number}", FIRST_CLIENT + len(self.clients) + number, mbit)
            for number, mbit in enumerate(links.server_mbits)
        ]

    def administer(self, *arguments: str | Path) -> str:
        return self.servers[0].run(self.build, *arguments)

    def query(self, *arguments: str) -> dict[str, Any]:
        return json.loads(self.administer(*arguments, "--json"))

    def start(self) -> None:
        for server in self.servers:
            server.shape(LOADING_MBIT)
        self.start_servers()
        # The second cluster starts afterwards, so that it gets none of the files.
        self.upload("copy-large", self.size)
        self.upload("copy-small", SMALL_FILE_BYTES)
        self.start_receivers()
        for server, mbit in zip(self.servers, self.links.server_mbits, strict=True):
            server.shape(mbit)

    def upload(self, bucket: str, file_bytes: int) -> None:
        directory = self.servers[0].directory / bucket
        directory.mkdir()
        for number in range(self.size // file_bytes):
            with (directory / str(number)).open("wb") as file:
                for offset in range(0, file_bytes, MIB):
                    file.write(os.urandom(min(MIB, file_bytes - offset)))
        self.administer("bucket", "create", bucket)
        self.administer("upload", "-q", "-r", directory, f"/{bucket}/files")

    def start_receivers(self) -> None:
        """Uses configuration files, because the previous release cannot found a cluster by an invitation."""
        self.administer("cert", "download", "--ca-dir", "ca")
        hosts = ",".join(receiver.address for receiver in self.receivers)
        nodes = self.query("cluster", "add", "beta", "--ca-dir", "ca", "--host", hosts)["nodes"]
        for receiver, node in zip(self.receivers, nodes, strict=True):
            receiver.spawn(self.build, "chunkserver", "--config", node["config"])
        for name in (node["node"] for node in nodes):
            wait_for(name, lambda name=name: "live" in self.administer("node", "info", name).split())
        wait_for("two healthy clusters", lambda: self.administer("status").startswith("healthy"))


def time_copy(system: TwoClusters, bucket: str) -> Result:
    limit = system.links.limit_copy()
    timeout = max(TRANSFER_SECONDS_MAX, SLOWDOWN_MAX * system.size / limit)
    busy_before = read_busy_seconds()
    before = sample_traffic(system.receivers)
    system.administer("bucket", "set", bucket, "--clusters", "2")
    while (status := system.query("replication", "status"))["scanning"] or status["files_behind"]:
        if time.monotonic() - before.seconds > timeout:
            raise Failure(f"{status['files_behind']} files are behind after {timeout:.0f} s")
        time.sleep(0.5)
    after = sample_traffic(system.receivers)
    seconds = after.seconds - before.seconds
    cpu_share = (read_busy_seconds() - busy_before) / seconds / (os.cpu_count() or 1)
    if len(clusters := system.query("stat", f"/{bucket}/files/0")["clusters"]) != 2:
        raise Failure(f"/{bucket}/files/0 is only in {clusters}")
    rate = system.size / seconds
    details = f"{system.size / MIB:.0f} MiB in {seconds:.1f} s, CPU {cpu_share * 100:.0f} %"
    return Result(rate, rate / limit, (after.received_bytes - before.received_bytes) / system.size, details)
