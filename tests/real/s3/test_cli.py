"""S3 and the dbfs command work on the same files, with the same permissions."""

import pytest
from botocore.exceptions import ClientError
from botocore.handlers import validate_bucket_name
from harness import (
    ENDPOINT,
    MIB,
    PART,
    Multipart,
    connect,
    content,
    create_key,
    dbfs,
    digest,
    error_of,
    keys,
    read,
    rows,
    send,
    until,
)

# Empty, inline, one chunk and several chunks.
SIZES = [0, 1000, 100_000, 5 * MIB + 1]


@pytest.mark.parametrize("size", SIZES)
def test_each_interface_reads_the_files_of_the_other(s3, bucket, size):
    data = content(size)
    s3.put_object(Bucket=bucket, Key="docs/s3.bin", Body=data, Metadata={"color": "red"})
    assert digest(dbfs("cat", f"/{bucket}/docs/s3.bin").stdout) == digest(data)
    assert rows("stat", f"/{bucket}/docs/s3.bin")[0]["metadata"]["color"] == "red"

    dbfs("upload", "--meta", "color=blue", "-", f"/{bucket}/docs/cli.bin", input=data)
    assert digest(read(s3, bucket, "docs/cli.bin")) == digest(data)
    head = s3.head_object(Bucket=bucket, Key="docs/cli.bin")
    assert head["Metadata"] == {"color": "blue"} and head["ETag"].endswith('-1"')
    assert keys(s3, bucket) == ["docs/cli.bin", "docs/s3.bin"]


def test_ranges_cross_the_parts_of_a_multipart_object(s3, bucket, tmp_path):
    parts = [content(PART + 1), content(PART + 2), b"end"]
    upload, data, path = Multipart(s3, bucket, "file"), b"".join(parts), f"/{bucket}/file"
    for number, part in enumerate(parts, 1):
        upload.put(number, part)
    upload.complete()
    dbfs("download", path, tmp_path / "whole")
    assert digest((tmp_path / "whole").read_bytes()) == digest(data)
    for first, last in [(PART, PART + 1), (PART + 1, PART + 1), (PART - 9, len(data) - 2)]:
        expected = digest(data[first : last + 1])
        assert digest(read(s3, bucket, "file", Range=f"bytes={first}-{last}")) == expected
        assert digest(dbfs("download", "--range", f"{first}-{last}", path, "-").stdout) == expected
    assert read(s3, bucket, "file", Range="bytes=-5") == data[-5:]
    assert digest(read(s3, bucket, "file", PartNumber=2)) == digest(parts[1])

    dbfs("mv", path, f"/{bucket}/moved")
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/moved")
    dbfs("--yes", "delete", "--permanent", f"/{bucket}/moved")
    assert digest(dbfs("cat", f"/{bucket}/copy").stdout) == digest(data)


def test_cli_shows_and_deletes_irregular_keys(s3, bucket):
    # Of `a` and `a/b` the file is written first, and of `c` and `c/d` the directory.
    irregular = ["a", "a/b", "c/d", "c", "a//b", "dir/", "../x", "/lead", "a/./b", "line\nbreak", "n" * 300]
    for key in irregular:
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    assert keys(s3, bucket, PaginationConfig={"PageSize": 2}) == sorted(irregular)
    assert [read(s3, bucket, key).decode() for key in irregular] == irregular

    paths = [entry["path"] for entry in rows("list", "-r", f"/{bucket}") if entry["kind"] == "file"]
    assert sorted(dbfs("cat", path).stdout.decode() for path in paths) == sorted(irregular)
    dbfs("--yes", "delete", *paths)
    assert keys(s3, bucket) == []


def test_scoped_key_has_only_its_rights_at_its_path(s3, bucket):
    for key in ["in/file", "inside", "out/file"]:
        s3.put_object(Bucket=bucket, Key=key, Body=b"data")
    writer = connect(create_key("--path", f"/{bucket}/in"))
    reader = connect(create_key("--path", f"/{bucket}/in", "--rights", "list,read"))
    writer.put_object(Bucket=bucket, Key="in/new", Body=b"new")
    assert keys(reader, bucket) == ["in/file", "in/new"]
    assert keys(reader, bucket, Prefix="out/") == []
    assert read(reader, bucket, "in/new") == b"new"

    for call, options in [
        (reader.put_object, {"Key": "in/file"}),
        (reader.delete_object, {"Key": "in/file"}),
        (reader.create_multipart_upload, {"Key": "in/file"}),
        (writer.get_object, {"Key": "out/file"}),
        (writer.get_object, {"Key": "out/missing"}),
        (writer.get_object, {"Key": "inside"}),
        (writer.put_object, {"Key": "out/file"}),
        (writer.copy_object, {"Key": "in/copy", "CopySource": f"{bucket}/out/file"}),
        (writer.put_bucket_versioning, {"VersioningConfiguration": {"Status": "Enabled"}}),
        (writer.delete_bucket, {}),
    ]:
        assert error_of(call, Bucket=bucket, **options) == "AccessDenied", options
    assert error_of(Multipart(writer, bucket, "in/copy").copy, 1, f"{bucket}/out/file") == "AccessDenied"
    assert error_of(writer.create_bucket, Bucket="other") == "AccessDenied"

    # `..` is part of the key, and does not lead out of the key's path.
    writer.put_object(Bucket=bucket, Key="in/../out/file", Body=b"other")
    assert read(s3, bucket, "out/file") == b"data"
    assert keys(s3, bucket) == ["in/../out/file", "in/file", "in/new", "inside", "out/file"]


