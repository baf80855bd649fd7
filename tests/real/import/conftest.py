"""Fixtures for all test files."""

import itertools
from collections.abc import Iterator

import pytest
from moving import minio
from proxy import Proxy

NUMBERS = itertools.count()


@pytest.fixture
def bucket() -> str:
    """A new bucket in MinIO, without versioning."""
    name = f"plain-{next(NUMBERS)}"
    minio.create_bucket(Bucket=name)
    return name


@pytest.fixture
def locked() -> str:
    """A new bucket in MinIO, with versioning and object lock."""
    name = f"locked-{next(NUMBERS)}"
    minio.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
    return name


@pytest.fixture
def proxy() -> Iterator[Proxy]:
    with Proxy() as server:
        yield server
        server.resume.set()
        server.shutdown()
        assert {request.method for request in server.requests} <= {"GET", "HEAD"}
