"""Unmodified clients, each with its own payload form. This file runs over plain HTTP and over TLS."""

import os
import sys

import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.fs
import pyarrow.parquet as pq
import pytest
from harness import (
    CA,
    ENDPOINT,
    INSTALLATION,
    MIB,
    REGION,
    admin_key,
    connect,
    content,
    create_key,
    dbfs,
    digest,
    error_of,
    keys,
    read,
    run,
)

# The large file exceeds the multipart threshold of the AWS CLI.
FILES = {"empty": 0, "small.txt": 100, "docs/a b+c%20&é.txt": 20_000, "docs/deep/large.bin": 9 * MIB}


@pytest.fixture
def tree(tmp_path):
    for name, size in FILES.items():
        path = tmp_path / "tree" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content(size))
    return tmp_path / "tree"


def digests(directory):
    files = (path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): digest(path.read_bytes()) for path in files}


def environment(key, **more):
    credentials = {"AWS_ACCESS_KEY_ID": key[0], "AWS_SECRET_ACCESS_KEY": key[1], "AWS_DEFAULT_REGION": REGION}
    return {**os.environ, **credentials, **more}


def test_aws_cli_syncs_in_both_directions(s3, tree, tmp_path):
    def aws(*arguments):
        command = ["aws", "--endpoint-url", ENDPOINT, "--ca-bundle", CA, "s3", *arguments]
        return run(*command, env=environment(admin_key(), AWS_MAX_ATTEMPTS="1"))

    s3.create_bucket(Bucket="aws")
    aws("sync", tree, "s3://aws/first")
    aws("mv", "--recursive", "s3://aws/first", "s3://aws/second")
    assert keys(s3, "aws") == sorted(f"second/{name}" for name in FILES)
    aws("sync", "s3://aws/second", tmp_path / "copy")
    assert digests(tmp_path / "copy") == digests(tree)


def test_rclone_syncs_and_checks(s3, bucket, tree, tmp_path):
    key_id, secret = admin_key()
    remote = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": ENDPOINT}
    remote |= {"ACCESS_KEY_ID": key_id, "SECRET_ACCESS_KEY": secret, "UPLOAD_CUTOFF": "5M"}
    variables = {**os.environ, **{f"RCLONE_CONFIG_DBFS_{name}": value for name, value in remote.items()}}
    target = f"dbfs:{bucket}/tree"

    def rclone(*arguments, status=0):
        options = ["--ca-cert", CA, "--retries", "1", "--low-level-retries", "1"]
        return run("rclone", *options, *arguments, env=variables, status=status).stderr.decode()

    rclone("sync", tree, target)
    report = rclone("check", tree, target)
    assert "4 matching files" in report and "could not be checked" not in report

    # Only the MD5 reveals the first change. A new modification time is stored by copying an object onto itself.
    (tree / "small.txt").write_bytes(content(100, seed=1))
    assert "md5 differ" in rclone("check", tree, target, status=1)
    os.utime(tree / "docs/a b+c%20&é.txt", (1e9, 1e9))
    (tree / "empty").unlink()
    rclone("sync", tree, target)
    assert keys(s3, bucket) == sorted(f"tree/{name}" for name in FILES if name != "empty")
    rclone("sync", target, tmp_path / "copy")
    assert digests(tmp_path / "copy") == digests(tree)
    assert (tmp_path / "copy/docs/a b+c%20&é.txt").stat().st_mtime == 1e9

    # The ETag of a file from the CLI must not be mistaken for a wrong MD5.
    dbfs("upload", "-r", tree / "docs", f"/{bucket}/native")
    rclone("copy", f"dbfs:{bucket}/native", tmp_path / "native")
    assert digests(tmp_path / "native") == digests(tree / "docs")


def test_restic_backs_up_checks_and_restores_with_a_scoped_key(bucket, tree, tmp_path):
    key = create_key("--path", f"/{bucket}/restic")
    variables = environment(key, RESTIC_PASSWORD="example", RESTIC_REPOSITORY=f"s3:{ENDPOINT}/{bucket}/restic")

    def restic(*arguments):
        return run("restic", "--cacert", CA, "--no-cache", *arguments, env=variables, cwd=tree).stdout.decode()

    restic("init")
    restic("backup", ".")
    assert "no errors were found" in restic("check", "--read-data")
    restic("restore", "latest", "--target", tmp_path / "copy")
    assert digests(tmp_path / "copy") == digests(tree)


