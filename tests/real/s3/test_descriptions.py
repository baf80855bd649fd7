"""Conditions on dates and XML documents describe files correctly, in every HTTP interface."""

import base64
import os
import time
from email.utils import formatdate, parsedate_to_datetime
from typing import Any
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from harness import (
    ENDPOINT,
    INSTALLATION,
    REGION,
    admin_key,
    dbfs,
    keys,
    rows,
    run,
    send,
    until,
)

WEB = INSTALLATION["web"]
Headers = dict[str, str]

# Each key with the form that a listing without encoding-type shows, in order.
SHOWN = {
    "a\x01": "a\ufdd00001",
    "a %+": "a %+",
    "a\ufdd0": "a\ufdd0",
    "a\ufdd00001": "a\ufdd0FDD00001",
    "a\ufffe/b": "a\ufdd0FFFE/b",
    "a\uffff": "a\ufdd0FFFF",
    "z": "z",
}


def call(method: str, url: str, body: bytes = b"", headers: Headers | None = None) -> Any:
    """Sends a request with the credentials that its interface needs."""
    request = AWSRequest(method, url, headers, body)
    if url.startswith(f"{ENDPOINT}/"):
        S3SigV4Auth(Credentials(*admin_key()), "s3", REGION).add_auth(request)
    elif url.startswith((f"{WEB}/api/", f"{WEB}/dav/")):
        request.headers["Authorization"] = "Basic " + base64.b64encode(":".join(admin_key()).encode()).decode()
    return send(method, url, body, dict(request.headers))


def interfaces(bucket: str) -> list[str]:
    """The URLs of a bucket. That of WebDAV is the last."""
    dbfs("grant", "add", f"/{bucket}", "--everyone", "--rights", "read")
    (link,) = rows("share", f"/{bucket}")
    return [link["url"], f"{ENDPOINT}/{bucket}", *(f"{WEB}/{it}/{bucket}" for it in ["api/v1/files", "public", "dav"])]


def date_of(url: str) -> str:
    return str(call("HEAD", url).headers["Last-Modified"])


def revalidate(url: str, date: str) -> int:
    return int(call("GET", url, headers={"If-Modified-Since": date}).status)


def test_older_content_that_returns_is_modified(s3: Any, bucket: str) -> None:
    bases = interfaces(bucket)
    for key in ["snapshot", "trash", "trashed/f", "spare", "spares/d/f", "unchanged", "revealed"]:
        s3.put_object(Bucket=bucket, Key=key, Body=b"old")
    written = parsedate_to_datetime(date_of(f"{bases[0]}/revealed")).timestamp()
    dbfs("snapshot", "create", bucket, "one")
    dbfs("--yes", "delete", "-r", f"/{bucket}/trash", f"/{bucket}/trashed")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    until("the next second", lambda: time.time() > written + 1.1)
    changed = ["snapshot", "trash", "trashed/f", "moved", "swapped/d/f", "revealed"]
    versions = {key: s3.put_object(Bucket=bucket, Key=key, Body=b"new")["VersionId"] for key in changed}
    dates = {key: date_of(f"{bases[0]}/{key}") for key in changed}

    dbfs("--yes", "snapshot", "restore", f"/{bucket}@one/snapshot")
    for key in ["trash", "trashed/f", "moved", "swapped/d/f"]:
        s3.delete_object(Bucket=bucket, Key=key)
    dbfs("trash", "restore", f"/{bucket}/trash")
    dbfs("trash", "restore", f"/{bucket}/trashed")
    dbfs("mv", f"/{bucket}/spare", f"/{bucket}/moved")
    dbfs("mv", f"/{bucket}/spares", f"/{bucket}/swapped")
    dbfs("mkdir", f"/{bucket}/swapped")
    s3.delete_object(Bucket=bucket, Key="revealed", VersionId=versions["revealed"])

    later = formatdate(time.time() + 60, usegmt=True)
    for base in bases:
        trusts_later_dates = base != bases[-1]
        assert revalidate(f"{base}/unchanged", date_of(f"{base}/unchanged")) == 304, base
        assert revalidate(f"{base}/unchanged", dates["moved"]) == (304 if trusts_later_dates else 200), base
        for key, date in dates.items():
            url = f"{base}/{key}"
            assert call("GET", url, headers={"If-Modified-Since": date}).body == b"old", url
            assert call("GET", url, headers={"If-Unmodified-Since": date}).status == 412, url
            assert revalidate(url, date_of(url)) == 200, url
            assert revalidate(url, later) == (304 if trusts_later_dates else 200), url
    url = f"{bases[-1]}/snapshot"
    assert call("PUT", url, b"x", {"If-Unmodified-Since": dates["snapshot"]}).status == 412
    assert call("PUT", url, b"x", {"If-Unmodified-Since": date_of(url)}).status == 204


