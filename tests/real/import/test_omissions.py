"""An import names everything that it leaves out, and destroys nothing on doubtful evidence."""

import re
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
from harness import (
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
)
from moving import (
    MINIO_URL,
    assert_equal,
    environment,
    environment_without,
    list_versions,
    minio,
    move,
    put,
    run_import,
    s3,
    tagging,
)
from proxy import Proxy


def test_corrupt_content_is_not_published_and_its_gap_is_filled_later(locked: str, proxy: Proxy) -> None:
    versions = [put(locked, "small", content(100, seed))["VersionId"] for seed in range(3)]
    put(locked, "large", content(9 * MIB))
    upload = Multipart(minio, locked, "parts")
    upload.put(1, content(PART))
    upload.put(2, b"end")
    upload.complete()
    proxy.corrupts = lambda it: (
        it.reads("large") or it.reads("parts") or (it.reads("small") and versions[1] in it.query)
    )
    reasons = move(locked, url=proxy.url, status=9)["reasons"]
    assert sorted(key for key in reasons if "does not match" in reasons[key]) == ["large", "parts", "small"]
    assert [it["VersionId"] for it in list_versions(s3, locked)] == [versions[2], versions[0]]
    assert move(locked, "--ignore-etags", to="/unverified", url=proxy.url)["unverified"] == 3
    proxy.corrupts = lambda _: False
    assert move(locked, "-j1", url=proxy.url) == {"versions": 3, "unchanged": 2}
    assert_equal(locked)


def test_dry_run_names_the_omissions_of_the_real_run(bucket: str, proxy: Proxy) -> None:
    long = "/".join(["x" * 200] * 5) + ".txt"
    for key in ["fine.txt", "denied.exe", "secret.txt", long]:
        put(bucket, key)
    put(bucket, "large.txt", content(2000))
    put(bucket, "reserved.txt", Metadata={"dbfs.mine": "1"})
    proxy.denies = lambda request: request.key == "secret.txt"
    dbfs("bucket", "create", bucket, "--max-file-size", "1KiB", "--allowed-extensions", "txt")
    options = {"to": f"/{bucket}/{'d' * 30}", "url": proxy.url, "status": 9}
    planned = move(bucket, "-n", **options)
    assert sorted(planned["reasons"]) == ["denied.exe", "large.txt", "reserved.txt", "secret.txt", long]
    assert keys(s3, bucket) == []
    assert not any(request.reads("fine.txt") for request in proxy.requests)
    assert move(bucket, **options) == planned
    assert move(bucket, **options)["reasons"] == planned["reasons"]


def test_quota_is_predicted_and_ends_the_run(bucket: str) -> None:
    put(bucket, "a", content(2 * MIB))
    dbfs("bucket", "create", bucket, "--quota", "1MiB")
    assert list(move(bucket, "-n", status=9)["reasons"]) == ["quota"]
    move(bucket, status=7)


def test_files_written_in_dbfs_are_not_replaced_or_removed(bucket: str) -> None:
    for key in ["replaced", "moved", "tagged"]:
        put(bucket, key)
    move(bucket)
    s3.put_object(Bucket=bucket, Key="replaced", Body=b"ours")
    s3.put_object_tagging(Bucket=bucket, Key="tagged", Tagging=tagging(by="us"))
    dbfs("mv", f"/{bucket}/moved", f"/{bucket}/renamed")
    put(bucket, "replaced", b"theirs")
    assert sorted(move(bucket, "--yes", status=9)["reasons"]) == ["moved", "replaced", "tagged"]
    assert read(s3, bucket, "replaced") == b"ours"
    assert s3.get_object_tagging(Bucket=bucket, Key="tagged")["TagSet"] == tagging(by="us")["TagSet"]
    assert "renamed" in keys(s3, bucket)


def test_version_and_hold_from_dbfs_stay(locked: str) -> None:
    first = put(locked, "a")
    move(locked)
    s3.put_object_legal_hold(**first, LegalHold={"Status": "ON"})
    ours = s3.put_object(Bucket=locked, Key="a", Body=b"ours")
    late = put(locked, "a", b"late")
    minio.delete_object(**first)
    assert move(locked, "--yes", status=9)["not_imported"] == 2
    assert [it["VersionId"] for it in list_versions(s3, locked)] == [it["VersionId"] for it in (ours, late, first)]


def test_removal_needs_evidence_and_an_empty_source_needs_confirmation(bucket: str) -> None:
    put(bucket, "a/b")
    move(bucket)
    put(bucket, "a")
    assert move(bucket) == {"versions": 1, "unchanged": 1}, "MinIO no longer lists a/b"
    for key in ["a/b", "a"]:
        minio.delete_object(Bucket=bucket, Key=key)
    assert list(move(bucket, status=9)["reasons"]) == ["deletions"]
    assert keys(s3, bucket) == ["a", "a/b"]
    assert move(bucket, "--yes") == {"removed": 2}


def test_hidden_tags_and_locks_are_reported(locked: str, proxy: Proxy) -> None:
    put(locked, "a")
    proxy.denies = lambda it: it.key == "a" and ("tagging" in it.query or "retention" in it.query)
    assert sorted(move(locked, url=proxy.url, status=9)["reasons"]) == ["object locks", "object tags"]


