"""The timed operations, by title. Each receives an unused name."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from clients import EtcdClient, RedisClient, S3Client
from launcher import peers
from launcher.commands import Failure, wait_for
from launcher.host import LocalHost
from launcher.installation import Installation

VALUE = "v" * 100
SMALL = os.urandom(1 << 10)
LARGE = os.urandom(100 << 10)


class Operation(NamedTuple):
    run: Callable[[str], None]
    # Receives all names before the timing starts.
    prepare: Callable[[str], None] | None = None


def kv_operations(client: RedisClient | EtcdClient) -> dict[str, Operation]:
    return {"key-value put": Operation(lambda name: client.put(name, VALUE))}


def file_operations(root: Path) -> dict[str, Operation]:
    def create(name: str, content: bytes) -> None:
        # The built-in `open` would make further system calls.
        descriptor = os.open(root / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
        try:
            if os.write(descriptor, content) != len(content):
                raise Failure(f"the write to {name} was cut short")
        finally:
            os.close(descriptor)

    return {
        "mkdir": Operation(lambda name: (root / name).mkdir()),
        "create 1 KiB": Operation(lambda name: create(name, SMALL)),
        "create 100 KiB": Operation(lambda name: create(name, LARGE)),
    }


def s3_operations(client: S3Client, bucket: str) -> dict[str, Operation]:
    def put(name: str) -> None:
        client.send("PUT", f"/{bucket}/s3/{name}", LARGE)

    def get(name: str) -> None:
        if client.send("GET", f"/{bucket}/s3/{name}") != LARGE:
            raise Failure(f"{name} has the wrong content")

    return {"S3 PUT 100 KiB": Operation(put), "S3 GET 100 KiB": Operation(get, prepare=put)}


def dbfs_operations(host: LocalHost, program: Path) -> dict[str, Operation]:
    dbfs = Installation(host, program)

    def find_shard_leader() -> str | None:
        store = dbfs.query("kv", "info", "bench")
        return store["shards"][0]["leader"] if store["state"] == "healthy" else None

    dbfs.query("kv", "create", "bench", "--replicas", "3")
    leader = wait_for("the store", find_shard_leader)
    address = next(node["resp"] for node in dbfs.plan["clusters"][0]["nodes"] if node["name"] == leader)
    key = dbfs.create_key("--kv", "bench")
    redis = wait_for("the store's key", lambda: RedisClient(address, dbfs.data / "ca/ca.pem", key))
    s3 = S3Client(dbfs.s3_address, dbfs.create_key())
    dbfs.run("mkdir", "/admin/mount")
    host.mount(program, "mount", "/admin/mount", host.mount_point)
    return kv_operations(redis) | file_operations(host.mount_point) | s3_operations(s3, "admin")


def etcd_operations(host: LocalHost) -> dict[str, Operation]:
    etcd = peers.start_etcd(host, is_like_dbfs=True)
    return kv_operations(wait_for("etcd", lambda: EtcdClient(etcd.addresses[0], etcd.certificate)))


def minio_operations(host: LocalHost) -> dict[str, Operation]:
    return s3_operations(start_minio_with_bucket(host), "bench")


def start_minio_with_bucket(host: LocalHost) -> S3Client:
    [address] = peers.start_minio(host).addresses

    def create_bucket() -> S3Client:
        client = S3Client(address, peers.S3_KEY)
        client.send("PUT", "/bench")
        return client

    return wait_for("MinIO", create_bucket)
