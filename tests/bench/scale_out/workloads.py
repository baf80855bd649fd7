"""Defines the rows in which all clients transfer data at once: their commands, sizes and limits."""

import json
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from launcher.commands import Failure, run
from launcher.machines import ACCESS_KEY_ID, SECRET_ACCESS_KEY, Dbfs, System

MIB = 1 << 20
ROWS = ("write", "read", "same-file", "append", "s3-put", "s3-get", "mount-write", "mount-read", "repair")
# These rows have their own installation, with two clusters.
COPY_ROWS = ("copy-large", "copy-small")
# The earlier row that stores the data for a row.
NEEDS = {"read": "write", "same-file": "write", "s3-get": "s3-put", "mount-read": "mount-write", "repair": "write"}
CURL = (
    f"curl -sSf --aws-sigv4 aws:amz:us-east-1:s3 --user {ACCESS_KEY_ID}:{SECRET_ACCESS_KEY}"
    " -H x-amz-content-sha256:UNSIGNED-PAYLOAD"
)


class Input:
    """A file of random bytes, and the same as lines of 1 KiB. The paths are quoted for the shell."""

    def __init__(self, directory: Path, mib: int) -> None:
        self.size = mib * MIB
        self.data = shlex.quote(str(directory / "data"))
        self.lines = shlex.quote(str(directory / "lines"))
        run("sh", "-c", f"head -c {self.size} /dev/urandom > {self.data} && base64 -w 1023 {self.data} > {self.lines}")


class Transfer(NamedTuple):
    # The shell script of a client, by the client's number.
    script: Callable[[int], str]
    bytes_per_client: int
    # Bytes per second, for all clients together.
    limit: float
    # Runs after the timed commands.
    verify: Callable[[], None] | None = None


def plan_transfers(system: System, given: Input, clients: int) -> dict[str, Transfer]:
    """The rows that `system` supports with that many clients, in the order in which they run."""
    transfers = {}
    if isinstance(system, Dbfs):
        transfers |= plan_command_transfers(system, given, clients) | plan_s3_transfers(system, given, clients)
    return transfers | plan_mount_transfers(system, given, clients)


def plan_command_transfers(system: Dbfs, given: Input, clients: int) -> dict[str, Transfer]:
    dbfs = shlex.quote(str(system.build))
    log = f"/admin/log{clients}"
    appended = given.size // 2 // clients

    def upload(client: int) -> str:
        return f"{dbfs} upload -q {given.data} /admin/f{clients}-{client}"

    def download(writer: int) -> str:
        return f"{dbfs} download -q /admin/f{clients}-{writer} copy && cat copy | cmp - {given.data}"

    def append(_client: int) -> str:
        return f"head -c {appended} {given.lines} | {dbfs} append -q - {log}"

    def verify_log_size() -> None:
        size = json.loads(system.clients[0].run(system.build, "stat", "--json", log))["size"]
        if size != clients * appended:
            raise Failure(f"{log} has {size} bytes instead of {clients * appended}")

    reading = system.links.limit_read(clients)
    transfers = {
        "write": Transfer(upload, given.size, system.links.limit_write(clients)),
        "read": Transfer(lambda client: download((client + 1) % clients), given.size, reading),
        "same-file": Transfer(lambda _: download(0), given.size, reading),
        "append": Transfer(append, appended, system.links.limit_one_link(), verify_log_size),
    }
    if clients == 1:
        del transfers["same-file"]
    return transfers


def plan_s3_transfers(system: Dbfs, given: Input, clients: int) -> dict[str, Transfer]:
    def format_url(client: int, writer: int) -> str:
        return f"http://{system.servers[client % len(system.servers)].address}:7090/admin/o{clients}-{writer}"

    def put(client: int) -> str:
        return f"{CURL} -T {given.data} {format_url(client, client)}"

    def get(client: int) -> str:
        return f"{CURL} {format_url(client, (client + 1) % clients)} | cmp - {given.data}"

    return {
        "s3-put": Transfer(put, given.size, system.links.limit_s3_put(clients)),
        "s3-get": Transfer(get, given.size, system.links.limit_s3_get(clients)),
    }


def plan_mount_transfers(system: System, given: Input, clients: int) -> dict[str, Transfer]:
    def write(client: int) -> str:
        return f"dd if={given.data} of=mnt/m{clients}-{client} bs=1M conv=fsync"

    def read(client: int) -> str:
        path = system.clients[(client + 1) % len(system.clients)].mount_point / f"m{clients}-{client}"
        return f"cat {shlex.quote(str(path))} | cmp - {given.data}"

    return {
        "mount-write": Transfer(write, given.size, system.links.limit_write(clients)),
        "mount-read": Transfer(read, given.size, system.links.limit_read(clients)),
    }
