"""S3 features through boto3."""

import base64
import datetime
import hashlib
import os
import signal
import zlib

import pytest
from botocore.exceptions import ClientError
from harness import (
    ENDPOINT,
    INSTALLATION,
    MIB,
    PART,
    Multipart,
    begin,
    connect,
    content,
    dbfs,
    digest,
    error_of,
    keys,
    multipart_etag,
    post_form,
    read,
    rows,
    send,
    until,
)

# By default, boto3 presigns with Signature Version 2.
SIGNATURES = [None, "s3v4"]
# The published check values of the CRCs are for this input.
CHECK = b"123456789"
CHECKSUMS = {
    "CRC32": bytes.fromhex("cbf43926"),
    "CRC32C": bytes.fromhex("e3069283"),
    "CRC64NVME": bytes.fromhex("ae8b14860a799888"),
    "SHA1": hashlib.sha1(CHECK).digest(),
    "SHA256": hashlib.sha256(CHECK).digest(),
}


def encode(value):
    return base64.b64encode(value).decode()


@pytest.mark.parametrize("version", SIGNATURES)
def test_presigned_url_permits_only_its_own_request(bucket, version):
    s3, target = connect(signature_version=version), {"Bucket": bucket, "Key": "a b/é+.txt"}
    put, get = (s3.generate_presigned_url(call, target) for call in ["put_object", "get_object"])
    assert ("X-Amz-Signature" in get) == (version == "s3v4")
    assert send("PUT", put, b"hello").status == 200
    assert send("DELETE", get).status == 403
    assert send("GET", get.replace(".txt", ".bin")).status == 403
    assert send("GET", get.split("?")[0]).status == 403
    assert send("GET", get).body == b"hello"
    brief = s3.generate_presigned_url("get_object", target, ExpiresIn=1)
    until("the URL to expire", lambda: send("GET", brief).status == 403)


@pytest.mark.parametrize("version", SIGNATURES)
def test_presigned_post_enforces_its_policy(bucket, version):
    s3, data = connect(signature_version=version), content(2 * MIB)
    form = s3.generate_presigned_post(bucket, "in/${filename}", Conditions=[["content-length-range", 1, len(data)]])
    assert b"EntityTooLarge" in post_form(form, data + b"!").body
    assert post_form({**form, "fields": {**form["fields"], "key": "elsewhere"}}, b"data").status == 403
    assert keys(s3, bucket) == []
    assert post_form(form, data).status == 204
    assert digest(read(s3, bucket, "in/report.txt")) == digest(data)


def test_virtual_host_names_the_bucket(s3, bucket):
    endpoint = ENDPOINT.replace("127.0.0.1", "localhost")
    signer = connect(endpoint=endpoint, signature_version="s3v4", s3={"addressing_style": "virtual"})
    url = signer.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "docs/file"})
    assert url.startswith(f"http://{bucket}.localhost:")
    assert send("PUT", url, b"hello").status == 200
    assert read(s3, bucket, "docs/file") == b"hello"
    listing = send("GET", signer.generate_presigned_url("list_objects_v2", {"Bucket": bucket}))
    assert b"<Key>docs/file</Key>" in listing.body


def test_multipart_upload_combines_uploaded_and_copied_parts(s3, bucket):
    source, first = content(PART + 1000), content(PART)
    s3.put_object(Bucket=bucket, Key="source", Body=source)
    upload = Multipart(s3, bucket, "joined", ContentType="text/plain", Metadata={"color": "red"})
    upload.put(7, b"replaced")
    upload.put(7, b"end")
    upload.copy(4, f"{bucket}/source", CopySourceRange=f"bytes=500-{PART + 499}")
    upload.copy(2, f"{bucket}/source")
    upload.put(1, first)
    parts = [first, source, source[500 : PART + 500], b"end"]
    listed = [(part["PartNumber"], part["Size"]) for part in s3.list_parts(**upload.target)["Parts"]]
    assert listed == list(zip([1, 2, 4, 7], map(len, parts), strict=True))
    assert [entry["Key"] for entry in s3.list_multipart_uploads(Bucket=bucket)["Uploads"]] == ["joined"]
    assert keys(s3, bucket) == ["source"]

    assert upload.complete()["ETag"] == multipart_etag(parts)
    s3.delete_object(Bucket=bucket, Key="source")
    dbfs("trash", "empty", "--yes", f"/{bucket}")
    assert digest(read(s3, bucket, "joined")) == digest(b"".join(parts))
    head = s3.head_object(Bucket=bucket, Key="joined")
    assert (head["ContentType"], head["Metadata"]) == ("text/plain", {"color": "red"})
    assert "Uploads" not in s3.list_multipart_uploads(Bucket=bucket)


