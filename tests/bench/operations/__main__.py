"""Measures operations that one client makes one at a time, in DBFS, etcd and MinIO.

Each round starts every system anew, and only one system runs at a time. TMPDIR names the disk.
"""

import argparse
import contextlib
import itertools
import shutil
import statistics
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

# For `launcher`.
sys.path.append(str(Path(__file__).resolve().parent.parent))

from launcher.commands import exit_on_failure
from launcher.host import LocalHost
from workloads import Operation, dbfs_operations, etcd_operations, minio_operations

REPOSITORY = Path(__file__).resolve().parents[3]
# These untimed operations open connections, and get the mount its delegation.
WARM_UP_COUNT = 10
# The deferred work of earlier operations ends within this time.
SETTLE_SECONDS = 1.2
# DBFS and etcd commit their tables after they have replied. That work counts too.
DEFERRAL_SECONDS = 0.12
NUMBERS = itertools.count()


class Candidate(NamedTuple):
    title: str
    start: Callable[[LocalHost], dict[str, Operation]]


class Usage(NamedTuple):
    cpu_nanos: int = 0
    # Dirtied pages and direct writes.
    disk_bytes: int = 0


class Cost(NamedTuple):
    millis: float
    cpu_millis: float
    disk_kib: float


# By operation, system and round.
Results = dict[str, dict[str, list[Cost]]]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/operations", description=__doc__)
    parser.add_argument(
        "--build",
        type=Path,
        default=REPOSITORY / "target/release/dbfs",
        metavar="FILE",
        help="the dbfs binary; default: target/release/dbfs",
    )
    parser.add_argument("--other-build", type=Path, metavar="FILE", help="a second dbfs binary to compare")
    parser.add_argument("--count", type=int, default=300, metavar="N", help="operations per series; default: 300")
    parser.add_argument("--rounds", type=int, default=3, metavar="N", help="default: 3")
    options = parser.parse_args()
    if min(options.count, options.rounds) < 1:
        parser.error("--count and --rounds must be above 0")
    for build in (options.build, options.other_build):
        if build and not build.is_file():
            parser.error(f"{build} is not a file")
    return options


def find_candidates(options: argparse.Namespace) -> list[Candidate]:
    candidates = [Candidate("DBFS", partial(dbfs_operations, program=options.build.absolute()))]
    if options.other_build:
        start = partial(dbfs_operations, program=options.other_build.absolute())
        candidates.append(Candidate("DBFS, other build", start))
    peers = {"etcd": Candidate("etcd", etcd_operations), "minio": Candidate("MinIO", minio_operations)}
    for program, peer in peers.items():
        if shutil.which(program):
            candidates.append(peer)
        else:
            print(f"SKIPPED: {program} is not in PATH", file=sys.stderr)
    return candidates


def read_usage(host: LocalHost) -> dict[Path, Usage]:
    """By thread, because the CPU time of a process has a resolution of only 10 ms."""
    usage = {}
    for process in host.list_processes():
        for thread in Path(f"/proc/{process}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                nanos = (thread / "schedstat").read_text().split()[0]
                counters = dict(line.split(": ") for line in (thread / "io").read_text().splitlines())
                usage[thread] = Usage(int(nanos), int(counters["write_bytes"]))
    return usage


def measure_series(host: LocalHost, operation: Operation, count: int) -> Cost:
    names = [f"n{next(NUMBERS)}" for _ in range(WARM_UP_COUNT + count)]
    if operation.prepare:
        for name in names:
            operation.prepare(name)
    for name in names[:WARM_UP_COUNT]:
        operation.run(name)
    time.sleep(SETTLE_SECONDS)
    before = read_usage(host)
    seconds = []
    for name in names[WARM_UP_COUNT:]:
        begun = time.perf_counter()
        operation.run(name)
        seconds.append(time.perf_counter() - begun)
    time.sleep(DEFERRAL_SECONDS)
    threads = [(before.get(thread, Usage()), after) for thread, after in read_usage(host).items()]
    return Cost(
        millis=statistics.median(seconds) * 1e3,
        cpu_millis=sum(new.cpu_nanos - old.cpu_nanos for old, new in threads) / 1e6 / count,
        disk_kib=sum(new.disk_bytes - old.disk_bytes for old, new in threads) / 1024 / count,
    )


def measure(options: argparse.Namespace) -> Results:
    candidates = find_candidates(options)
    results: Results = {}
    for number in range(options.rounds):
        # Each round begins with a different system.
        first = number % len(candidates)
        for candidate in candidates[first:] + candidates[:first]:
            print(f"round {number + 1}: {candidate.title}", file=sys.stderr)
            with LocalHost() as host:
                for title, operation in candidate.start(host).items():
                    rounds = results.setdefault(title, {}).setdefault(candidate.title, [])
                    rounds.append(measure_series(host, operation, options.count))
    return results


def print_results(results: Results) -> None:
    print("| Operation | System | ms (range of the rounds) | CPU ms | KiB to disk |")
    print("|---|---|---|---|---|")
    for operation, systems in results.items():
        for system, rounds in systems.items():
            median = Cost(*map(statistics.median, zip(*rounds, strict=True)))
            latency = f"{median.millis:.2f} ({min(rounds).millis:.2f}-{max(rounds).millis:.2f})"
            print(f"| {operation} | {system} | {latency} | {median.cpu_millis:.2f} | {median.disk_kib:.0f} |")


def main() -> None:
    options = parse_options()
    with exit_on_failure():
        print_results(measure(options))


if __name__ == "__main__":
    main()