def test_pyarrow_writes_and_reads_parquet(s3, bucket):
    key_id, secret = admin_key()
    files = pyarrow.fs.S3FileSystem(
        access_key=key_id, secret_key=secret, region=REGION, endpoint_override=ENDPOINT, tls_ca_file_path=CA
    )
    count = 3000
    blobs = [content(4000, seed) for seed in range(count)]
    table = pa.table({"id": range(count), "group": [number % 3 for number in range(count)], "blob": blobs})

    # This file is larger than one part of pyarrow.
    pq.write_table(table, f"{bucket}/all.parquet", filesystem=files, row_group_size=500)
    assert pq.read_table(f"{bucket}/all.parquet", filesystem=files).equals(table)
    assert pq.read_table(pa.BufferReader(dbfs("cat", f"/{bucket}/all.parquet").stdout)).equals(table)

    # A partitioned data set has directory markers such as `set/group=1/`.
    small, layout = table.drop_columns("blob"), {"format": "parquet", "filesystem": files}
    ds.write_dataset(small, f"{bucket}/set", partitioning=["group"], partitioning_flavor="hive", **layout)
    found = ds.dataset(f"{bucket}/set", partitioning="hive", **layout).to_table(filter=ds.field("group") == 1)
    assert sorted(found["id"].to_pylist()) == list(range(1, count, 3))
    files.delete_dir(f"{bucket}/set")
    assert keys(s3, bucket) == ["all.parquet"]


WRITE_WITH_VARIABLES = """
import os, ssl, sys, boto3, pyarrow, pyarrow.parquet
endpoint, bucket = sys.argv[1:]
assert os.environ["AWS_ENDPOINT_URL"] == endpoint
assert ("SSL_CERT_FILE" in os.environ) == endpoint.startswith("https:")
if "SSL_CERT_FILE" in os.environ:
    assert len(ssl.create_default_context(cafile=os.environ["SSL_CERT_FILE"]).get_ca_certs()) > 1
pyarrow.parquet.write_table(pyarrow.table({"id": [1]}), f"s3://{bucket}/one.parquet")
boto3.client("s3").head_object(Bucket=bucket, Key="one.parquet")
"""


def test_variables_of_a_new_key_suffice_for_boto3_and_pyarrow(bucket):
    script = 'set -e; lines=$("$0" key create --s3); eval "$lines"; exec "$@"'
    run("sh", "-c", script, INSTALLATION["dbfs"], sys.executable, "-c", WRITE_WITH_VARIABLES, ENDPOINT, bucket)


def test_pyarrow_writes_a_data_set_with_a_key_for_its_directory(s3, bucket):
    dbfs("mkdir", f"/{bucket}/lab")
    key = create_key("--path", f"/{bucket}/lab/project")
    files = pyarrow.fs.S3FileSystem(
        access_key=key[0], secret_key=key[1], region=REGION, endpoint_override=ENDPOINT, tls_ca_file_path=CA
    )
    table = pa.table({"id": [1, 2], "label": ["cat", "dog"]})
    pq.write_to_dataset(table, f"{bucket}/lab/project/set", partition_cols=["label"], filesystem=files)
    assert pq.read_table(f"{bucket}/lab/project/set", filesystem=files).num_rows == 2

    writer = connect(key)
    reader = connect(create_key("--path", f"/{bucket}/lab/project", "--rights", "list,read"))
    for client, options in [
        (reader, {"Key": "lab/"}),
        (writer, {"Key": "lab/other/"}),
        (writer, {"Key": "lab"}),
        (writer, {"Key": "lab/", "Body": b"content"}),
        (writer, {"Key": "lab/", "Metadata": {"colour": "red"}}),
    ]:
        assert error_of(client.put_object, Bucket=bucket, **options) == "AccessDenied", options
    below_missing = connect(create_key("--path", f"/{bucket}/missing/project"))
    assert error_of(below_missing.put_object, Bucket=bucket, Key="missing/") == "AccessDenied"
    assert all(name.startswith("lab/project/") for name in keys(s3, bucket))


@pytest.mark.parametrize("size", [0, 1000, 3 * MIB + 1])
def test_boto3_payload_form_follows_the_scheme(bucket, size):
    s3, forms = connect(), []
    s3.meta.events.register(
        "before-send.s3.PutObject", lambda request, **_: forms.append(request.headers["X-Amz-Content-SHA256"].decode())
    )
    data = content(size)
    stored = s3.put_object(Bucket=bucket, Key="file", Body=data)
    assert forms == ["STREAMING-UNSIGNED-PAYLOAD-TRAILER" if ENDPOINT.startswith("https") else digest(data)[1]]
    head = s3.head_object(Bucket=bucket, Key="file", ChecksumMode="ENABLED")
    assert head["ChecksumCRC32"] == stored["ChecksumCRC32"]
    assert "aws-chunked" not in head.get("ContentEncoding", "")
    assert digest(read(s3, bucket, "file")) == digest(data)


def test_boto3_continues_after_an_upload_whose_body_was_not_requested(bucket):
    # If botocore gets a response instead of `100 Continue`, it misreads the next upload's response on that connection.
    s3 = connect()
    s3.put_object(Bucket=bucket, Key="empty", Body=b"")
    assert "ETag" in s3.put_object(Bucket=bucket, Key="next", Body=b"data")
    assert error_of(s3.put_object, Bucket=bucket, Key="public", Body=b"", ACL="public-read") == "NotImplemented"
    assert "ETag" in s3.put_object(Bucket=bucket, Key="next", Body=b"data")
