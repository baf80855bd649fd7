"""Keys, attributes, times and quotas work the same through S3 and the dbfs command (P13)."""

import base64
import hashlib
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import (
    ENDPOINT,
    INSTALLATION,
    MIB,
    PART,
    Multipart,
    admin_key,
    connect,
    content,
    dbfs,
    error_of,
    keys,
    read,
    rows,
    run,
    send,
)

IRREGULAR = ["d/", "d/a//b", "d/empty/", "d/k", "d/k/x", "d/k~f77d6db3.txt"]
ATTRIBUTES = {
    "ContentType": "text/csv",
    "ContentEncoding": "gzip",
    "CacheControl": "max-age=5",
}
TIME = 1_600_000_000
ACCESS = {
    "posix.mode": "4600",
    "posix.uid": "7",
    "posix.gid": "+8",
    "posix.acl": "u::rw-,u:9:rw-,g::---,m::rw-,o::---",
    "posix.nt-acl": "AAE=",
}
# Extended attributes as a mount stores them, which headers cannot carry as they are.
UNUSUAL = {
    "Colour": "Blue",
    "Twin": "upper",
    "twin": "lower",
    "MTime": "no time",
    "POSIX.mode": "0777",
    "DosStream.Zone:$DATA": "a&b=%20",
    "größe": "5 €",
    "Padded": " a  b ",
    "Word": "=?UTF-8?B?YQ==?=",
    "Empty": "",
    "posix.xattr.DOSATTRIB": "AAE=",
    "posix.xattr64.BQ": "AAE=",
}


@pytest.fixture
def other(s3, bucket):
    s3.create_bucket(Bucket=f"{bucket}-other")
    return f"{bucket}-other"


def put_described(s3, bucket, key, data, **metadata):
    s3.put_object(
        Bucket=bucket,
        Key=key,
        Body=data,
        Tagging="a=b",
        Metadata={"color": "red", **metadata},
        **ATTRIBUTES,
    )


def check_described(s3, bucket, key, data):
    head = s3.head_object(Bucket=bucket, Key=key)
    assert {name: head.get(name) for name in ATTRIBUTES} == ATTRIBUTES, key
    assert (
        head["Metadata"]["color"] == "red"
        and head["ETag"] == f'"{hashlib.md5(data).hexdigest()}"'
    )
    assert s3.get_object_tagging(Bucket=bucket, Key=key)["TagSet"] == [
        {"Key": "a", "Value": "b"}
    ]
    assert read(s3, bucket, key) == data
    return head["Metadata"]


def test_keys_and_attributes_survive_copies_moves_and_the_trash(
    s3, bucket, other, tmp_path
):
    contents = {key: b"" if key.endswith("/") else key.encode() for key in IRREGULAR}
    for key, data in contents.items():
        put_described(s3, bucket, key, data)
    dbfs("cp", "-r", f"/{bucket}/d", f"/{bucket}/copy")
    dbfs("--yes", "delete", "-r", f"/{bucket}/d")
    dbfs("mv", f"/{bucket}/copy", f"/{other}/d")
    assert (keys(s3, bucket), keys(s3, other)) == ([], IRREGULAR)

    paths = [
        entry["path"]
        for entry in rows("list", "-r", f"/{other}")
        if entry["kind"] == "file"
    ]
    assert len(paths) == 4
    dbfs("--yes", "delete", *paths)
    dbfs("trash", "restore", *paths)
    assert keys(s3, other) == IRREGULAR
    for key, data in contents.items():
        check_described(s3, other, key, data)

    dbfs("download", "-r", f"/{other}/d", tmp_path / "d")
    assert list((tmp_path / "d/empty").iterdir()) == []
    dbfs("--yes", "delete", "-r", f"/{other}/d/empty")
    assert "d/empty/" not in keys(s3, other)


def test_copy_is_repeated_if_only_the_tags_differ(s3, bucket, other):
    put_described(s3, bucket, "file", b"data")
    dbfs("cp", f"/{bucket}/file", f"/{other}/file")
    assert not rows("cp", f"/{bucket}/file", f"/{other}/file")[0]["changed"]
    s3.delete_object_tagging(Bucket=other, Key="file")
    dbfs("cp", f"/{bucket}/file", f"/{other}/file")
    check_described(s3, other, "file", b"data")


