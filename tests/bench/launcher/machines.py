"""Starts DBFS or MooseFS on the hosts of a network, with one disk per server and a mount on every client."""

import json
import time
from abc import ABC, abstractmethod
from pathlib import Path

from launcher.commands import Failure, wait_for
from launcher.links import Links
from launcher.network import Machine, Network

ACCESS_KEY_ID = "scaleout"
SECRET_ACCESS_KEY = "scale-out-secret"
# The numbers of the hosts are the last bytes of their addresses.
FIRST_SERVER = 1
FIRST_CLIENT = 101
MOOSEFS_MASTER = 250
SERVERS_MAX = FIRST_CLIENT - FIRST_SERVER
CLIENTS_MAX = MOOSEFS_MASTER - FIRST_CLIENT


class System(ABC):
    TITLE: str

    def __init__(self, network: Network, links: Links, clients: int, build: Path) -> None:
        self.network = network
        self.links = links
        self.build = build
        self.servers = [
            network.add_host(f"server{number}", FIRST_SERVER + number, mbit)
            for number, mbit in enumerate(links.server_mbits)
        ]
        # A single client reads through a second client's mount, which has not cached the file.
        self.clients = [
            network.add_host(f"client{number}", FIRST_CLIENT + number, links.client_mbit)
            for number in range(max(2, clients))
        ]

    @abstractmethod
    def start(self) -> None:
        """Returns when the system is healthy and mounted."""

    def read_elections(self, servers: list[Machine]) -> set[str]:
        """One log line for each election that one of `servers` has won."""
        return set()


class Dbfs(System):
    TITLE = "DBFS"

    def start(self) -> None:
        self.start_servers()
        first = self.servers[0]
        for client in self.clients:
            client.env |= {
                "DBFS_ENDPOINTS": f"{first.address}:7001",
                "DBFS_CA": str(first.directory / "state/ca.pem"),
                "DBFS_ACCESS_KEY_ID": ACCESS_KEY_ID,
                "DBFS_SECRET_ACCESS_KEY": SECRET_ACCESS_KEY,
            }
            client.mount(self.build, "mount", "/admin", "mnt")

    def start_servers(self) -> None:
        first, *others = self.servers
        first.env |= {
            "DBFS_ADMIN_PASSWORD": "scale-out password",
            "DBFS_ADMIN_ACCESS_KEY_ID": ACCESS_KEY_ID,
            "DBFS_ADMIN_SECRET_ACCESS_KEY": SECRET_ACCESS_KEY,
        }
        self.start_server(first)
        # The roles in an invitation depend on the machines that have joined, so concurrent joins would change them.
        for server in others:
            invitation = wait_for("a token", lambda: first.run(self.build, "invite", "--json"))
            server.env["DBFS_JOIN_TOKEN"] = json.loads(invitation)["token"]
            self.start_server(server, "--join", first.address)
        wait_for("a healthy installation", lambda: first.run(self.build, "status").startswith("healthy"))
        if not self.read_elections(self.servers):
            raise Failure("cannot count elections: the servers' logs do not name the first leader")

    def start_server(self, host: Machine, *flags: str) -> None:
        server = [self.build, "server", "--data", "state"]
        settings = ["--plain-http", "--disk", host.directory / "disk", "--address", host.address]
        host.start(*server, *settings, *flags, is_ready=lambda: host.run(*server, "--check") is not None)

    def read_elections(self, servers: list[Machine]) -> set[str]:
        logs = [log for server in servers for log in (server.log, *server.directory.glob("state/logs/*"))]
        lines = (line for log in logs for line in log.read_text(errors="replace").splitlines())
        return {line for line in lines if "this member is now the leader" in line}


class MooseFs(System):
    TITLE = "MooseFS"
    PROGRAMS = ("mfsmaster", "mfschunkserver", "mfsmount")

    def start(self) -> None:
        master = self.network.add_host("metadata", MOOSEFS_MASTER, self.links.client_mbit)
        (master.directory / "exports").write_text("* / rw,alldirs,admin,maproot=0:0\n")
        (master.directory / "metadata.mfs").write_text("MFSM NEW")
        self.start_server(master, "mfsmaster", f"EXPORTS_FILENAME = {master.directory}/exports\n")
        time.sleep(2)
        for server in self.servers:
            (server.directory / "disks").write_text(f"{server.directory}/disk\n")
            settings = f"HDD_CONF_FILENAME = {server.directory}/disks\nMASTER_HOST = {master.address}\n"
            self.start_server(server, "mfschunkserver", settings)
        time.sleep(10)
        for client in self.clients:
            client.mount("mfsmount", "mnt", "-f", "-H", master.address)

    @staticmethod
    def start_server(host: Machine, program: str, settings: str) -> None:
        config = host.directory / "cfg"
        config.write_text(f"WORKING_USER = root\nWORKING_GROUP = root\nDATA_PATH = {host.directory}\n{settings}")
        host.spawn(program, "-f", "-n", "-c", config, "start")
