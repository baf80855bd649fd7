"""Public read: anonymous requests on both ports, policies, ACLs and the public access block."""

import json
import re
from pathlib import Path

import django
import pytest
from botocore import UNSIGNED
from botocore.exceptions import ClientError
from django.conf import settings
from django.contrib.staticfiles.storage import staticfiles_storage
from django.core.management import call_command
from harness import (
    ENDPOINT,
    INSTALLATION,
    MIB,
    PART,
    Multipart,
    admin_key,
    begin,
    connect,
    content,
    dbfs,
    error_of,
    keys,
    post_form,
    read,
    run,
    send,
    until,
)

WEB = f"{INSTALLATION['web']}/public"
ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"
# Set in mod.rs.
REQUESTS_PER_ADDRESS = 4


@pytest.fixture(scope="module")
def anyone():
    return connect(signature_version=UNSIGNED)


def policy(resource, **elements):
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{resource}"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | elements]})


def publish(bucket, path="", rights="read"):
    dbfs("grant", "add", f"/{bucket}{path}", "--everyone", "--rights", rights)


def is_public(acl):
    return any(grant["Grantee"].get("URI") == ALL_USERS for grant in acl["Grants"])


@pytest.mark.parametrize(
    ("rights", "permitted"),
    [
        (None, ""),
        ("read", "GetObject HeadObject GetBucketLocation"),
        ("list", "ListObjects ListObjectsV2 HeadBucket GetBucketLocation"),
        ("list,read", "GetObject HeadObject ListObjects ListObjectsV2 HeadBucket GetBucketLocation"),
    ],
)
def test_every_operation_as_an_anonymous_caller(s3, bucket, rights, permitted):
    table = (Path(__file__).parents[3] / "gateway/src/s3/operations.rs").read_text()
    operations = re.findall(r'^ +(\w+) = ([A-Z]+) (\w+) "(.*?)",', table, re.MULTILINE)
    assert len(operations) > 50
    s3.put_object(Bucket=bucket, Key="file", Body=b"data")
    if rights:
        publish(bucket, rights=rights)
    for name, method, level, selector in operations:
        path = {"Service": "", "Bucket": bucket, "Object": f"{bucket}/file"}[level]
        url = f"{ENDPOINT}/{path}?{selector}{'=2' if selector in ['list-type', 'uploadId'] else ''}"
        headers = {"x-amz-copy-source": f"{bucket}/file"} if "Copy" in name else {}
        body = b""
        if name == "PostObject":
            field = '--b\r\nContent-Disposition: form-data; name="{}"\r\n\r\nfile\r\n'.format
            body = f"{field('key')}{field('file')}--b--\r\n".encode()
            headers["Content-Type"] = "multipart/form-data; boundary=b"
        response = send(method, url, body, headers)
        assert response.status == (200 if name in permitted.split() else 403), (name, response.body)
        assert b"<Owner>" not in response.body
    assert read(s3, bucket, "file") == b"data"


def test_read_reveals_only_current_objects_below_the_path(s3, anyone, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    old = s3.put_object(Bucket=bucket, Key="site/file", Body=b"old")["VersionId"]
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(f"{bucket}/site/*"))
    for key in ["site/file", "site/gone", "sitemap", "private/file", "site"]:
        s3.put_object(Bucket=bucket, Key=key, Body=b"data", Tagging="a=b")
    s3.delete_object(Bucket=bucket, Key="site/gone")
    upload = Multipart(s3, bucket, "site/parts", ACL="public-read")
    upload.put(1, content(PART))
    upload.put(2, b"end")
    upload.complete()

    assert read(anyone, bucket, "site/file", Range="bytes=1-2") == b"at"
    assert read(anyone, bucket, "site/parts", PartNumber=2) == b"end"
    assert "TagCount" not in anyone.get_object(Bucket=bucket, Key="site/file")
    assert send("GET", ENDPOINT.replace("127.0.0.1", f"{bucket}.localhost") + "/site/file?5f3a").body == b"data"
    gone = send("GET", f"{ENDPOINT}/{bucket}/site/gone")
    assert gone.status in [403, 404] and "x-amz-delete-marker" not in gone.headers
    assert error_of(read, anyone, bucket, "site/file", VersionId=old) == "AccessDenied"
    assert not is_public(s3.get_object_acl(Bucket=bucket, Key="site/file", VersionId=old))
    assert error_of(read, anyone, bucket, "site/file", ResponseContentType="text/html") == "InvalidRequest"
    for name, key in [(bucket, "sitemap"), (bucket, "private/file"), ("missing", "file")]:
        assert error_of(read, anyone, name, key) == "AccessDenied", key
    assert error_of(read, anyone, bucket, "site") in ["AccessDenied", "NoSuchKey"]
    hidden = [send("GET", f"{WEB}/{bucket}/{path}") for path in ["private/file", "site/gone", "site", "site/"]]
    assert len({(it.status, json.loads(it.body)["detail"]) for it in hidden}) == 1 and hidden[0].status == 404

    # Bad credentials do not fall back to the rights of everyone.
    assert error_of(read, connect((admin_key()[0], "wrong")), bucket, "site/file") == "SignatureDoesNotMatch"
    assert send("GET", f"{ENDPOINT}/{bucket}/site/file?X-Amz-Credential=x").status == 403
    s3.delete_bucket_policy(Bucket=bucket)
    assert error_of(read, anyone, bucket, "site/file") == "AccessDenied"