@pytest.mark.parametrize("size", [10, 2 * MIB])
@pytest.mark.parametrize(
    "command",
    [
        ("update", "{local}/f", "{remote}/f"),
        ("sync", "--up", "--preserve", "{local}", "{remote}"),
    ],
)
def test_new_content_keeps_the_attributes_and_replaces_time_and_md5(
    s3, bucket, tmp_path, command, size
):
    put_described(s3, bucket, "f", content(size), mtime=f"{TIME}.5", md5chksum="stale")
    data = content(size, seed=1)
    (tmp_path / "f").write_bytes(data)
    os.utime(tmp_path / "f", (TIME + 7, TIME + 7))
    dbfs(*(word.format(local=tmp_path, remote=f"/{bucket}") for word in command))
    metadata = check_described(s3, bucket, "f", data)
    assert metadata["mtime"] == str(TIME + 7) and "md5chksum" not in metadata


def test_update_of_a_multipart_object_gives_rclone_an_md5(s3, bucket, tmp_path):
    upload = Multipart(s3, bucket, "f", Metadata={"md5chksum": "stale"})
    upload.put(1, content(PART))
    upload.put(2, b"end")
    upload.complete()
    (tmp_path / "f").write_bytes(b"new")
    dbfs("update", tmp_path / "f", f"/{bucket}/f")
    head = s3.head_object(Bucket=bucket, Key="f")
    assert (head["ETag"], head["Metadata"]) == (
        f'"{hashlib.md5(b"new").hexdigest()}"',
        {},
    )


def test_modification_time_is_the_same_in_both_directions(s3, bucket, tmp_path):
    s3.put_object(
        Bucket=bucket, Key="down", Body=b"x", Metadata={"mtime": f"{TIME}.25"}
    )
    dbfs("sync", "--down", f"/{bucket}", tmp_path)
    assert (tmp_path / "down").stat().st_mtime == TIME + 0.25

    (tmp_path / "up").write_bytes(b"y")
    (tmp_path / "up").chmod(0o755)
    os.utime(tmp_path / "up", (TIME, TIME + 0.5))
    dbfs("sync", "--up", tmp_path, f"/{bucket}")
    assert s3.head_object(Bucket=bucket, Key="up")["Metadata"] == {"mtime": f"{TIME}.5"}

    # This is how rclone sets a time.
    s3.copy_object(
        Bucket=bucket,
        Key="up",
        CopySource=f"{bucket}/up",
        MetadataDirective="REPLACE",
        Metadata={"mtime": "9"},
    )
    metadata = rows("stat", f"/{bucket}/up")[0]["metadata"]
    assert (metadata["dbfs.modified-nanos"], metadata["dbfs.executable"]) == (
        "9000000000",
        "true",
    )


def upload_with_attributes(path, directory):
    """Returns the stored metadata."""
    (directory / "f").write_bytes(b"content")
    entries = ACCESS | UNUSUAL | {"plain": "ü"}
    dbfs("upload", directory / "f", path, *(f"--meta={key}={value}" for key, value in entries.items()))
    assert lasting_metadata(path).items() >= UNUSUAL.items()
    return lasting_metadata(path)


def lasting_metadata(path):
    metadata = rows("stat", path)[0]["metadata"]
    return {key: metadata[key] for key in metadata if not key.startswith(("dbfs.", "mtime", "content-type"))}


@pytest.mark.parametrize("flags", [[], ["--s3-copy-cutoff=7B"]], ids=["one request", "in parts"])
def test_rclone_touch_changes_only_the_time(bucket, tmp_path, flags):
    stored = upload_with_attributes(f"/{bucket}/f", tmp_path)
    key_id, secret = admin_key()
    remote = {"PROVIDER": "Other", "ENDPOINT": ENDPOINT, "ACCESS_KEY_ID": key_id, "SECRET_ACCESS_KEY": secret}
    variables = {**os.environ, **{f"RCLONE_S3_{name}": value for name, value in remote.items()}}
    run("rclone", "touch", "--timestamp=2020-09-13T12:26:40", *flags, f":s3:{bucket}/f", env=variables)
    assert rows("stat", f"/{bucket}/f")[0]["metadata"]["mtime"] == str(TIME)
    assert lasting_metadata(f"/{bucket}/f") == stored