def test_second_version_of_one_second_is_modified(s3: Any, bucket: str) -> None:
    bases = interfaces(bucket)

    def write(data: bytes) -> str:
        s3.put_object(Bucket=bucket, Key="f", Body=data)
        return date_of(f"{ENDPOINT}/{bucket}/f")

    until("two writes in one second", lambda: write(b"1") == write(b"2"))
    for base in bases:
        assert revalidate(f"{base}/f", date_of(f"{base}/f")) == 200, base


def document(method: str, url: str, body: bytes = b"", headers: Headers | None = None) -> ElementTree.Element:
    return ElementTree.fromstring(call(method, url, body, headers).body)


@pytest.mark.parametrize(
    ("query", "marker"),
    [
        ("max-keys=1", "marker"),
        ("list-type=2&max-keys=1", "start-after"),
        ("versions=&max-keys=1", "key-marker"),
        ("uploads=&max-uploads=1", "key-marker"),
    ],
)
def test_listing_is_well_formed_and_continues_after_any_key(s3: Any, bucket: str, query: str, marker: str) -> None:
    create = s3.create_multipart_upload if "uploads" in query else s3.put_object
    for key in SHOWN:
        create(Bucket=bucket, Key=key)

    def first_key(parameters: dict[str, str]) -> str | None:
        url = f"{ENDPOINT}/{bucket}?{query}&{urlencode(parameters, quote_via=quote)}"
        return document("GET", url).findtext(".//{*}Key")

    assert [first_key({marker: key}) for key in ["", *SHOWN.values()]] == [*SHOWN.values(), None]
    assert first_key({"prefix": "a\ufdd0FFFE/"}) == "a\ufdd0FFFE/b"


def test_other_documents_are_well_formed_and_sync_tools_get_exact_keys(s3: Any, bucket: str) -> None:
    key = "a\uffff"
    s3.put_object(Bucket=bucket, Key=key)
    assert keys(s3, bucket) == [key]
    key_id, secret = admin_key()
    remote = {"PROVIDER": "Other", "ENDPOINT": ENDPOINT, "ACCESS_KEY_ID": key_id, "SECRET_ACCESS_KEY": secret}
    variables = {**os.environ, **{f"RCLONE_S3_{name}": value for name, value in remote.items()}}
    assert run("rclone", "lsf", f":s3:{bucket}", env=variables).stdout.decode() == f"{key}\n"

    folder = f"{WEB}/dav/{bucket}"
    named = b'<propfind xmlns="DAV:"><prop><displayname/><getcontenttype/></prop></propfind>'
    for body in [b"", named]:
        assert len(document("PROPFIND", folder, body, {"Depth": "1"})) == 2
    for version, namespace in [("1.1", "&#1;"), ("1.0", "&#1;"), ("1.0", key)]:
        text = f'<?xml version="{version}"?><propfind xmlns="DAV:"><prop><p xmlns="{namespace}"/></prop></propfind>'
        assert call("PROPFIND", folder, text.encode(), {"Depth": "0"}).status == 400, text

    assert document("GET", f"{ENDPOINT}/{bucket}/{quote(key)}-absent").findtext("Code") == "NoSuchKey"
    deleted = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key}]})["Deleted"]
    assert deleted == [{"Key": SHOWN[key]}]
    assert keys(s3, bucket) == []
