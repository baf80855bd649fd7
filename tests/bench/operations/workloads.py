"""The timed operations, by title. Each receives an unused name."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from clients import EtcdClient, Failure, RedisClient, S3Client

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