def test_metadata_survives_a_round_trip_through_headers(s3, bucket, tmp_path):
    stored = upload_with_attributes(f"/{bucket}/f", tmp_path)
    shown = s3.head_object(Bucket=bucket, Key="f")["Metadata"]
    assert shown["colour"] == "Blue"
    s3.put_object(Bucket=bucket, Key="put", Metadata=shown)
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/f", MetadataDirective="REPLACE", Metadata=shown)
    assert [lasting_metadata(f"/{bucket}/{key}") for key in ["put", "copy"]] == [stored] * 2


def test_copy_that_replaces_metadata_keeps_access_and_on_itself_the_extended_attributes(s3, bucket, tmp_path):
    stored = upload_with_attributes(f"/{bucket}/f", tmp_path)
    replace = {"Bucket": bucket, "CopySource": f"{bucket}/f", "MetadataDirective": "REPLACE"}
    s3.copy_object(**replace, Key="copy")
    assert lasting_metadata(f"/{bucket}/copy") == {key: stored[key] for key in ACCESS}
    s3.copy_object(**replace, Key="f", Metadata={"colour": "Red", "twin": "lower"})
    del stored["plain"]
    assert lasting_metadata(f"/{bucket}/f") == stored | {"Colour": "Red"}


def test_copy_of_a_key_that_is_being_overwritten_gets_one_version(s3, bucket, other):
    contents, done = [content(100, seed) for seed in range(2)], threading.Event()
    s3.put_object(Bucket=bucket, Key="hot", Body=contents[0])

    def overwrite():
        writer = connect()
        while not done.is_set():
            for data in contents:
                writer.put_object(Bucket=bucket, Key="hot", Body=data)

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(overwrite) for _ in range(2)]
        try:
            for target in [bucket, other] * 8:
                s3.copy_object(Bucket=target, Key="copy", CopySource=f"{bucket}/hot")
                assert read(s3, target, "copy") in contents
        finally:
            done.set()
    for writer in writers:
        writer.result()


def test_deleted_objects_never_fill_a_quota(s3):
    dbfs("bucket", "create", "pruned", "--quota", "12MiB")
    for _ in range(10):
        s3.put_object(Bucket="pruned", Key="pack", Body=content(5 * MIB))
        s3.delete_object(Bucket="pruned", Key="pack")
    dbfs("bucket", "set", "pruned", "--trash-strict", "on")
    assert error_of(s3.put_object, Bucket="pruned", Key="pack", Body=content(5 * MIB)) == "QuotaExceeded"


def test_copy_of_a_file_whose_content_was_refused_replaces_nothing(s3, bucket):
    dbfs("bucket", "create", "refused", "--quota", "10")
    login = {"Authorization": "Basic " + base64.b64encode(":".join(admin_key()).encode()).decode()}
    for name in ["refused", bucket]:
        s3.put_object(Bucket=name, Key="last", Body=b"good")
    for body, status in [(b"", 201), (b"more than fits", 507)]:
        assert send("PUT", f"{INSTALLATION['web']}/dav/refused/new", body, login).status == status
    for name, options in [("refused", {}), ("refused", {"ChecksumAlgorithm": "SHA256"}), (bucket, {})]:
        copy = {"Bucket": name, "CopySource": "refused/new", **options}
        assert error_of(s3.copy_object, **copy, Key="last") == "InvalidObjectState"
        assert read(s3, name, "last") == b"good"
    assert error_of(s3.copy_object, Bucket=bucket, Key="unused", CopySource="refused/new") == "InvalidObjectState"
    s3.copy_object(Bucket="refused", Key="unused", CopySource="refused/new")
    assert error_of(s3.copy_object, Bucket="refused", Key="last", CopySource="refused/unused") == "InvalidObjectState"
