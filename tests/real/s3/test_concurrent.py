"""A gateway batches requests, remembers settings and guesses the offsets of parts. Clients never notice."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError
from harness import (
    MIB,
    PART,
    Multipart,
    connect,
    content,
    create_key,
    dbfs,
    digest,
    error_of,
    read,
    rows,
)

INLINE, IN_CLUSTER = 100, 100_000


@pytest.mark.parametrize("length", [INLINE, IN_CLUSTER, 2 * MIB])
def test_write_follows_the_current_settings_of_its_bucket(s3, bucket, length):
    def put():
        return s3.put_object(Bucket=bucket, Key="file", Body=content(length))

    assert "VersionId" not in put() | put()
    dbfs("bucket", "set", bucket, "--versioning", "on")
    written = [put()["VersionId"], put()["VersionId"], "null"]
    listed = [it["VersionId"] for it in s3.list_object_versions(Bucket=bucket)["Versions"]]
    assert sorted(listed) == sorted(written)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    assert "VersionId" not in put()

    for version in written:
        s3.delete_object(Bucket=bucket, Key="file", VersionId=version)
    s3.delete_bucket(Bucket=bucket)
    assert error_of(put) == "NoSuchBucket"


def test_concurrent_requests_keep_their_own_outcome_and_request_id(bucket):
    dbfs("bucket", "set", bucket, "--audit-reads", "true")
    limited = connect(create_key("--path", f"/{bucket}/open"), max_pool_connections=16)

    def transfer(number):
        """Returns the expected audit records."""
        key, data = f"open/{number}", content([INLINE, IN_CLUSTER][number % 2], number)
        put = limited.put_object(Bucket=bucket, Key=key, Body=data)
        got = limited.get_object(Bucket=bucket, Key=key)
        assert digest(got["Body"].read()) == digest(data)
        assert error_of(read, limited, bucket, f"{key}-missing") == "NoSuchKey"
        with pytest.raises(ClientError, match="AccessDenied") as denied:
            read(limited, bucket, f"closed/{number}")
        replies = [("upload", key, put), ("download", key, got)]
        replies.append(("download", f"closed/{number}", denied.value.response))
        return [(action, f"/{bucket}/{key}", it["ResponseMetadata"]["RequestId"]) for action, key, it in replies]

    with ThreadPoolExecutor(16) as pool:
        expected = {record for records in pool.map(transfer, range(48)) for record in records}
    recorded = {(it["action"], it["path"], it["request_id"]) for it in rows("audit", "--path", f"/{bucket}")}
    assert expected - recorded == set()


@pytest.mark.parametrize("length", [INLINE, IN_CLUSTER])
def test_part_of_an_aborted_upload_is_refused(s3, bucket, length):
    upload = Multipart(s3, bucket, "file")
    upload.put(1, content(length))
    other_key = {**upload.target, "Key": "other"}
    assert error_of(s3.upload_part, **other_key, PartNumber=1, Body=content(length)) == "NoSuchUpload"
    upload.put(1, content(length))
    s3.abort_multipart_upload(**upload.target)
    assert error_of(upload.put, 2, content(length)) == "NoSuchUpload"


def test_parts_of_changing_sizes_are_read_in_order(s3, bucket, tmp_path):
    # Larger and smaller parts each follow a run of equal ones, and one part needs several chunks.
    sizes = [PART] * 3 + [11 * MIB, 11 * MIB, PART, PART + 1, 7]
    upload, parts = Multipart(s3, bucket, "file"), [content(size, at) for at, size in enumerate(sizes)]
    for number, part in enumerate(parts, 1):
        upload.put(number, part)
    upload.complete()

    whole = b"".join(parts)
    assert digest(read(s3, bucket, "file")) == digest(whole)
    for first, last in [(PART - 1, 3 * PART), (4 * PART, len(whole) - 2)]:
        assert digest(read(s3, bucket, "file", Range=f"bytes={first}-{last}")) == digest(whole[first : last + 1])
    dbfs("download", f"/{bucket}/file", tmp_path / "file")
    assert digest((tmp_path / "file").read_bytes()) == digest(whole)
