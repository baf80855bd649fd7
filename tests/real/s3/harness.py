"""The installation that mod.rs has started, and clients for it."""

import functools
import hashlib
import http.client
import json
import os
import random
import subprocess
import time
from urllib.parse import urlsplit

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

INSTALLATION = json.loads(os.environ["INSTALLATION"])
ENDPOINT = INSTALLATION["endpoints"][0]
CA = INSTALLATION["ca"]
REGION = "us-east-1"
MIB = 1 << 20
PART = 5 * MIB
# Detects hangs; it does not measure speed.
PATIENCE_SECONDS = 120


def run(*command, status=0, **options):
    """Runs a program and checks its exit status, unless `status` is None."""
    ran = subprocess.run(command, capture_output=True, timeout=PATIENCE_SECONDS, check=False, **options)
    assert status in (None, ran.returncode), f"{command} exited with {ran.returncode}: {ran.stderr.decode()}"
    return ran


def dbfs(*arguments, **options):
    return run(INSTALLATION["dbfs"], *arguments, **options)


def rows(*arguments):
    """The JSON objects that a dbfs command prints."""
    text, found = dbfs("--json", *arguments).stdout.decode(), []
    while text := text.lstrip():
        value, end = json.JSONDecoder().raw_decode(text)
        found.append(value)
        text = text[end:]
    return found


def create_key(*options):
    """Returns the id and the secret of a new access key."""
    (key,) = rows("key", "create", *options)
    return key["access_key_id"], key["secret_access_key"]


@functools.cache
def admin_key():
    return create_key("--rights", "list,read,write,delete,manage")


def connect(key=None, endpoint=ENDPOINT, **config):
    """A boto3 client. By default it does not retry, so that no server error goes unnoticed."""
    key_id, secret = key or admin_key()
    return boto3.client(
        "s3",
        region_name=REGION,
        endpoint_url=endpoint,
        verify=CA,
        aws_access_key_id=key_id,
        aws_secret_access_key=secret,
        config=Config(**{"retries": {"total_max_attempts": 1}, **config}),
    )


def content(length, seed=0):
    return random.Random(length + seed).randbytes(length)


def digest(data):
    """Keeps large contents out of failure messages."""
    return len(data), hashlib.sha256(data).hexdigest()


def read(s3, bucket, key, **options):
    return s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read()


def keys(s3, bucket, **options):
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, **options)
    return [entry["Key"] for page in pages for entry in page.get("Contents", [])]


def error_of(call, *arguments, **options):
    """The S3 error code with which a boto3 call fails."""
    with pytest.raises(ClientError) as raised:
        call(*arguments, **options)
    return raised.value.response["Error"]["Code"]


def until(what, condition):
    """Polls until the condition returns a true value, and returns that value. A failed assertion counts as false."""
    deadline, last_error = time.monotonic() + PATIENCE_SECONDS, None
    while time.monotonic() < deadline:
        try:
            if value := condition():
                return value
        except AssertionError as error:
            last_error = error
        time.sleep(0.2)
    raise TimeoutError(f"timed out waiting for {what}") from last_error


class Multipart:
    """A multipart upload, and the parts that have been acknowledged."""

    def __init__(self, s3, bucket, key, **options):
        upload_id = s3.create_multipart_upload(Bucket=bucket, Key=key, **options)["UploadId"]
        self.s3, self.parts = s3, {}
        self.target = {"Bucket": bucket, "Key": key, "UploadId": upload_id}

    def put(self, number, data, s3=None):
        self.parts[number] = (s3 or self.s3).upload_part(**self.target, PartNumber=number, Body=data)["ETag"]

    def copy(self, number, source, **options):
        reply = self.s3.upload_part_copy(**self.target, PartNumber=number, CopySource=source, **options)
        self.parts[number] = reply["CopyPartResult"]["ETag"]

    def complete(self, s3=None):
        parts = [{"PartNumber": number, "ETag": etag} for number, etag in sorted(self.parts.items())]
        return (s3 or self.s3).complete_multipart_upload(**self.target, MultipartUpload={"Parts": parts})


def multipart_etag(parts):
    digests = b"".join(hashlib.md5(part).digest() for part in parts)
    return f'"{hashlib.md5(digests).hexdigest()}-{len(parts)}"'


def begin(method, url, headers):
    """Sends the head of a request over plain HTTP. The URL's host goes into the Host header and is not resolved."""
    url = urlsplit(url)
    connection = http.client.HTTPConnection("127.0.0.1", url.port, timeout=PATIENCE_SECONDS)
    connection.putrequest(method, f"{url.path}?{url.query}" if url.query else url.path, skip_host=True)
    for name, value in {"Host": url.netloc, **headers}.items():
        connection.putheader(name, value)
    connection.endheaders()
    return connection


def send(method, url, body=b"", headers=None):
    """Sends a request without an SDK. The response has the additional attribute `body`."""
    connection = begin(method, url, {"Content-Length": len(body), **(headers or {})})
    try:
        connection.send(body)
    except ConnectionError:
        pass  # The gateway may answer before it has read the body.
    response = connection.getresponse()
    response.body = response.read()
    connection.close()
    return response


def post_form(form, data):
    """Posts the result of generate_presigned_post as a browser would."""
    field = '--boundary\r\nContent-Disposition: form-data; name="{}"{}\r\n\r\n'.format
    head = "".join(f"{field(name, '')}{value}\r\n" for name, value in form["fields"].items())
    head += field("file", '; filename="report.txt"')
    body = head.encode() + data + b"\r\n--boundary--\r\n"
    return send("POST", form["url"], body, {"Content-Type": "multipart/form-data; boundary=boundary"})
