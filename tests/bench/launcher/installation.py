"""Starts DBFS with `dbfs up`."""

import json
from pathlib import Path
from typing import Any, NamedTuple

from launcher.commands import wait_for
from launcher.host import LocalHost


class AccessKey(NamedTuple):
    id: str
    secret: str


class Installation:
    """Three supernodes, one cluster of three nodes and a gateway, with default settings."""

    def __init__(self, host: LocalHost, program: Path) -> None:
        self.host = host
        self.program = program
        self.data = host.directory / "installation"
        host.cleanup.callback(lambda: self.data.exists() and self.run("down", "--data", self.data))
        self.run("up", "--detach", "--clusters", "1", "--data", self.data)
        running = json.loads((self.data / "running.json").read_text())
        host.detached += [process["pid"] for process in running["processes"].values()]
        self.plan = json.loads((self.data / "installation.json").read_text())
        self.s3_address: str = self.plan["gateways"][0]["s3"].removeprefix("http://").rstrip("/")
        wait_for("a healthy installation", lambda: self.query("status")["health"] == "healthy")

    def run(self, *arguments: str | Path) -> str:
        return self.host.run(self.program, *arguments)

    def query(self, *arguments: str) -> Any:
        return json.loads(self.run(*arguments, "--json"))

    def create_key(self, *flags: str) -> AccessKey:
        key = self.query("key", "create", *flags)
        return AccessKey(key["access_key_id"], key["secret_access_key"])