def test_policy_and_grants_describe_each_other(s3, anyone, bucket):
    assert error_of(s3.get_bucket_policy, Bucket=bucket) == "NoSuchBucketPolicy"
    text = policy(f"{bucket}/a/*")
    s3.put_bucket_policy(Bucket=bucket, Policy=text)
    assert error_of(s3.put_bucket_policy, Bucket=bucket, Policy=policy(f"{bucket}/*", Effect="Deny")) == "NotImplemented"
    assert s3.get_bucket_policy(Bucket=bucket)["Policy"] == text
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    publish(bucket, "/b", "list")
    s3.put_bucket_policy(Bucket=bucket, Policy=s3.get_bucket_policy(Bucket=bucket)["Policy"])
    for key in ["a/file", "b/file"]:
        s3.put_object(Bucket=bucket, Key=key, Body=b"data")
    assert keys(anyone, bucket, FetchOwner=True) == ["b/file"] and read(anyone, bucket, "a/file") == b"data"
    (entry,) = json.loads(send("GET", f"{WEB}/{bucket}/b/").body)["items"]
    assert (entry["path"], entry["size"]) == (f"/{bucket}/b/file", 4) and "owner" not in entry


def test_acl_and_public_access_block(s3, anyone):
    bucket = {"Bucket": "with-acl"}
    file = {**bucket, "Key": "file"}
    s3.create_bucket(**bucket, ACL="public-read")
    s3.put_object(**file, Body=b"data")
    s3.copy_object(**bucket, Key="copy", CopySource=file, ACL="public-read")
    assert is_public(s3.get_bucket_acl(**bucket)) and is_public(s3.get_object_acl(**file))
    assert error_of(s3.put_object_acl, **file, ACL="private") == "NotImplemented"
    aws = ["aws", "--no-sign-request", "--endpoint-url", ENDPOINT, "s3"]
    assert b" copy" in run(*aws, "ls", "s3://with-acl").stdout
    assert run(*aws, "cp", "s3://with-acl/file", "-").stdout == b"data"

    flags = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"]
    block = {"PublicAccessBlockConfiguration": dict.fromkeys(flags, True)}
    s3.put_public_access_block(**bucket, **block)
    assert block.items() <= s3.get_public_access_block(**bucket).items()
    assert error_of(anyone.get_object, **file) == "AccessDenied"
    assert error_of(s3.put_object, **file, ACL="public-read") == "AccessDenied"
    assert error_of(s3.put_bucket_acl, **bucket, ACL="public-read") == "AccessDenied"
    assert error_of(s3.put_bucket_policy, **bucket, Policy=policy("with-acl/*")) == "AccessDenied"
    s3.delete_public_access_block(**bucket)
    assert keys(anyone, "with-acl") == ["copy", "file"]

    s3.put_bucket_acl(**bucket, ACL="private")
    assert error_of(anyone.get_object, **file) == "AccessDenied"
    s3.put_bucket_acl(**bucket, GrantRead=f'uri="{ALL_USERS}"')
    assert read(anyone, "with-acl", "file") == b"data"


