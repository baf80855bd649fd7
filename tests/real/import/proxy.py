"""A proxy in front of MinIO that records, holds and falsifies requests."""

import contextlib
import http.client
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

from harness import PATIENCE_SECONDS
from moving import MINIO_ADDRESS


class Request(NamedTuple):
    method: str
    key: str
    query: str
    range: str

    def reads(self, key: str) -> bool:
        """Whether it downloads content of the key."""
        names = {parameter.partition("=")[0] for parameter in self.query.split("&")}
        return self.method == "GET" and self.key == key and names <= {"", "versionId"}


class Proxy(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[Request] = []
        self.holds: Callable[[Request], bool] = lambda _: False
        self.denies: Callable[[Request], bool] = lambda _: False
        self.corrupts: Callable[[Request], bool] = lambda _: False
        self.rewrites: Callable[[bytes], bytes] | None = None
        self.holding = threading.Event()
        self.resume = threading.Event()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Proxy

    def parse_request(self) -> bool:
        """Handles requests with any method."""
        if super().parse_request():
            with contextlib.suppress(ConnectionError):
                self.forward()
        return False

    def forward(self) -> None:
        path, _, query = self.path.partition("?")
        request = Request(self.command, path[1:].partition("/")[2], query, self.headers.get("range", ""))
        self.server.requests.append(request)
        if self.server.holds(request):
            self.server.holding.set()
            self.server.resume.wait(PATIENCE_SECONDS)
        if self.server.denies(request):
            del self.headers["authorization"]
        with contextlib.closing(http.client.HTTPConnection(MINIO_ADDRESS)) as connection:
            connection.request(self.command, self.path, headers=dict(self.headers))
            reply = connection.getresponse()
            body = reply.read()
        if self.server.rewrites and not request.key:
            body = self.server.rewrites(body)
            del reply.headers["content-length"]
        self.send_response_only(reply.status)
        for name, value in reply.getheaders():
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body[::-1] if self.server.corrupts(request) else body)
