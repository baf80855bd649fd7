"""Imported versions through the S3 API and the CLI. The source is another bucket, so its ids look like native ones."""

import http.client
import os
import string
from concurrent.futures import ThreadPoolExecutor
from itertools import product

import pytest
from botocore.client import BaseClient
from harness import ENDPOINT, REGION, admin_key, dbfs, error_of, read, rows


def import_bucket(source: str) -> str:
    key_id, secret = admin_key()
    variables = {"AWS_ACCESS_KEY_ID": key_id, "AWS_SECRET_ACCESS_KEY": secret, "AWS_REGION": REGION}
    dbfs("import", f"s3://{source}", f"/{source}-new", "--endpoint-url", ENDPOINT, env={**os.environ, **variables})
    return f"{source}-new"


def history(s3: BaseClient, bucket: str) -> list[dict[str, object]]:
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1})
    return [entry for page in pages for entry in page.get("Versions", []) + page.get("DeleteMarkers", [])]


def test_every_operation_takes_and_shows_the_imported_id(s3: BaseClient) -> None:
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    old, new = (s3.put_object(Bucket="locked", Key="k", Body=body)["VersionId"] for body in [b"old", b"new"])
    marker = s3.delete_object(Bucket="locked", Key="k")["VersionId"]
    bucket = import_bucket("locked")
    assert history(s3, bucket) == history(s3, "locked")
    assert [row["imported_id"] for row in rows("versions", "list", f"/{bucket}/k")] == [marker, new, old]

    version = {"Bucket": bucket, "Key": "k", "VersionId": old}
    assert read(s3, bucket, "k", VersionId=old) == b"old"
    assert s3.head_object(**version)["VersionId"] == old
    assert s3.put_object_tagging(**version, Tagging={"TagSet": []})["VersionId"] == old
    for destination in [bucket, "locked"]:
        assert s3.copy_object(Bucket=destination, Key="copy", CopySource=version)["CopySourceVersionId"] == old
        assert read(s3, destination, "copy") == b"old"
    s3.put_object_legal_hold(**version, LegalHold={"Status": "ON"})
    assert error_of(s3.delete_object, **version) == "AccessDenied"

    deleted = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "VersionId": marker}]})
    assert deleted["Deleted"][0]["DeleteMarkerVersionId"] == marker
    assert s3.delete_object(Bucket=bucket, Key="k", VersionId=new, IfMatch="*")["VersionId"] == new
    for missing, code in [(new, "NoSuchVersion"), ("f" * 32, "NoSuchVersion"), ("nonsense", "InvalidArgument")]:
        assert error_of(read, s3, bucket, "k", VersionId=missing) == code

    imported = s3.head_object(Bucket=bucket, Key="k")
    dbfs("append", "-", f"/{bucket}/k", input=b"er")
    appended = s3.head_object(Bucket=bucket, Key="k")
    assert imported["VersionId"] == old != appended["VersionId"]
    assert imported["ETag"] != appended["ETag"]


def test_metadata_is_limited_only_by_its_size(s3: BaseClient, bucket: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http.client, "_MAXHEADERS", 1000)
    names = ["".join(pair) for pair in product(string.ascii_lowercase + string.digits, repeat=2)]
    # The gateway combines concurrent writes into one request. 682 keys fill S3's 2 KiB.
    for count in [250, 682]:
        metadata = dict.fromkeys(names[:count], "v")
        with ThreadPoolExecutor(8) as pool:
            puts = [pool.submit(s3.put_object, Bucket=bucket, Key=key, Metadata=metadata) for key in "abcdefgh"]
        assert [put.exception() for put in puts] == [None] * 8
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/a")
    dbfs("cp", f"/{bucket}/copy", "/admin/copy")
    dbfs("append", "-", "/admin/copy", input=b"y")
    assert s3.head_object(Bucket="admin", Key="copy")["Metadata"].items() >= metadata.items()
    assert s3.head_object(Bucket=import_bucket(bucket), Key="h")["Metadata"] == metadata
    for count in [1000, 1500]:
        too_much = {str(number): "v" for number in range(count)}
        assert error_of(s3.put_object, Bucket=bucket, Key="a", Metadata=too_much) == "MetadataTooLarge"