def test_private_upload_is_refused_where_only_the_bucket_acl_would_publish_it(s3, anyone, bucket):
    def post(key):
        form = s3.generate_presigned_post(bucket, key, Fields={"acl": "private"}, Conditions=[{"acl": "private"}])
        return post_form(form, b"secret")

    def uploads(key, acl="private"):
        target = {"Bucket": bucket, "Key": key, "ACL": acl}
        return [
            lambda: s3.put_object(**target, Body=b"secret"),
            lambda: s3.copy_object(**target, CopySource=f"{bucket}/source"),
            lambda: s3.create_multipart_upload(**target),
        ]

    s3.put_object(Bucket=bucket, Key="source", ACL="private")
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(f"{bucket}/site/*"))
    set_acl = [lambda: s3.put_object_acl(Bucket=bucket, Key="source", ACL="private")]
    for upload in uploads("file") + uploads("file", "bucket-owner-full-control") + set_acl:
        with pytest.raises(ClientError, match="bucket policy"):
            upload()
    refused = post("file")
    assert refused.status == 400 and b"bucket policy" in refused.body
    assert keys(anyone, bucket) == ["source"]

    def assert_accepted(key):
        for upload in uploads(key):
            upload()
        assert post(key).status == 204

    assert_accepted("site/file")
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"IgnorePublicAcls": True})
    assert_accepted("ignored")
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_acl(Bucket=bucket, ACL="private")
    publish(bucket)
    assert_accepted("granted")


def test_public_pages_never_run_in_the_origin_of_the_console(s3, bucket):
    publish(bucket)
    for declared in ["TEXT/HTML", "image/svg+xml", "text/xsl", "multipart/x-mixed-replace", "image/png,text/html"]:
        s3.put_object(Bucket=bucket, Key="page.html", Body=b"<script></script>", ContentType=declared)
        for base in [ENDPOINT, WEB]:
            headers = send("GET", f"{base}/{bucket}/page.html").headers
            assert (headers["content-security-policy"], headers["x-content-type-options"]) == ("sandbox", "nosniff")
    for name, media_type in [("a.js", "javascript"), ("a.mjs", "javascript"), ("a.css", "css"), ("a.woff2", "woff2")]:
        dbfs("upload", "-", f"/{bucket}/{name}", input=b"data")
        url, load = f"{WEB}/{bucket}/{name}", {"Sec-Fetch-Dest": "script"}
        headers = send("GET", url, headers=load | {"Sec-Fetch-Site": "cross-site"}).headers
        assert headers["content-type"].endswith(media_type)
        assert (headers["cross-origin-resource-policy"], headers["access-control-allow-origin"]) == ("cross-origin", "*")
        assert send("GET", url, headers=load | {"Sec-Fetch-Site": "same-origin"}).status == 404


def test_django_publishes_static_files(bucket, tmp_path):
    publish(bucket, "/static")
    (tmp_path / "site.css").write_text("p {}")
    options = {
        "endpoint_url": ENDPOINT,
        "access_key": admin_key()[0],
        "secret_key": admin_key()[1],
        "bucket_name": bucket,
        "location": "static",
        "default_acl": "public-read",
        "object_parameters": {"CacheControl": "max-age=60"},
    }
    settings.configure(
        INSTALLED_APPS=["django.contrib.staticfiles"],
        STATIC_URL="/static/",
        STATICFILES_DIRS=[tmp_path],
        STORAGES={"staticfiles": {"BACKEND": "storages.backends.s3.S3StaticStorage", "OPTIONS": options}},
    )
    django.setup()
    call_command("collectstatic", interactive=False)
    for url in [staticfiles_storage.url("site.css"), f"{WEB}/{bucket}/static/site.css?v=1"]:
        response = send("GET", url)
        headers = response.headers
        assert (response.body, headers["content-type"], headers["cache-control"]) == (b"p {}", "text/css", "max-age=60")
        assert send("GET", url, headers={"If-None-Match": headers["etag"]}).status == 304
        assert send("GET", url, headers={"Range": "bytes=-2"}).body == b"{}"


def test_stalled_anonymous_readers_do_not_delay_users(s3, anyone, bucket):
    publish(bucket)
    s3.put_object(Bucket=bucket, Key="large", Body=content(32 * MIB))
    readers = [begin("GET", f"{ENDPOINT}/{bucket}/large", {}) for _ in range(REQUESTS_PER_ADDRESS)]
    responses = [reader.getresponse() for reader in readers]
    assert [response.status for response in responses] == [200] * REQUESTS_PER_ADDRESS
    assert error_of(read, anyone, bucket, "large") == "SlowDown"
    assert send("GET", f"{WEB}/{bucket}/large").status == 503
    assert len(read(s3, bucket, "large")) == 32 * MIB
    for reader in readers:
        reader.close()
    until("the requests to end", lambda: send("HEAD", f"{WEB}/{bucket}/large").status == 200)
