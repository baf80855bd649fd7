"""S3 through nginx, configured with packaging/nginx.conf."""

import contextlib
import io
import socket
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from botocore.exceptions import ClientError
from harness import CA, ENDPOINT, MIB, connect, content, digest, keys, read, until

EXAMPLE = (Path(__file__).parents[3] / "packaging/nginx.conf").read_text()
IDENTITY = Path(CA).parents[1] / "gateway-1/identity"


@contextlib.contextmanager
def through_nginx(directory, without=None):
    """Starts nginx with the example, except for the line `without`. Yields a client for it."""
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    site = EXAMPLE
    for old, new in {
        "listen 443": f"listen 127.0.0.1:{port}",
        "127.0.0.1:7090": urlsplit(ENDPOINT).netloc,
        "/etc/nginx/dbfs.": f"{IDENTITY}/node.",
        **({without: ""} if without else {}),
    }.items():
        assert old in site
        site = site.replace(old, new)
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    main = "daemon off; master_process off; pid pid; error_log stderr; events {}"
    (directory / "nginx.conf").write_text(f"{main} http {{ access_log off; {paths}\n{site} }}")
    with subprocess.Popen(["nginx", "-e", "stderr", "-p", directory, "-c", "nginx.conf"]) as nginx:
        try:
            until("nginx to listen", lambda: nginx.poll() is not None or (directory / "pid").exists())
            yield connect(endpoint=f"https://127.0.0.1:{port}")
        finally:
            nginx.kill()


def test_example_passes_keys_metadata_and_large_bodies(bucket, tmp_path):
    names, metadata = sorted(["a//b", "a/../c", "./d", "e %2F+é?"]), {"a_b": "1", "c.d": "x" * 8000}
    data = content(3 * MIB)
    with through_nginx(tmp_path) as s3:
        for name in names:
            s3.put_object(Bucket=bucket, Key=name, Body=name.encode(), Metadata=metadata)
            assert s3.head_object(Bucket=bucket, Key=name)["Metadata"] == metadata
        assert keys(s3, bucket) == names
        s3.put_object(Bucket=bucket, Key="large", Body=io.BytesIO(data))
        assert digest(read(s3, bucket, "large")) == digest(data)


@pytest.mark.parametrize(
    ("without", "explanation"),
    [
        ("proxy_set_header Host $http_host;", "rewritten the Host header, which arrived as `dbfs_s3`"),
        ("underscores_in_headers on;\nignore_invalid_headers off;", "the signed header x-amz-meta-a_b is missing"),
    ],
)
def test_signature_error_explains_the_defaults_of_nginx(bucket, tmp_path, without, explanation):
    with through_nginx(tmp_path, without) as s3, pytest.raises(ClientError, match=explanation):
        s3.put_object(Bucket=bucket, Key="file", Metadata={"a_b": "1"})
