"""The settings of a bucket."""

import json

from harness import ENDPOINT, admin_key, dbfs, send
from moving import Json, environment, minio, move, put, run_import, s3, tagging

RULE = {"ID": "logs", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 30}}


def publish(bucket: str, keys: str, *actions: str) -> None:
    statement = {"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": f"arn:aws:s3:::{bucket}/{keys}"}
    minio.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def set_rule(bucket: str, rule: Json) -> None:
    minio.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})


def is_public(path: str) -> bool:
    return send("GET", f"{ENDPOINT}/{path}").status == 200


def test_settings_are_carried_once_and_later_differences_are_named(locked: str) -> None:
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 2}}}
    minio.put_object_lock_configuration(Bucket=locked, ObjectLockConfiguration=lock)
    minio.put_bucket_tagging(Bucket=locked, Tagging=tagging(team="a"))
    set_rule(locked, RULE)
    publish(locked, "site/*", "s3:GetObject")
    put(locked, "site/a")
    put(locked, "private")

    move(locked)
    for call, field in [
        ("get_bucket_versioning", "Status"),
        ("get_object_lock_configuration", "ObjectLockConfiguration"),
        ("get_bucket_tagging", "TagSet"),
        ("get_bucket_lifecycle_configuration", "Rules"),
        ("get_bucket_policy", "Policy"),
    ]:
        assert getattr(s3, call)(Bucket=locked)[field] == getattr(minio, call)(Bucket=locked)[field], call
    assert is_public(f"{locked}/site/a")
    assert not is_public(f"{locked}/private")
    assert b"setting:" not in run_import(f"s3://{locked}", f"/{locked}").stdout

    minio.delete_bucket_policy(Bucket=locked)
    minio.delete_bucket_lifecycle(Bucket=locked)
    assert set(move(locked, status=9)["reasons"]) == {"policy", "lifecycle"}


def test_rules_and_public_access_apply_only_to_imported_files(bucket: str) -> None:
    set_rule(bucket, {"Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NewerNoncurrentVersions": 3}})
    publish(bucket, "*", "s3:GetObject", "s3:PutObject")
    put(bucket, "a")
    dbfs("bucket", "create", bucket)
    s3.put_object(Bucket=bucket, Key="mixed/own", Body=b"private")

    assert "mixed/own" in move(bucket, to=f"/{bucket}/mixed", status=9)["reasons"]["policy"]
    assert "s3:PutObject" in move(bucket, to=f"/{bucket}/alone", status=9)["reasons"]["policy"]
    assert is_public(f"{bucket}/alone/a")
    assert not is_public(f"{bucket}/mixed/own")
    [rule] = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    assert rule["Filter"] == {"Prefix": "alone/"}
    assert rule["NoncurrentVersionExpiration"] == {"NewerNoncurrentVersions": 3, "NoncurrentDays": 1}


def test_cors_rules_are_carried() -> None:
    """MinIO has no CORS rules for a bucket, so the source is DBFS."""
    rules = [{"AllowedMethods": ["GET"], "AllowedOrigins": ["https://app.example"]}]
    s3.create_bucket(Bucket="cors")
    s3.put_bucket_cors(Bucket="cors", CORSConfiguration={"CORSRules": rules})
    move("cors", to="/cors-copy", url=ENDPOINT, env=environment(admin_key()))
    assert s3.get_bucket_cors(Bucket="cors-copy")["CORSRules"] == rules