def test_revoked_key_and_wrong_secret_are_refused(bucket):
    key_id, secret = create_key()
    s3 = connect((key_id, secret))
    s3.put_object(Bucket=bucket, Key="file", Body=b"data")
    url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "file"})
    assert send("GET", url).body == b"data"
    assert error_of(read, connect((key_id, secret[::-1])), bucket, "file") == "SignatureDoesNotMatch"

    dbfs("--yes", "key", "revoke", key_id)
    until("the URL to be refused", lambda: send("GET", url).status == 403)
    assert error_of(s3.put_object, Bucket=bucket, Key="late") in ["InvalidAccessKeyId", "AccessDenied"]


def test_snapshot_is_a_read_only_bucket(s3, bucket):
    past, parts = f"{bucket}--at--one", [content(PART), b"tail"]
    s3.put_object(Bucket=bucket, Key="dir/a", Body=b"old", Tagging="age=old")
    upload = Multipart(s3, bucket, "joined")
    for number, part in enumerate(parts, 1):
        upload.put(number, part)
    upload.complete()
    dbfs("snapshot", "create", bucket, "one")
    s3.put_object_tagging(Bucket=bucket, Key="dir/a", Tagging={"TagSet": []})
    s3.put_object(Bucket=bucket, Key="dir/a", Body=b"newer")
    dbfs("delete", "--permanent", "--yes", f"/{bucket}/joined")

    s3.head_bucket(Bucket=past)
    s3.get_bucket_location(Bucket=past)
    assert keys(s3, past) == ["dir/a", "joined"]
    assert s3.list_objects(Bucket=past, Delimiter="/")["CommonPrefixes"] == [{"Prefix": "dir/"}]
    version = s3.list_object_versions(Bucket=past)["Versions"][0]
    assert read(s3, past, version["Key"], VersionId=version["VersionId"], Range="bytes=1-") == b"ld"
    assert read(s3, past, "joined", PartNumber=2) == b"tail"
    assert s3.head_object(Bucket=past, Key="joined")["ContentLength"] == PART + 4
    assert s3.get_object_tagging(Bucket=past, Key="dir/a")["TagSet"] == [{"Key": "age", "Value": "old"}]
    source, local = {"Bucket": past, "Key": "dir/a"}, ENDPOINT.replace("127.0.0.1", "localhost")
    for style in ["path", "virtual"]:
        signer = connect(endpoint=local, signature_version="s3v4", s3={"addressing_style": style})
        assert send("GET", signer.generate_presigned_url("get_object", source)).body == b"old"
    lenient = connect()
    lenient.meta.events.unregister("before-parameter-build.s3", validate_bucket_name)
    assert read(lenient, f"{bucket}@one", "dir/a") == b"old"

    s3.copy_object(Bucket=bucket, Key="dir/a", CopySource=source)
    upload = Multipart(s3, bucket, "part")
    upload.copy(1, {"Bucket": past, "Key": "joined"}, CopySourceRange=f"bytes={PART}-{PART + 3}")
    upload.complete()
    assert [read(s3, bucket, key) for key in ["dir/a", "part"]] == [b"old", b"tail"]

    for write, options in [
        (s3.put_object, {"Key": "b"}),
        (s3.copy_object, {"Key": "b", "CopySource": source}),
        (s3.delete_object, {"Key": "dir/a"}),
        (s3.delete_objects, {"Delete": {"Objects": [{"Key": "dir/a"}]}}),
        (s3.delete_object_tagging, {"Key": "dir/a"}),
        (s3.create_multipart_upload, {"Key": "b"}),
        (s3.upload_part, {"Key": "b", "UploadId": "1", "PartNumber": 1}),
        (s3.create_bucket, {}),
        (s3.delete_bucket, {}),
    ]:
        with pytest.raises(ClientError, match="AccessDenied.*is a snapshot, which is read-only"):
            write(Bucket=past, **options)

    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "dir/a"}, {"Key": "part"}]})
    assert error_of(s3.delete_bucket, Bucket=bucket) == "BucketNotEmpty"
    dbfs("snapshot", "delete", "--yes", bucket, "one")
    assert error_of(read, s3, past, "dir/a") == error_of(s3.put_object, **source) == "NoSuchBucket"
    # Only the name of an existing bucket reserves such names.
    s3.create_bucket(Bucket="meet--at--noon")
    s3.put_object(Bucket="meet--at--noon", Key="a")
