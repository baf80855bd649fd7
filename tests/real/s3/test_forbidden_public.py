"""A bucket ACL that outlasts public access. mod.rs turns `supernode.public_read` off between the two tests."""

from harness import error_of

FILE = {"Bucket": "leftover", "Key": "file", "ACL": "private"}


def test_while_allowed(s3):
    s3.create_bucket(Bucket=FILE["Bucket"], ACL="public-read")
    assert error_of(s3.put_object, **FILE) == "InvalidRequest"


def test_while_forbidden(s3):
    s3.put_object(**FILE)
