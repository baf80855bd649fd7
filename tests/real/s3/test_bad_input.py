"""Bad requests get an S3 error and store nothing. The requests are built here, because no SDK sends them."""

import base64
import hashlib
import socket
import zlib
from xml.etree import ElementTree

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from harness import (
    ENDPOINT,
    MIB,
    REGION,
    Multipart,
    admin_key,
    begin,
    connect,
    content,
    digest,
    error_of,
    keys,
    post_form,
    read,
    send,
)

# An inline file, and a file of several chunks.
sizes = pytest.mark.parametrize("size", [1000, 5 * MIB])
SIGNED_CHUNKS = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
UNSIGNED_CHUNKS = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
forms = pytest.mark.parametrize("form", [SIGNED_CHUNKS, UNSIGNED_CHUNKS])


@pytest.fixture
def url(s3, bucket):
    """The URL of an object. After the test, the bucket must still hold only this object, unchanged."""
    s3.put_object(Bucket=bucket, Key="file", Body=b"original")
    yield f"{ENDPOINT}/{bucket}/file"
    assert keys(s3, bucket) == ["file"]
    assert digest(read(s3, bucket, "file")) == digest(b"original")


class Signed:
    """A request with a valid Signature Version 4."""

    def __init__(self, url, headers=None, payload="UNSIGNED-PAYLOAD", method="PUT"):
        self.request = AWSRequest(method, url, {"X-Amz-Content-SHA256": payload, **(headers or {})})
        self.signer = SigV4Auth(Credentials(*admin_key()), "s3", REGION)
        self.signer.add_auth(self.request)
        self.headers = dict(self.request.headers)

    def send(self, body, unsigned_headers=None):
        return send(self.request.method, self.request.url, body, self.headers | (unsigned_headers or {}))


