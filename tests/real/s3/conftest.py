"""Fixtures for all test files."""

import itertools

import pytest
from harness import connect

NUMBERS = itertools.count()


@pytest.fixture(scope="session")
def s3():
    """A boto3 client with all rights."""
    return connect()


@pytest.fixture
def bucket(s3):
    """The name of a new bucket."""
    name = f"bucket-{next(NUMBERS)}"
    s3.create_bucket(Bucket=name)
    return name
