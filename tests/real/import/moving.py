"""Runs imports, and compares the two stores."""

import http.client
import json
import os
import subprocess
from typing import Any

import boto3
from harness import INSTALLATION, REGION, connect, dbfs, digest

MINIO_ADDRESS = os.environ["MINIO_ADDRESS"]
MINIO_URL = f"http://{MINIO_ADDRESS}"
MINIO_KEY = (os.environ["MINIO_KEY_ID"], os.environ["MINIO_SECRET"])
LISTED_FIELDS = ["Key", "VersionId", "IsLatest", "LastModified", "ETag", "Size"]
OBJECT_FIELDS = [
    "CacheControl",
    "ContentDisposition",
    "ContentEncoding",
    "ContentLanguage",
    "ContentType",
    "ETag",
    "Expires",
    "LastModified",
    "Metadata",
    "ObjectLockMode",
    "ObjectLockRetainUntilDate",
]
Json = dict[str, Any]

# Python refuses replies with more than 100 headers.
http.client._MAXHEADERS = 1000

minio = connect(MINIO_KEY, MINIO_URL, request_checksum_calculation="when_required")
s3 = connect()


def environment(key: tuple[str, str] = MINIO_KEY) -> dict[str, str]:
    return os.environ | {"AWS_ACCESS_KEY_ID": key[0], "AWS_SECRET_ACCESS_KEY": key[1]}


def environment_without(action: str, resource: str) -> dict[str, str]:
    """With a temporary key of MinIO that may read everything, except for one action."""
    allow = {"Effect": "Allow", "Action": ["s3:Get*", "s3:List*"], "Resource": ["arn:aws:s3:::*"]}
    deny = {"Effect": "Deny", "Action": [f"s3:{action}"], "Resource": [f"arn:aws:s3:::{resource}"]}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [allow, deny]})
    sts = boto3.Session(*MINIO_KEY, region_name=REGION).client("sts", endpoint_url=MINIO_URL)
    key = sts.assume_role(RoleArn="arn:minio:iam:::role/any", RoleSessionName="import", Policy=policy)["Credentials"]
    return environment((key["AccessKeyId"], key["SecretAccessKey"])) | {"AWS_SESSION_TOKEN": key["SessionToken"]}


def run_import(
    source: str, destination: str, *flags: str, status: int | None = 0, url: str = MINIO_URL, env: dict[str, str] | None = None
) -> subprocess.CompletedProcess[bytes]:
    ran = dbfs("import", source, destination, "--endpoint-url", url, *flags, status=None, env=env or environment())
    assert status in (None, ran.returncode), (ran.stdout + ran.stderr).decode()[-4000:]
    return ran


def start_import(bucket: str, url: str) -> subprocess.Popen[bytes]:
    command = [INSTALLATION["dbfs"], "import", f"s3://{bucket}", f"/{bucket}", "--endpoint-url", url]
    return subprocess.Popen(command, env=environment(), stdin=subprocess.DEVNULL)


def move(bucket: str, *flags: str, to: str = "", **options: Any) -> Json:
    """Returns the counts that are not 0, and under `reasons` the reason for each key or setting that has one."""
    ran = run_import(f"s3://{bucket}", to or f"/{bucket}", "--json", *flags, **options)
    *events, summary = map(json.loads, ran.stdout.splitlines())
    summary["reasons"] = {it.get("key") or it["setting"]: it["reason"] for it in events if "reason" in it}
    return {name: value for name, value in summary.items() if value and name not in ("summary", "dry_run", "bytes")}


def put(bucket: str, key: str, body: bytes = b"content", **options: Any) -> Json:
    """Writes to MinIO, and returns the arguments that select the new version."""
    reply = minio.put_object(Bucket=bucket, Key=key, Body=body, **options)
    return {"Bucket": bucket, "Key": key, "VersionId": reply.get("VersionId", "null")}


def tagging(**tags: str) -> Json:
    return {"TagSet": [{"Key": key, "Value": value} for key, value in tags.items()]}


def list_versions(client: Any, bucket: str, kind: str = "Versions") -> list[Json]:
    pages = client.get_paginator("list_object_versions").paginate(Bucket=bucket)
    return [{name: entry.get(name) for name in LISTED_FIELDS} for page in pages for entry in page.get(kind, [])]


def describe(client: Any, bucket: str, listed: Json) -> Json:
    version = {"Bucket": bucket, "Key": listed["Key"], "VersionId": listed["VersionId"]}
    reply = client.get_object(**version)
    tags = client.get_object_tagging(**version)["TagSet"] if reply.get("TagCount") else []
    return {name: reply.get(name) for name in OBJECT_FIELDS} | {
        "content": digest(reply["Body"].read()),
        "checksums": [reply.get("ChecksumCRC32"), reply.get("ChecksumSHA256")],
        "hold": reply.get("ObjectLockLegalHoldStatus") == "ON",
        "tags": {tag["Key"]: tag["Value"] for tag in tags},
    }


def assert_equal(bucket: str, source: Any = minio, copy: str = "") -> None:
    """Compares the listings, and the content and attributes of every version."""
    copy = copy or bucket
    for kind in ("DeleteMarkers", "Versions"):
        wanted = list_versions(source, bucket, kind)
        found = list_versions(s3, copy, kind)
        assert found == wanted, f"{found}\n{wanted}"
    for listed in wanted:
        original = describe(source, bucket, listed)
        imported = describe(s3, copy, listed)
        assert imported == original, f"{listed}\n{imported}\n{original}"