class Chunked(Signed):
    """A PUT with an aws-chunked body. `frames` holds the encoded chunks; the last one is empty."""

    def __init__(self, url, form, data, checksum=None):
        headers = {"Content-Encoding": "aws-chunked", "X-Amz-Decoded-Content-Length": str(len(data))}
        if form == UNSIGNED_CHUNKS:
            headers["X-Amz-Trailer"] = "x-amz-checksum-crc32"
        super().__init__(url, headers, form)
        step = min(len(data) // 2, 64 << 10)
        chunks = [data[start : start + step] for start in range(0, len(data), step)]
        if form == UNSIGNED_CHUNKS:
            self.frames = [b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks]
            self.frames.append(f"0\r\nx-amz-checksum-crc32:{checksum or crc32(data)}\r\n\r\n".encode())
            return
        self.frames, signature = [], self.headers["Authorization"].split("Signature=")[1]
        start = ["AWS4-HMAC-SHA256-PAYLOAD", self.headers["X-Amz-Date"], self.signer.credential_scope(self.request)]
        for chunk in [*chunks, b""]:
            text = "\n".join([*start, signature, digest(b"")[1], digest(chunk)[1]])
            signature = self.signer.signature(text, self.request)
            self.frames.append(b"%x;chunk-signature=%s\r\n%s\r\n" % (len(chunk), signature.encode(), chunk))


def crc32(data):
    return base64.b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()


def md5(data):
    return base64.b64encode(hashlib.md5(data).digest()).decode()


def error(response):
    """The status and the code of an error response."""
    assert response.status >= 400
    return response.status, ElementTree.fromstring(response.body).findtext("Code")


def send_truncated(request, data):
    """Omits the last byte, and waits until the gateway has closed the connection."""
    connection = begin("PUT", request.request.url, {**request.headers, "Content-Length": len(data)})
    connection.send(data[:-1])
    connection.sock.shutdown(socket.SHUT_WR)
    with connection.sock.makefile("rb") as stream:
        answer = stream.read()
    connection.close()
    assert answer == b"" or answer.startswith(b"HTTP/1.1 400")


@sizes
def test_intact_requests_of_this_file_are_accepted(s3, bucket, size):
    data, base = content(size), f"{ENDPOINT}/{bucket}"
    headers = {"Content-MD5": md5(data), "X-Amz-Checksum-CRC32": crc32(data)}
    assert Signed(f"{base}/plain", headers, digest(data)[1]).send(data).status == 200
    for form in [SIGNED_CHUNKS, UNSIGNED_CHUNKS]:
        request = Chunked(f"{base}/{form}", form, data)
        assert request.send(b"".join(request.frames)).status == 200
    assert [digest(read(s3, bucket, key)) for key in keys(s3, bucket)] == [digest(data)] * 3


@sizes
def test_truncated_body(url, size):
    send_truncated(Signed(url), content(size))


@sizes
@forms
@pytest.mark.parametrize("missing", [1, 2])
def test_chunked_body_cut_at_a_chunk_boundary(url, size, form, missing):
    request = Chunked(url, form, content(size))
    assert error(request.send(b"".join(request.frames[:-missing])))[0] == 400


@sizes
def test_wrong_chunk_signature(url, size):
    request = Chunked(url, SIGNED_CHUNKS, content(size))
    *first, last, end = request.frames
    changed = last[:-3] + bytes([last[-3] ^ 1]) + b"\r\n"
    assert error(request.send(b"".join([*first, changed, end]))) == (403, "SignatureDoesNotMatch")
    wrong_end = b"0;chunk-signature=%s\r\n\r\n" % (b"0" * 64)
    assert error(request.send(b"".join([*first, last, wrong_end]))) == (403, "SignatureDoesNotMatch")


@sizes
def test_wrong_digest(url, size):
    data, other = content(size), content(size, seed=1)
    assert error(Signed(url, {"Content-MD5": md5(other)}).send(data)) == (400, "BadDigest")
    assert error(Signed(url, {"X-Amz-Checksum-CRC32": crc32(other)}).send(data)) == (400, "BadDigest")
    assert error(Signed(url, payload=digest(other)[1]).send(data)) == (400, "XAmzContentSHA256Mismatch")
    request = Chunked(url, UNSIGNED_CHUNKS, data, crc32(other))
    assert error(request.send(b"".join(request.frames))) == (400, "BadDigest")


def test_bad_part_does_not_replace_the_stored_part(s3, bucket, url):
    upload, data = Multipart(s3, bucket, "file"), content(5 * MIB)
    upload.put(1, b"original")
    part = f"{url}?partNumber=1&uploadId={upload.target['UploadId']}"
    assert error(Signed(part, {"Content-MD5": md5(b"other")}).send(data)) == (400, "BadDigest")
    send_truncated(Signed(part), data)
    upload.complete()


def test_wrong_digest_of_an_xml_body(bucket, url):
    body = b"<Delete><Object><Key>file</Key></Object></Delete>"
    request = Signed(f"{ENDPOINT}/{bucket}?delete", {"Content-MD5": md5(b"other")}, digest(body)[1], "POST")
    assert error(request.send(body)) == (400, "BadDigest")


@pytest.mark.parametrize("name", ["x-amz-copy-source", "x-amz-meta-color", "x-amz-tagging"])
def test_unsigned_header(bucket, url, name):
    header = {name: f"{bucket}/file"}
    assert error(Signed(f"{url}2").send(b"", header)) == (403, "AccessDenied")
    for version, code in [("s3v4", "AccessDenied"), (None, "SignatureDoesNotMatch")]:
        presigned = connect(signature_version=version).generate_presigned_url(
            "put_object", {"Bucket": bucket, "Key": "file2"}
        )
        assert error(send("PUT", presigned, b"", header)) == (403, code)


@pytest.mark.parametrize("version", [None, "s3v4"])
def test_presigned_url_over_seven_days(bucket, url, version):
    s3, target, week = connect(signature_version=version), {"Bucket": bucket, "Key": "file"}, 7 * 24 * 3600
    assert send("GET", s3.generate_presigned_url("get_object", target, ExpiresIn=week)).body == b"original"
    too_long = s3.generate_presigned_url("put_object", target, ExpiresIn=week + 3600)
    assert error(send("PUT", too_long, b"new"))[0] in [400, 403]


@pytest.mark.parametrize("start", [b"1" * (64 << 10), b"7fffffff\r\n", b"f" * 20 + b"\r\n"], ids=len)
def test_oversized_chunk_header(url, start):
    data = content(1000)
    assert error(Chunked(url, UNSIGNED_CHUNKS, data).send(start + data))[0] == 400


def test_oversized_xml_body(bucket, url):
    body = b"<Delete><Object><Key>file</Key></Object>" + b" " * (32 * MIB) + b"</Delete>"
    request = Signed(f"{ENDPOINT}/{bucket}?delete", {"Content-MD5": md5(body)}, method="POST")
    assert error(request.send(body))[0] == 400


def test_oversized_form_field(s3, bucket, url):
    form = s3.generate_presigned_post(bucket, "file", Fields={"x-ignore-padding": "x" * (4 * MIB)})
    assert error(post_form(form, b"new"))[0] == 400


@pytest.mark.parametrize(
    "setting",
    [
        {"ServerSideEncryption": "AES256"},
        {"ServerSideEncryption": "aws:kms"},
        {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32},
        {"ACL": "public-read"},
        {"GrantRead": "id=someone"},
    ],
    ids=str,
)
def test_security_setting_that_is_not_enforced(s3, bucket, url, setting):
    target = {"Bucket": bucket, "Key": "file2", **setting}
    assert error_of(s3.put_object, **target, Body=b"new") == "NotImplemented"
    assert error_of(s3.copy_object, **target, CopySource=f"{bucket}/file") == "NotImplemented"
    assert error_of(s3.create_multipart_upload, **target) == "NotImplemented"


def test_public_access_that_is_not_enforced(s3, bucket, url):
    assert error_of(s3.create_bucket, Bucket="public", ACL="public-read-write") == "NotImplemented"
    assert error_of(s3.head_bucket, Bucket="public") == "404"
    assert error_of(s3.put_bucket_acl, Bucket=bucket, ACL="authenticated-read") == "NotImplemented"
    assert error_of(s3.put_object_acl, Bucket=bucket, Key="file", ACL="public-read") == "NotImplemented"
    assert error_of(s3.put_bucket_policy, Bucket=bucket, Policy="{}") == "MalformedPolicy"
    form = s3.generate_presigned_post(bucket, "file", {"acl": "public-read"}, [{"acl": "public-read"}])
    assert error(post_form(form, b"new")) == (501, "NotImplemented")
    assert error(send("GET", url)) == error(send("PUT", url, b"new")) == (403, "AccessDenied")