def test_multipart_upload_with_small_or_wrong_parts_is_not_completed(s3, bucket):
    upload = Multipart(s3, bucket, "file")
    upload.put(1, b"one")
    upload.put(2, b"two")
    assert error_of(upload.complete) == "EntityTooSmall"
    upload.parts = {1: upload.parts[2]}
    assert error_of(upload.complete) == "InvalidPart"
    s3.abort_multipart_upload(**upload.target)
    assert error_of(upload.put, 1, b"late") == "NoSuchUpload"
    assert keys(s3, bucket) == []


@pytest.mark.parametrize("algorithm", CHECKSUMS)
def test_checksum_is_verified_and_returned(s3, bucket, algorithm):
    field, value, target = f"Checksum{algorithm}", encode(CHECKSUMS[algorithm]), {"Bucket": bucket, "Key": "file"}
    s3.put_object(**target, Body=CHECK, **{field: value})
    assert error_of(s3.put_object, **target, Body=b"other", **{field: value}) == "BadDigest"
    head = s3.head_object(**target, ChecksumMode="ENABLED")
    assert (head[field], head["ETag"]) == (value, f'"{hashlib.md5(CHECK).hexdigest()}"')
    assert s3.get_object_attributes(**target, ObjectAttributes=["Checksum"])["Checksum"][field] == value


@pytest.mark.parametrize("kind", ["COMPOSITE", "FULL_OBJECT"])
def test_multipart_checksum_covers_all_parts(s3, bucket, kind):
    def crc(data):
        return zlib.crc32(data).to_bytes(4, "big")

    parts, listed = [content(PART), b"end"], []
    upload = Multipart(s3, bucket, "file", ChecksumAlgorithm="CRC32", ChecksumType=kind)
    for number, part in enumerate(parts, 1):
        upload.put(number, part)
        listed.append({"PartNumber": number, "ETag": upload.parts[number], "ChecksumCRC32": encode(crc(part))})
    s3.complete_multipart_upload(**upload.target, MultipartUpload={"Parts": listed})
    expected = encode(crc(b"".join(map(crc, parts)))) + "-2" if kind == "COMPOSITE" else encode(crc(b"".join(parts)))
    assert s3.head_object(Bucket=bucket, Key="file", ChecksumMode="ENABLED")["ChecksumCRC32"] == expected


@pytest.mark.parametrize("algorithm", ["CRC32", "SHA256"])
def test_copy_of_a_multipart_object_has_the_checksum_of_its_content(s3, bucket, algorithm):
    field, parts, listed = f"Checksum{algorithm}", [content(PART), b"end"], []
    upload = Multipart(s3, bucket, "file", ChecksumAlgorithm=algorithm)
    for number, part in enumerate(parts, 1):
        reply = s3.upload_part(**upload.target, PartNumber=number, Body=part, ChecksumAlgorithm=algorithm)
        listed.append({"PartNumber": number, "ETag": reply["ETag"], field: reply[field]})
    s3.complete_multipart_upload(**upload.target, MultipartUpload={"Parts": listed})
    whole = b"".join(parts)
    expected = encode(zlib.crc32(whole).to_bytes(4, "big") if algorithm == "CRC32" else hashlib.sha256(whole).digest())
    for key in ["copy", "file"]:
        options = {"ChecksumAlgorithm": algorithm} if key == "file" else {}
        result = s3.copy_object(Bucket=bucket, Key=key, CopySource=f"{bucket}/file", **options)["CopyObjectResult"]
        reply = s3.get_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED")
        assert [(it[field], it["ChecksumType"]) for it in (result, reply)] == [(expected, "FULL_OBJECT")] * 2
        assert reply["Body"].read() == whole


