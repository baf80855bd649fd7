"""The parts of a multipart upload are stored in one cluster."""

from concurrent.futures import ThreadPoolExecutor

from harness import INSTALLATION, PART, connect, content, rows, until


def chunks():
    return [cluster["chunks"] for cluster in rows("status")[0]["clusters"]]


def test_parallel_copied_and_small_parts_share_a_cluster(bucket):
    gateways = [connect(endpoint=endpoint) for endpoint in INSTALLATION["endpoints"]]
    gateways[0].put_object(Bucket=bucket, Key="source", Body=b"copied")
    target = {"Bucket": bucket, "Key": "big"}
    target["UploadId"] = gateways[0].create_multipart_upload(**target)["UploadId"]

    def upload(number):
        # Small parts have one chunk each. Only the completion requires a minimum size.
        body = content(PART // 50, number) if number <= 8 else b"small"
        gateways[number % 2].upload_part(**target, PartNumber=number, Body=body)

    with ThreadPoolExecutor(9) as pool:
        list(pool.map(upload, range(1, 10)))
    gateways[1].upload_part_copy(**target, PartNumber=10, CopySource=f"{bucket}/source")
    until("the clusters to report all parts", lambda: sum(chunks()) == 10)
    assert sorted(chunks()) == [0, 10]
