"""Complete moves, and the runs that follow the first."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

from harness import (
    ENDPOINT,
    MIB,
    PART,
    PATIENCE_SECONDS,
    Multipart,
    admin_key,
    content,
    dbfs,
    error_of,
    keys,
    read,
    until,
)
from moving import (
    MINIO_URL,
    assert_equal,
    environment,
    list_versions,
    minio,
    move,
    put,
    s3,
    start_import,
    tagging,
)
from proxy import Proxy

WRITES_MAX = 100
TOMORROW = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
# MinIO locks an upload only if it has a checksum.
CHECKED = {"ChecksumAlgorithm": "CRC32"}
HELD = CHECKED | {"ObjectLockLegalHoldStatus": "ON"}
GOVERNED = CHECKED | {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": TOMORROW}


def put_parts(bucket: str, key: str, sizes: dict[int, int], **options: str) -> None:
    upload = Multipart(minio, bucket, key, **CHECKED, **options)
    parts = []
    for number, size in sizes.items():
        reply = minio.upload_part(**upload.target, PartNumber=number, Body=content(size, number), **CHECKED)
        parts.append({"PartNumber": number, "ETag": reply["ETag"], "ChecksumCRC32": reply["ChecksumCRC32"]})
    minio.complete_multipart_upload(**upload.target, MultipartUpload={"Parts": parts})


def write_until(bucket: str, stop: threading.Event, started: threading.Event) -> None:
    versions = []
    # Without a bound, the versions would pile up faster than a busy machine imports them.
    for number in range(WRITES_MAX):
        versions.append(put(bucket, f"busy/{number % 3}", content(number * 3000 % 40000), **CHECKED))
        if number % 4 == 1:
            minio.delete_object(Bucket=bucket, Key=f"busy/{number % 3}")
            minio.put_object_tagging(**versions[0], Tagging=tagging(round=str(number)))
        if number % 4 == 3:
            minio.delete_object(**versions.pop(len(versions) // 2), BypassGovernanceRetention=True)
            started.set()
        if stop.wait(0.05):
            return


def stored_parts(bucket: str) -> int:
    uploads = s3.list_multipart_uploads(Bucket=bucket).get("Uploads", [])
    return sum(
        len(s3.list_parts(Bucket=bucket, Key=it["Key"], UploadId=it["UploadId"]).get("Parts", [])) for it in uploads
    )


def test_locked_bucket_moves_despite_a_writer_and_a_kill(locked: str, proxy: Proxy) -> None:
    """The steps of docs/moving-from-minio.md: a dry run, a first copy, and a last run without writers."""
    for key in ["empty", "folder/", "ü 名+%2F&<?#", "line\nbreak"]:
        put(locked, key, b"")
    put(locked, "many", Metadata={f"k{number}": "v" for number in range(100)})
    put(locked, "page", ContentType="text/html", CacheControl="no-cache", ContentEncoding="gzip", Expires=TOMORROW)
    put(locked, "large", content(17 * MIB), ChecksumAlgorithm="SHA256", Tagging="a=b%20c&d=")
    kept = put(locked, "report", b"1", **GOVERNED | {"ObjectLockMode": "COMPLIANCE"})
    minio.delete_object(Bucket=locked, Key="report")
    held = put(locked, "report", b"2", **HELD)
    put(locked, "parts", b"older")
    put_parts(locked, "parts", {1: 9 * MIB, 2: PART + 1, 3: 7})
    parts = {"Bucket": locked, "Key": "parts", "VersionId": minio.head_object(Bucket=locked, Key="parts")["VersionId"]}
    put(locked, "parts", b"newer")
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    minio.put_object_lock_configuration(Bucket=locked, ObjectLockConfiguration=lock)
    assert move(locked, "-n", url=proxy.url) == {"versions": 12, "delete_markers": 1}
    assert error_of(s3.head_bucket, Bucket=locked) == "404"

    stop = threading.Event()
    started = threading.Event()
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write_until, locked, stop, started)
        try:
            assert started.wait(PATIENCE_SECONDS)
            proxy.holds = lambda request: request.range.startswith(f"bytes={9 * MIB}-")
            process = start_import(locked, proxy.url)
            until("two parts", lambda: proxy.holding.is_set() and stored_parts(locked) == 2)
            process.kill()
            assert process.wait() == -signal.SIGKILL
            proxy.resume.set()
            proxy.requests.clear()
            minio.put_object_tagging(**parts, Tagging=tagging(since="kill"))
            # The run fails if the writer deletes a version that it has listed.
            assert "reasons" not in move(locked, url=proxy.url, status=None)
        finally:
            stop.set()
        writer.result()
    assert len({request.range for request in proxy.requests if request.key == "parts" and request.range}) == 1
    assert s3.get_object_tagging(**parts)["TagSet"] == tagging(since="kill")["TagSet"]

    move(locked, url=proxy.url)
    assert_equal(locked)
    assert s3.get_object_lock_configuration(Bucket=locked)["ObjectLockConfiguration"] == lock
    assert s3.head_object(**parts, PartNumber=2)["ContentLength"] == PART + 1
    for version in (kept, held):
        assert error_of(s3.delete_object, **version, BypassGovernanceRetention=True) == "AccessDenied"
    proxy.requests.clear()
    assert list(move(locked, url=proxy.url)) == ["unchanged"]
    asked = {request.key for request in proxy.requests if request.key and "tagging" not in request.query}
    assert len(asked) == 1, "only the probe of the rights"


def test_second_run_carries_tags_locks_and_deletions(locked: str) -> None:
    tagged = put(locked, "a", Tagging="old=1")
    released = put(locked, "a", **HELD)
    deleted = put(locked, "a", **GOVERNED)
    extended = put(locked, "a", **GOVERNED)
    marker = minio.delete_object(Bucket=locked, Key="a")["VersionId"]
    move(locked)
    minio.delete_object_tagging(**tagged)
    minio.put_object_legal_hold(**released, LegalHold={"Status": "OFF"})
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": TOMORROW + timedelta(days=1, milliseconds=123)}
    minio.put_object_retention(**extended, Retention=retention)
    minio.delete_object(**deleted, BypassGovernanceRetention=True)
    minio.delete_object(Bucket=locked, Key="a", VersionId=marker)
    assert move(locked, "--quick", "--keep-removed") == {"unchanged": 3}
    assert move(locked, "-n") == move(locked) == {"updated": 3, "removed": 2}
    assert_equal(locked)


def test_null_versions_follow_the_source(bucket: str) -> None:
    for key in "abcd":
        put(bucket, key)
    move(bucket)
    put(bucket, "a", Metadata={"same": "content"})
    minio.delete_object(Bucket=bucket, Key="b")
    assert move(bucket) == {"versions": 1, "removed": 1, "unchanged": 2}
    assert f"/{bucket}/b".encode() in dbfs("trash", "list", f"/{bucket}").stdout
    for status, deleted in [("Enabled", "c"), ("Suspended", "d")]:
        for store in (minio, s3):
            store.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})
        put(bucket, "a", status.encode())
        minio.delete_object(Bucket=bucket, Key=deleted)
        move(bucket)
        assert_equal(bucket)


def test_unusual_parts_keep_their_etags(bucket: str) -> None:
    put_parts(bucket, "one", {1: 10})
    put_parts(bucket, "empty-end", {1: PART, 2: 0})
    put_parts(bucket, "whole-checksum", {1: PART, 2: 1}, ChecksumType="FULL_OBJECT")
    assert move(bucket) == {"versions": 3}
    assert_equal(bucket)
    put_parts(bucket, "gaps", {1: PART, 3: PART, 5: 1})
    minio.copy_object(Bucket=bucket, Key="stale-checksum", CopySource=f"{bucket}/one")
    assert move(bucket)["reasons"] == {"gaps": "the source does not reveal its parts"}
    assert list_versions(s3, bucket) == list_versions(minio, bucket)


def test_interrupted_upload_of_a_deleted_object_is_aborted(bucket: str, proxy: Proxy) -> None:
    put_parts(bucket, "parts", {1: PART, 2: 1})
    proxy.holds = lambda request: request.range.startswith("bytes=0-")
    process = start_import(bucket, proxy.url)
    assert proxy.holding.wait(PATIENCE_SECONDS)
    process.terminate()
    assert process.wait(PATIENCE_SECONDS) == 130
    minio.delete_object(Bucket=bucket, Key="parts")
    own = Multipart(s3, bucket, "parts").target["UploadId"]
    assert move(bucket, url=proxy.url) == {}
    assert [upload["UploadId"] for upload in s3.list_multipart_uploads(Bucket=bucket)["Uploads"]] == [own]


def test_concurrent_imports_copy_each_version_once(locked: str) -> None:
    for number in range(24):
        put(locked, str(number % 2), content(number * 1000))
    processes = [start_import(locked, MINIO_URL) for _ in range(2)]
    assert [process.wait(PATIENCE_SECONDS) for process in processes] == [0, 0]
    assert list_versions(s3, locked) == list_versions(minio, locked)


def test_long_history_does_not_delay_the_next_key(locked: str, proxy: Proxy) -> None:
    for key in "a" * 12 + "b":
        put(locked, key)
    proxy.holds = lambda request: request.reads("a")
    with ThreadPoolExecutor() as pool:
        result = pool.submit(move, locked, "--jobs=10", url=proxy.url)
        until("the next key", lambda: proxy.holding.is_set() and keys(s3, locked) == ["b"])
        proxy.resume.set()
        assert result.result() == {"versions": 13}


def test_prefixes_share_a_directory(bucket: str) -> None:
    for key in ["x/", "x/1", "xx", "y/2"]:
        put(bucket, key, b"")
    move(f"{bucket}/x", to=f"/{bucket}")
    move(f"{bucket}/y", to=f"/{bucket}")
    move(f"{bucket}/x", to=f"/{bucket}/into/")
    assert keys(s3, bucket) == ["1", "2", "into/x/", "into/x/1"]


def test_source_without_minio_extensions_moves(tmp_path: Path) -> None:
    source = {"to": "/second", "url": ENDPOINT, "env": environment(admin_key())}
    s3.create_bucket(Bucket="first", ObjectLockEnabledForBucket=True)
    for key in ["a", "a", "a/b", "a//b", "../c", "/"]:
        s3.put_object(Bucket="first", Key=key, Body=key.encode(), Tagging="t=1", **GOVERNED)
    native = tmp_path / "native"
    native.write_bytes(b"no MD5")
    native.chmod(0o750)
    dbfs("upload", "--preserve", native, "/first/")
    assert list(move("first", **source)["reasons"]) == ["native"]
    s3.put_object_tagging(Bucket="first", Key="a", Tagging=tagging(t="2"))
    s3.put_object_legal_hold(Bucket="first", Key="a//b", LegalHold={"Status": "ON"})
    assert move("first", **source) == {"updated": 2, "unchanged": 5}
    assert_equal("first", s3, "second")
    assert read(s3, "second", "native") == b"no MD5"
    dbfs("download", "--preserve", "/second/native", tmp_path / "copy")
    copy = (tmp_path / "copy").stat()
    assert (copy.st_mode, copy.st_mtime_ns) == (native.stat().st_mode, native.stat().st_mtime_ns)
