"""Multipart uploads continue through other gateways while a gateway and both leaders are killed."""

import os
import signal

from harness import (
    INSTALLATION,
    MIB,
    Multipart,
    begin,
    connect,
    content,
    dbfs,
    digest,
    error_of,
    multipart_etag,
    read,
    rows,
    until,
)

# The gateway opens the upload of a smaller part only when it has the whole body.
STREAMED = 9 * MIB


def status():
    return rows("status")[0]


def leader_of(group):
    return until("a leader", lambda: (status()["names"] if group == "names" else status()["clusters"][0])["leader"])


def kill(name):
    os.kill(INSTALLATION["pids"][name], signal.SIGKILL)


def begin_part(s3, upload, number, data):
    """Sends all but the last MiB of a part, and waits until its upload is open."""
    url = s3.generate_presigned_url("upload_part", {**upload.target, "PartNumber": number})
    already_open = status()["uploads_open"]
    connection = begin("PUT", url, {"Content-Length": len(data)})
    connection.send(data[:-MIB])
    until("the part's upload to be open", lambda: status()["uploads_open"] > already_open)
    return connection


def test_uploads_complete_and_abort_after_failures(bucket):
    # These clients retry like any application, because a gateway may answer 503 during an election.
    config = {"signature_version": "s3v4", "retries": {"mode": "standard", "total_max_attempts": 10}}
    first, second, third = (connect(endpoint=endpoint, **config) for endpoint in INSTALLATION["endpoints"])
    parts = {number: content(STREAMED, number) for number in range(1, 5)}
    kept, aborted = Multipart(third, bucket, "kept"), Multipart(third, bucket, "aborted")
    kept.put(4, parts[4], third)
    aborted.put(1, parts[1], second)

    for number, s3, group in [(2, first, "names"), (3, second, "cluster")]:
        connection = begin_part(s3, kept, number, parts[number])
        kill(leader_of(group))
        connection.send(parts[number][-MIB:])
        response = connection.getresponse()
        assert response.status == 200, response.read()
        kept.parts[number] = response.getheader("ETag")

    connection = begin_part(third, kept, 1, content(STREAMED, seed=9))
    kill("gateway-3")
    connection.close()
    assert [part["PartNumber"] for part in first.list_parts(**kept.target)["Parts"]] == [2, 3, 4]
    kept.put(1, parts[1], first)
    aborted.put(2, parts[2], first)

    # A client repeats Complete if it has lost the response.
    assert [kept.complete(s3)["ETag"] for s3 in [second, first]] == [multipart_etag(parts.values())] * 2
    second.abort_multipart_upload(**aborted.target)
    assert error_of(aborted.complete, first) == "NoSuchUpload"

    data = b"".join(parts.values())
    until("the bucket to count only the object", lambda: bucket_used_bytes(bucket) == len(data))
    chunks = len(rows("placement", f"/{bucket}/kept")[0]["chunks"])
    until("all other chunks to be dropped", lambda: status()["clusters"][0]["chunks"] == chunks)
    assert digest(read(first, bucket, "kept")) == digest(dbfs("cat", f"/{bucket}/kept").stdout) == digest(data)


def bucket_used_bytes(name):
    return next(row["bucket_used_bytes"] for row in rows("bucket", "list") if row["name"] == name)