def test_conditions_guard_reads_and_writes(s3, bucket):
    target = {"Bucket": bucket, "Key": "file"}
    etag = s3.put_object(**target, Body=b"one", IfNoneMatch="*")["ETag"]
    assert error_of(s3.put_object, **target, Body=b"lost", IfNoneMatch="*") == "PreconditionFailed"
    assert error_of(s3.get_object, **target, IfNoneMatch=etag) == "304"
    s3.put_object(**target, Body=b"two", IfMatch=etag)
    assert error_of(s3.put_object, **target, Body=b"lost", IfMatch=etag) == "PreconditionFailed"
    assert error_of(s3.get_object, **target, IfMatch=etag) == "PreconditionFailed"
    assert read(s3, bucket, "file") == b"two"


def test_versioning_keeps_replaced_and_deleted_objects(s3, bucket):
    target = {"Bucket": bucket, "Key": "file"}
    s3.put_object(**target, Body=b"null")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    first = s3.put_object(**target, Body=b"first")["VersionId"]
    dbfs("upload", "-", f"/{bucket}/file", input=b"native")
    marker = s3.delete_object(**target)["VersionId"]
    assert error_of(s3.get_object, **target) == "NoSuchKey"

    history = s3.list_object_versions(Bucket=bucket)
    assert [(entry["VersionId"], entry["IsLatest"]) for entry in history["DeleteMarkers"]] == [(marker, True)]
    versions = [entry["VersionId"] for entry in history["Versions"]]
    assert versions[1:] == [first, "null"]
    assert [read(s3, bucket, "file", VersionId=version) for version in versions] == [b"native", b"first", b"null"]
    assert error_of(s3.delete_bucket, Bucket=bucket) == "BucketNotEmpty"

    s3.delete_object(**target, VersionId=marker)
    assert dbfs("cat", f"/{bucket}/file").stdout == b"native"
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "file", "VersionId": one} for one in versions]})
    s3.delete_bucket(Bucket=bucket)
    assert error_of(s3.head_bucket, Bucket=bucket) == "404"


@pytest.mark.parametrize("mode", ["COMPLIANCE", "GOVERNANCE", "legal-hold"])
def test_object_lock_binds_s3_and_the_administrator(s3, mode):
    bucket, path = mode.lower(), f"/{mode.lower()}/docs/file"
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    tomorrow = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    lock = {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": tomorrow}
    if mode == "legal-hold":
        lock = {"ObjectLockLegalHoldStatus": "ON"}
    version = s3.put_object(Bucket=bucket, Key="docs/file", Body=b"kept", **lock)["VersionId"]
    target = {"Bucket": bucket, "Key": "docs/file", "VersionId": version}

    assert error_of(s3.delete_object, **target) == "AccessDenied"
    for command in [
        ["delete", path],
        ["delete", "--permanent", path],
        ["delete", "--permanent", "-r", f"/{bucket}/docs"],
        ["mv", path, f"/{bucket}/moved"],
    ]:
        assert b"E_LOCKED" in dbfs("--yes", *command, status=None).stderr
    dbfs("upload", "-", path, input=b"newer")
    dbfs("--yes", "delete", "--permanent", path)
    dbfs("--yes", "trash", "empty", f"/{bucket}")
    assert dbfs("--yes", "bucket", "delete", bucket, status=None).returncode != 0
    assert s3.get_object(**target)["Body"].read() == b"kept"

    if mode != "GOVERNANCE":
        assert error_of(s3.delete_object, **target, BypassGovernanceRetention=True) == "AccessDenied"
    if mode == "legal-hold":
        s3.put_object_legal_hold(**target, LegalHold={"Status": "OFF"})
    if mode != "COMPLIANCE":
        s3.delete_object(**target, BypassGovernanceRetention=True)
        assert error_of(s3.get_object, **target) == "NoSuchVersion"


def test_cors_rules_admit_only_their_origins_and_methods(s3, bucket):
    origin = "https://app.example"
    rule = {"AllowedOrigins": [origin], "AllowedMethods": ["GET"], "ExposeHeaders": ["ETag"]}

    def preflight(origin, method):
        headers = {"Origin": origin, "Access-Control-Request-Method": method}
        return send("OPTIONS", f"{ENDPOINT}/{bucket}/file", headers=headers)

    s3.put_object(Bucket=bucket, Key="file", Body=b"hello")
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == [rule]
    assert preflight(origin, "GET").getheader("Access-Control-Allow-Origin") == origin
    assert [preflight(origin, "PUT").status, preflight("https://other.example", "GET").status] == [403, 403]
    url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "file"})
    response = send("GET", url, headers={"Origin": origin})
    assert (response.body, response.getheader("Access-Control-Expose-Headers")) == (b"hello", "ETag")
    s3.delete_bucket_cors(Bucket=bucket)
    until("the rule to be gone", lambda: preflight(origin, "GET").status == 403)


