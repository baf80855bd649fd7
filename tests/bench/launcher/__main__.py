"""Starts a peer in TMPDIR, describes it in one line of JSON, and stops it at the end of stdin."""

import argparse
import json
import sys
from pathlib import Path

# For `launcher`.
sys.path.append(str(Path(__file__).resolve().parent.parent))

from launcher import peers
from launcher.commands import exit_on_failure
from launcher.host import LocalHost

SETUPS = {
    "minio": peers.start_minio,
    "minio-4+2": lambda host: peers.start_minio(host, directories=6),
    "minio-durable": peers.start_durable_minio,
    "seaweedfs": lambda host: peers.start_seaweedfs(host, is_durable=False),
    "seaweedfs-durable": lambda host: peers.start_seaweedfs(host, is_durable=True),
    "etcd": lambda host: peers.start_etcd(host, is_like_dbfs=False),
    "redis": lambda host: peers.start_redis(host, "redis-server"),
    "valkey": lambda host: peers.start_redis(host, "valkey-server", "--appendonly", "yes", "--appendfsync", "always"),
}

parser = argparse.ArgumentParser(prog="python3 tests/bench/launcher", description=__doc__)
parser.add_argument("setup", choices=SETUPS)
start = SETUPS[parser.parse_args().setup]
with exit_on_failure(), LocalHost() as host:
    shared = {"directory": host.directory, "key_id": peers.S3_KEY.id, "secret": peers.S3_KEY.secret}
    print(json.dumps(start(host)._asdict() | shared, default=str), flush=True)
    sys.stdin.read()
