"""Compares `dbfs import` with `rclone copy`, from one MinIO to DBFS.

Every copy gets a new installation, and is repeated at once to measure a run without changes. TMPDIR names the disk.
"""

import argparse
import os
import statistics
import sys
import time
from pathlib import Path
from typing import NamedTuple

# For `launcher`.
sys.path.append(str(Path(__file__).resolve().parent.parent))

from launcher.commands import exit_on_failure
from launcher.host import LocalHost
from launcher.installation import AccessKey, Installation
from launcher.peers import S3_KEY
from workloads import start_minio_with_bucket

IMPORT = "dbfs import"
TOOLS = [IMPORT, "rclone copy", "rclone copy --transfers 64 --checkers 64 --checksum"]


class Workload(NamedTuple):
    title: str
    objects: int
    size: int


WORKLOADS = [
    Workload("4 KiB", 5000, 4 << 10),
    Workload("1 MiB", 500, 1 << 20),
    Workload("64 MiB", 8, 64 << 20),
    Workload("256 MiB in parts", 2, 256 << 20),
]


def define_remote(name: str, address: str, key: AccessKey) -> dict[str, str]:
    settings = {
        "TYPE": "s3",
        "PROVIDER": "Minio",
        "ENDPOINT": f"http://{address}",
        "ACCESS_KEY_ID": key.id,
        "SECRET_ACCESS_KEY": key.secret,
    }
    return {f"RCLONE_CONFIG_{name}_{setting}": value for setting, value in settings.items()}


def fill(minio: LocalHost, address: str, workload: Workload) -> None:
    files = minio.directory / "files"
    files.mkdir()
    for number in range(workload.objects):
        (files / str(number)).write_bytes(os.urandom(workload.size))
    minio.env |= define_remote("OLD", address, S3_KEY)
    minio.run("rclone", "move", "--transfers=16", "--s3-chunk-size=16M", files, "old:bench")


def measure_copy(program: Path, source: str, tool: str) -> list[float]:
    """Returns the seconds of the first and the second run."""
    with LocalHost() as host:
        dbfs = Installation(host, program)
        host.env |= define_remote("OLD", source, S3_KEY) | define_remote("NEW", dbfs.s3_address, dbfs.create_key())
        host.env |= {"AWS_ACCESS_KEY_ID": S3_KEY.id, "AWS_SECRET_ACCESS_KEY": S3_KEY.secret}
        dbfs.run("bucket", "create", "bench")
        command = [*tool.split(), "old:bench", "new:bench"]
        if tool == IMPORT:
            command = [program, "import", "s3://bench", "/bench", "--endpoint-url", f"http://{source}"]
        seconds = []
        for _ in range(2):
            os.sync()
            begun = time.perf_counter()
            host.run(*command)
            seconds.append(time.perf_counter() - begun)
        host.run("rclone", "check", "old:bench", "new:bench")
        return seconds


def measure(program: Path, workload: Workload, rounds: int) -> None:
    results: dict[str, list[list[float]]] = {tool: [] for tool in TOOLS}
    with LocalHost() as minio:
        source = start_minio_with_bucket(minio).address
        fill(minio, source, workload)
        for number in range(rounds):
            # Each round begins with a different tool.
            first = number % len(TOOLS)
            for tool in TOOLS[first:] + TOOLS[:first]:
                results[tool].append(measure_copy(program, source, tool))
    for tool, runs in results.items():
        cells = [f"{statistics.median(it):.2f} ({min(it):.2f}-{max(it):.2f})" for it in zip(*runs, strict=True)]
        print(f"| {workload.objects} of {workload.title} | `{tool}` | {' | '.join(cells)} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, required=True, metavar="FILE", help="the dbfs binary")
    parser.add_argument("--rounds", type=int, default=3, metavar="N", help="default: 3")
    parser.add_argument("--scale", type=float, default=1, metavar="X", help="multiplies the numbers of objects")
    options = parser.parse_args()
    if min(options.rounds, options.scale) <= 0:
        parser.error("--rounds and --scale must be above 0")
    print("| Objects | Command | First run, s (range of the rounds) | Second run, s |")
    print("|---|---|---|---|")
    with exit_on_failure():
        for workload in WORKLOADS:
            if objects := round(workload.objects * options.scale):
                measure(options.build.absolute(), workload._replace(objects=objects), options.rounds)


if __name__ == "__main__":
    main()