def test_lifecycle_rule_with_a_past_date_expires_matching_objects(s3, bucket):
    for key in ["future/a", "logs/a", "logs/b/c", "logs2", "off/a"]:
        s3.put_object(Bucket=bucket, Key=key, Body=b"data")
    rules = [
        {"ID": name, "Status": status, "Filter": {"Prefix": f"{name}/"}, "Expiration": {"Date": f"{year}-01-01"}}
        for name, status, year in [("future", "Enabled", 2200), ("off", "Disabled", 2020), ("logs", "Enabled", 2020)]
    ]
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules})
    until("the expiry", lambda: keys(s3, bucket, Prefix="logs/") == [])
    assert keys(s3, bucket) == ["future/a", "logs2", "off/a"]


def test_new_bucket_gets_its_tags_but_an_existing_one_does_not(s3):
    def create(*tags):
        return s3.create_bucket(Bucket="tagged", CreateBucketConfiguration={"Tags": list(tags)})

    tag = {"Key": "team", "Value": "a"}
    assert error_of(create, tag, tag) == "InvalidTag"
    assert error_of(s3.head_bucket, Bucket="tagged") == "404"
    create(tag)
    assert error_of(create, {**tag, "Value": "b"}) == "BucketAlreadyOwnedByYou"
    assert s3.get_bucket_tagging(Bucket="tagged")["TagSet"] == [tag]


def test_lifecycle_rules_return_exactly_as_terraform_wrote_them(s3, bucket):
    tags, size = [{"Key": "b", "Value": "1"}, {"Key": "a", "Value": ""}], "TransitionDefaultMinimumObjectSize"
    filters = [{}, {"Prefix": ""}, {"And": {"Prefix": "a"}}, {"And": {"Prefix": "", "Tags": tags}}, {"Tag": tags[0]}]
    rules = [
        {"ID": str(number), "Status": "Enabled", "Filter": one, "Expiration": {"Days": 1}}
        for number, one in enumerate(filters)
    ]
    for asked in [{size: "varies_by_storage_class"}, {}]:
        put = s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules}, **asked)
        got = s3.get_bucket_lifecycle_configuration(Bucket=bucket)
        assert got["Rules"] == rules
        assert put[size] == got[size] == asked.get(size, "all_storage_classes_128K")


def test_slow_copy_sends_white_space_first_and_a_late_error_in_its_body(s3, bucket):
    data, target = content(2 * MIB), {"Bucket": "copies", "Key": "file"}
    s3.put_object(Bucket=bucket, Key="source", Body=data)
    s3.create_bucket(Bucket="copies")
    signer, source = connect(signature_version="s3v4"), {"CopySource": f"{bucket}/source"}
    header, node = {"x-amz-copy-source": source["CopySource"], "Content-Length": 0}, INSTALLATION["pids"]["alpha-1"]
    kept, aborted = Multipart(s3, "copies", "kept"), Multipart(s3, "copies", "aborted")
    urls = [
        signer.generate_presigned_url("copy_object", {**target, **source}),
        signer.generate_presigned_url("copy_object", {**target, **source, "Key": "abandoned"}),
        signer.generate_presigned_url("upload_part_copy", {**kept.target, **source, "PartNumber": 1}),
        signer.generate_presigned_url("upload_part_copy", {**aborted.target, **source, "PartNumber": 1}),
    ]
    os.kill(node, signal.SIGSTOP)
    try:
        connections = [begin("PUT", url, header) for url in urls]
        copied, abandoned, part, failed = responses = [connection.getresponse() for connection in connections]
        declaration = b'<?xml version="1.0" encoding="UTF-8"?> '
        assert [(one.status, one.read(len(declaration))) for one in responses] == [(200, declaration)] * 4
        abandoned.close()
        connections[1].close()
        s3.abort_multipart_upload(**aborted.target)
    finally:
        os.kill(node, signal.SIGCONT)
    assert copied.read().lstrip().startswith(b"<CopyObjectResult>")
    assert part.read().lstrip().startswith(b"<CopyPartResult>")
    assert failed.read().lstrip().startswith(b"<Error><Code>NoSuchUpload</Code>")
    assert digest(read(s3, "copies", "file")) == digest(data)
    s3.abort_multipart_upload(**kept.target)
    until("all uploads to be closed", lambda: rows("status")[0]["uploads_open"] == 0)
    assert keys(s3, "copies") == ["file"]


