"""Starts MinIO, SeaweedFS, etcd, Redis and Valkey on loopback. `tests/bench/README.md` has the guarantees of each."""

import contextlib
import http.client
import json
import shutil
import socket
from pathlib import Path
from typing import NamedTuple

from launcher.commands import WAIT_SECONDS_MAX, wait_for
from launcher.host import Host
from launcher.installation import AccessKey

PEERS = Path(__file__).resolve().parent.parent / "peers"
LOOPBACK = "127.0.0.1"
S3_KEY = AccessKey("example-key", "example-secret")
# The names under which MinIO and `peers/security.toml` expect a certificate and its key.
CERTIFICATE = "public.crt"
PRIVATE_KEY = "private.key"
ETCD_MEMBERS = 3


class Peer(NamedTuple):
    # For clients. The leader of etcd comes first.
    addresses: list[str]
    # Self-signed. Without it, clients use no TLS.
    certificate: Path | None = None
    # The URL of a SeaweedFS filer, as `weed filer.copy` takes it.
    filer: str | None = None


def find_free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server((LOOPBACK, 0))).getsockname()[1] for _ in range(count)]


def find_free_addresses(count: int) -> list[str]:
    return [f"{LOOPBACK}:{port}" for port in find_free_ports(count)]


def wait_until_listening(peer: Peer) -> Peer:
    for address in peer.addresses:
        endpoint = (LOOPBACK, int(address.rpartition(":")[2]))
        wait_for(f"a server at {address}", lambda endpoint=endpoint: socket.create_connection(endpoint)).close()
    return peer


def create_certificate(host: Host) -> Path:
    algorithm = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    names = ["-subj", "/CN=peer", "-addext", f"subjectAltName=IP:{LOOPBACK}"]
    host.run("openssl", "req", "-x509", "-nodes", *algorithm, *names, "-out", CERTIFICATE, "-keyout", PRIVATE_KEY)
    return host.directory / CERTIFICATE


def spawn_minio(host: Host, address: str, drives: list[str]) -> None:
    host.env |= {"MINIO_ROOT_USER": S3_KEY.id, "MINIO_ROOT_PASSWORD": S3_KEY.secret}
    host.env |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off"}
    # Lets the directories share the disk of the root file system.
    host.env["MINIO_CI_CD"] = "on"
    host.spawn("minio", "server", "--quiet", "--address", address, "--certs-dir", ".", *drives)


def start_minio(host: Host, directories: int = 4) -> Peer:
    """One process, which uses erasure coding with two parity shards."""
    [address] = find_free_addresses(1)
    host.env["MINIO_STORAGE_CLASS_STANDARD"] = "EC:2"
    spawn_minio(host, address, [f"data-{number}" for number in range(directories)])
    return wait_until_listening(Peer([address]))


def start_durable_minio(host: Host) -> Peer:
    """Four processes with one directory each. They use TLS with clients and with each other."""
    peer = Peer(find_free_addresses(4), create_certificate(host))
    drives = [f"https://{address}{host.directory}/data-{number}" for number, address in enumerate(peer.addresses)]
    for address in peer.addresses:
        # In a container, MinIO would otherwise wait for an address other than loopback.
        host.env["_MINIO_SERVER_LOCAL"] = address
        spawn_minio(host, address, drives)
    return wait_until_listening(peer)


def start_seaweedfs(host: Host, is_durable: bool) -> Peer:
    """One process with all services, and a second volume server. `peers/seaweedfs` explains the durable setup."""
    identity = {"name": "bench", "credentials": [{"accessKey": S3_KEY.id, "secretKey": S3_KEY.secret}]}
    (host.directory / "s3.json").write_text(json.dumps({"identities": [identity | {"actions": ["Admin"]}]}))
    (host.directory / "data").mkdir()
    common = [f"-ip={LOOPBACK}", f"-ip.bind={LOOPBACK}"]
    flags = ["-dir=data", "-volume.max=32", "-master.telemetry=false", "-master.defaultReplication=001"]
    flags += ["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]
    flags += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
    certificate = create_certificate(host) if is_durable else None
    if is_durable:
        shutil.copy(PEERS / "security.toml", host.directory)
        host.run("chattr", "+S", "data")
        flags += [f"-s3.cert.file={CERTIFICATE}", f"-s3.key.file={PRIVATE_KEY}"]
    free = iter(find_free_ports(10))
    http_ports = {service: next(free) for service in ("s3", "master", "volume", "filer", "second")}
    grpc_ports = {service: next(free) for service in http_ports}
    for service in ("s3", "master", "volume", "filer"):
        flags += [f"-{service}.port={http_ports[service]}", f"-{service}.port.grpc={grpc_ports[service]}"]
    host.spawn("weed", "-logdir=.", "server", *common, *flags)
    # SeaweedFS writes an address as HOST:PORT.GRPC_PORT.
    master, filer = (f"{LOOPBACK}:{http_ports[service]}.{grpc_ports[service]}" for service in ("master", "filer"))
    (host.directory / "data/second").mkdir()
    flags = ["-dir=data/second", "-max=32", f"-port={http_ports['second']}", f"-port.grpc={grpc_ports['second']}"]
    host.spawn("weed", "-logdir=.", "volume", *common, *flags, "-master", master)
    return wait_until_listening(Peer([f"{LOOPBACK}:{http_ports['s3']}"], certificate, f"http://{filer}"))


def start_etcd(host: Host, is_like_dbfs: bool) -> Peer:
    """Three members. With `is_like_dbfs`, they use TLS and longer timeouts instead of the defaults."""
    certificate = create_certificate(host) if is_like_dbfs else None
    scheme = "https" if certificate else "http"
    addresses = find_free_addresses(3 * ETCD_MEMBERS)
    clients = addresses[0::3]
    peers = addresses[1::3]
    metrics = addresses[2::3]
    flags = ["--initial-cluster=" + ",".join(f"{member}={scheme}://{peer}" for member, peer in enumerate(peers))]
    if is_like_dbfs:
        flags += ["--heartbeat-interval=200", "--election-timeout=3000", f"--peer-trusted-ca-file={CERTIFICATE}"]
        flags += [f"--cert-file={CERTIFICATE}", f"--key-file={PRIVATE_KEY}"]
        flags += [f"--peer-cert-file={CERTIFICATE}", f"--peer-key-file={PRIVATE_KEY}"]
    for member in range(ETCD_MEMBERS):
        host.spawn(
            "etcd",
            f"--name={member}",
            f"--data-dir={host.directory}/{member}",
            f"--listen-client-urls={scheme}://{clients[member]}",
            f"--advertise-client-urls={scheme}://{clients[member]}",
            f"--listen-peer-urls={scheme}://{peers[member]}",
            f"--initial-advertise-peer-urls={scheme}://{peers[member]}",
            f"--listen-metrics-urls=http://{metrics[member]}",
            *flags,
        )
    leader = metrics.index(wait_for("a leader of etcd", lambda: next(filter(is_etcd_leader, metrics), None)))
    return Peer(clients[leader:] + clients[:leader], certificate)


def is_etcd_leader(metrics: str) -> bool:
    with contextlib.closing(http.client.HTTPConnection(metrics, timeout=WAIT_SECONDS_MAX)) as connection:
        connection.request("GET", "/metrics")
        return b"\netcd_server_is_leader 1\n" in connection.getresponse().read()


def start_redis(host: Host, program: str, *flags: str) -> Peer:
    [port] = find_free_ports(1)
    host.spawn(program, "--bind", LOOPBACK, "--port", str(port), "--save", "", *flags)
    return wait_until_listening(Peer([f"{LOOPBACK}:{port}"]))