@pytest.mark.parametrize("action", ["GetObjectRetention", "GetObjectLegalHold", "GetObjectTagging"])
def test_attribute_that_a_policy_hides_for_some_keys_fails_every_run(locked: str, action: str) -> None:
    put(locked, "a")
    until = datetime.now(UTC) + timedelta(days=1)
    lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until, "ObjectLockLegalHoldStatus": "ON"}
    put(locked, "hidden", Tagging="a=b", ChecksumAlgorithm="CRC32", **lock)
    upload = Multipart(minio, locked, "hidden-parts", Tagging="a=b")
    upload.put(1, content(PART))
    upload.put(2, b"end")
    upload.complete()
    restricted = environment_without(action, f"{locked}/hidden*")
    for flags in (["-n"], [], []):
        assert sorted(move(locked, *flags, status=9, env=restricted)["reasons"]) == ["hidden", "hidden-parts"]
    move(locked)
    assert_equal(locked)


def test_first_tag_that_a_later_policy_hides_fails_the_run(locked: str) -> None:
    put(locked, "a")
    hidden = put(locked, "hidden")
    move(locked)
    minio.put_object_tagging(**hidden, Tagging=tagging(first="tag"))
    restricted = environment_without("GetObjectTagging", f"{locked}/hidden")
    assert list(move(locked, status=9, env=restricted)["reasons"]) == ["hidden"]
    move(locked)
    assert_equal(locked)


def test_source_without_minio_extensions_is_asked_for_hidden_locks_and_headers(locked: str, proxy: Proxy) -> None:
    put(locked, "a")
    hidden = put(locked, "hidden")
    put(locked, "reserved", Metadata={"dbfs.mine": "1"})
    proxy.rewrites = lambda body: re.sub(rb"<(UserMetadata|Internal)>.*?</\1>", b"", body)
    assert list(move(locked, url=proxy.url, status=9)["reasons"]) == ["reserved"]
    minio.put_object_legal_hold(**hidden, LegalHold={"Status": "ON"})
    restricted = environment_without("GetObjectLegalHold", f"{locked}/hidden")
    assert sorted(move(locked, url=proxy.url, status=9, env=restricted)["reasons"]) == ["hidden", "reserved"]


def test_objects_that_were_deleted_or_moved_in_dbfs_stay_away(bucket: str, proxy: Proxy) -> None:
    for key in ["deleted", "directory/inside", "kept", "moved", "rewritten"]:
        put(bucket, key)
    move(bucket)
    dbfs("delete", "-r", "--permanent", "--yes", *(f"/{bucket}/{it}" for it in ["deleted", "directory", "rewritten"]))
    dbfs("mv", f"/{bucket}/moved", f"/{bucket}/renamed")
    put(bucket, "rewritten", b"new")
    for flags, url in [(["-n"], MINIO_URL), ([], MINIO_URL), ([], proxy.url)]:
        assert sorted(move(bucket, *flags, url=url, status=9)["reasons"]) == ["deleted", "directory/inside", "moved"]
    assert keys(s3, bucket) == ["kept", "renamed", "rewritten"]
    assert move(bucket, "--restore-deleted") == {"versions": 3, "unchanged": 2}


def test_versions_and_markers_that_were_deleted_in_dbfs_stay_away(locked: str) -> None:
    erased = put(locked, "a")
    kept = put(locked, "a")
    marker = minio.delete_object(Bucket=locked, Key="a")["VersionId"]
    move(locked)
    s3.delete_object(**erased)
    s3.delete_object(Bucket=locked, Key="a", VersionId=marker)
    assert move(locked, status=9)["not_imported"] == 2
    assert [(it["VersionId"], it["IsLatest"]) for it in list_versions(s3, locked)] == [(kept["VersionId"], True)]
    move(locked, "--restore-deleted")
    assert_equal(locked)


def test_version_that_vanishes_fails_the_run(locked: str, proxy: Proxy) -> None:
    put(locked, "a")
    newest = put(locked, "a")
    proxy.holds = lambda request: request.reads("a")
    with ThreadPoolExecutor() as pool:
        result = pool.submit(move, locked, url=proxy.url, status=9)
        assert proxy.holding.wait(PATIENCE_SECONDS)
        minio.delete_object(**newest)
        proxy.resume.set()
        assert result.result() == {"versions": 1, "vanished": 1}
    assert_equal(locked)


def test_refused_command_creates_nothing(bucket: str) -> None:
    password = "good enough for anybody"
    dbfs("user", "add", "mover", env=environment() | {"DBFS_NEW_PASSWORD": password})
    as_user = {"DBFS_USER": "mover", "DBFS_PASSWORD": password}
    with_key = {"DBFS_ACCESS_KEY_ID": admin_key()[0], "DBFS_SECRET_ACCESS_KEY": admin_key()[1]}
    for source, variables, status, message in [
        (bucket, as_user, 4, "only an administrator"),
        (bucket, with_key, 4, "only an administrator"),
        (bucket, {"AWS_SECRET_ACCESS_KEY": "wrong"}, 4, "AWS_SECRET_ACCESS_KEY"),
        (f"{bucket}/typo", {}, 3, "has no objects"),
        ("missing", {}, 3, "bucket"),
    ]:
        ran = run_import(f"s3://{source}", f"/{bucket}", status=status, env=environment() | variables)
        assert message in ran.stderr.decode()
    assert error_of(s3.head_bucket, Bucket=bucket) == "404"