def test_signature_version_2_covers_later_pages_and_subresources(bucket):
    s3, names = connect(signature_version="s3"), ["é b+/1", "é b+/2"]
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for name in names:
        s3.put_object(Bucket=bucket, Key=name)
        Multipart(s3, bucket, name)
    for call, field in [("list_objects", "Contents"), ("list_object_versions", "Versions")]:
        pages = list(s3.get_paginator(call).paginate(Bucket=bucket, Prefix="é b+", PaginationConfig={"PageSize": 1}))
        assert [(page["Prefix"], page[field][0]["Key"]) for page in pages] == [("é b+", name) for name in names]
    uploads = s3.get_paginator("list_multipart_uploads").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1})
    assert list(uploads.search("Uploads[].Key")) == names
    assert len(s3.list_buckets(MaxBuckets=1)["Buckets"]) == 1
    target = {"Bucket": bucket, "Key": names[0]}
    assert s3.get_object_attributes(**target, ObjectAttributes=["ObjectSize"])["ObjectSize"] == 0
    assert send("GET", s3.generate_presigned_url("get_object", target) + "&attributes").status == 403


def test_failed_precondition_is_named(s3, bucket):
    target = {"Bucket": bucket, "Key": "file"}
    etag = s3.put_object(**target)["ETag"]
    copy = {"Key": "copy", "CopySource": f"{bucket}/file"}
    for call, options, condition in [
        (s3.put_object, {"IfNoneMatch": "*"}, "If-None-Match"),
        (s3.put_object, {"IfMatch": "other"}, "If-Match"),
        (s3.get_object, {"IfUnmodifiedSince": "2020-01-01"}, "If-Unmodified-Since"),
        (s3.copy_object, {**copy, "CopySourceIfNoneMatch": etag}, "x-amz-copy-source-If-None-Match"),
        (s3.delete_object, {"IfMatchSize": 1}, "x-amz-if-match-size"),
    ]:
        with pytest.raises(ClientError) as raised:
            call(**{**target, **options})
        assert raised.value.response["Error"]["Condition"] == condition


def test_non_ascii_metadata_is_the_same_text_in_every_interface(s3, bucket):
    target, word = {"Bucket": bucket, "Key": "file"}, "=?UTF-8?B?TcOkcno=?="
    signer = connect(signature_version="s3v4")
    signer.meta.events.register("before-call.s3.PutObject", lambda params, **_: params["headers"].update(raw))
    raw = {"x-amz-meta-month": "März"}
    for write, for_boto3, on_the_wire in [
        (lambda: s3.put_object(**target, Metadata={"month": word}), word, word.encode()),
        (lambda: signer.put_object(**target), "März", "März".encode()),
        (lambda: dbfs("upload", "--meta", "month=März", "-", f"/{bucket}/file", input=b""), word, word.encode()),
    ]:
        write()
        assert rows("stat", f"/{bucket}/file")[0]["metadata"]["month"] == "März"
        assert s3.head_object(**target)["Metadata"] == {"month": for_boto3}
        response = send("GET", signer.generate_presigned_url("get_object", target))
        assert response.getheader("x-amz-meta-month").encode("latin-1") == on_the_wire


def test_storage_class_must_allow_immediate_reads_and_sse_needs_encryption_at_rest(s3, bucket):
    target = {"Bucket": bucket, "Key": "file"}
    s3.put_object(**target, StorageClass="STANDARD_IA")
    assert s3.list_objects_v2(Bucket=bucket)["Contents"][0]["StorageClass"] == "STANDARD"
    assert error_of(s3.put_object, **target, StorageClass="GLACIER") == "NotImplemented"
    for algorithm in ["AES256", "aws:kms"]:
        with pytest.raises(ClientError, match="encryption at rest"):
            s3.put_object(**target, ServerSideEncryption=algorithm)
