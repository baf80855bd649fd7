"""Minimal blocking clients, so that no system pays for a heavier client library than another."""

import hashlib
import hmac
import http.client
import itertools
import socket
import ssl
import struct
import time
from enum import IntEnum
from pathlib import Path

from launcher.commands import Failure
from launcher.installation import AccessKey

TIMEOUT_SECONDS = 60


def connect_tls(address: str, ca: Path, protocol: str | None = None) -> ssl.SSLSocket:
    context = ssl.create_default_context(cafile=ca)
    # The CA belongs to this run alone.
    context.check_hostname = False
    if protocol:
        context.set_alpn_protocols([protocol])
    host, port = address.split(":")
    plain = socket.create_connection((host, int(port)), TIMEOUT_SECONDS)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return context.wrap_socket(plain)


class RedisClient:
    def __init__(self, address: str, ca: Path, key: AccessKey) -> None:
        self.socket = connect_tls(address, ca)
        self.input = self.socket.makefile("rb")
        self.call("AUTH", *key)

    def call(self, *words: str) -> None:
        arguments = "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
        self.socket.sendall(f"*{len(words)}\r\n{arguments}".encode())
        reply = self.input.readline()
        if reply != b"+OK\r\n":
            raise Failure(f"{words[0]} failed: {reply!r}")

    def put(self, key: str, value: str) -> None:
        self.call("SET", key, value)


class Frame(IntEnum):
    """The frame types of HTTP/2."""

    DATA = 0
    HEADERS = 1
    RESET = 3
    SETTINGS = 4
    PING = 6
    WINDOW_UPDATE = 8

    def encode(self, flags: int, stream: int, body: bytes) -> bytes:
        return len(body).to_bytes(3, "big") + struct.pack(">BBI", self, flags, stream) + body


# The flags of frames.
ACK = 1
END_STREAM = 1
END_HEADERS = 4


def encode_short(text: str) -> bytes:
    """An ASCII string below 127 bytes, which HPACK and protobuf encode alike."""
    return bytes([len(text)]) + text.encode()


class EtcdClient:
    """Speaks gRPC, because the JSON gateway would add to the CPU time of etcd."""

    def __init__(self, address: str, ca: Path) -> None:
        self.socket = connect_tls(address, ca, "h2")
        self.input = self.socket.makefile("rb")
        self.streams = itertools.count(1, 2)
        headers = {
            ":method": "POST",
            ":scheme": "https",
            ":path": "/etcdserverpb.KV/Put",
            ":authority": "localhost",
            "content-type": "application/grpc",
            "te": "trailers",
        }
        self.headers = b"".join(b"\0" + encode_short(name) + encode_short(value) for name, value in headers.items())
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.socket.sendall(Frame.SETTINGS.encode(0, 0, b""))
        self.socket.sendall(Frame.WINDOW_UPDATE.encode(0, 0, struct.pack(">I", 1 << 30)))

    def put(self, key: str, value: str) -> None:
        stream = next(self.streams)
        # The fields 1 and 2 of PutRequest.
        message = b"\x0a" + encode_short(key) + b"\x12" + encode_short(value)
        data = Frame.DATA.encode(END_STREAM, stream, struct.pack(">BI", 0, len(message)) + message)
        self.socket.sendall(Frame.HEADERS.encode(END_HEADERS, stream, self.headers) + data)
        if not self.receive(stream):
            raise Failure("etcd refused a put")

    def receive(self, stream: int) -> bytes:
        """Returns the reply, which is empty after an error."""
        reply = b""
        while header := self.input.read(9):
            length, kind, flags, owner = struct.unpack(">3sBBI", header)
            body = self.input.read(int.from_bytes(length, "big"))
            if kind in (Frame.SETTINGS, Frame.PING) and not flags & ACK:
                self.socket.sendall(Frame(kind).encode(ACK, 0, body if kind == Frame.PING else b""))
            elif owner == stream and kind == Frame.DATA:
                reply += body
            elif owner == stream and (kind == Frame.RESET or flags & END_STREAM):
                break
        return reply


class S3Client:
    """Uses plain HTTP, and Signature Version 4 without a hash of the body."""

    def __init__(self, address: str, key: AccessKey) -> None:
        self.address = address
        self.key = key
        self.connection = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)

    def sign(self, method: str, path: str) -> dict[str, str]:
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        headers = {"host": self.address, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
        names = ";".join(headers)
        lines = [f"{name}:{value}" for name, value in headers.items()]
        request = "\n".join([method, path, "", *lines, "", names, "UNSIGNED-PAYLOAD"])
        scope = f"{now[:8]}/us-east-1/s3/aws4_request"
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        signature = f"AWS4{self.key.secret}".encode()
        for part in [*scope.split("/"), text]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        fields = f"Credential={self.key.id}/{scope},SignedHeaders={names},Signature={signature.hex()}"
        return headers | {"authorization": f"AWS4-HMAC-SHA256 {fields}"}

    def send(self, method: str, path: str, body: bytes | None = None) -> bytes:
        self.connection.request(method, path, body, self.sign(method, path))
        reply = self.connection.getresponse()
        content = reply.read()
        if reply.status != http.HTTPStatus.OK:
            raise Failure(f"{method} {path} failed with status {reply.status}: {content[:300]!r}")
        return content
