"""Times ordinary programs on the local disk and on mounts of MooseFS, SeaweedFS and DBFS.

Each round starts every system anew, and only one system runs at a time. TMPDIR names the disk.
"""

import argparse
import os
import statistics
import sys
import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import NamedTuple

# For `launcher`.
sys.path.append(str(Path(__file__).resolve().parent.parent))

from launcher.commands import exit_on_failure, read_cpu_seconds, run
from launcher.host import LocalHost
from launcher.mounts import Dbfs, LocalDisk, Peer, System, Unavailable
from workloads import REPOSITORY, TREE_COMMIT, WORKLOADS, Input

TITLES = {
    "local": "local disk",
    "moosefs": "MooseFS",
    "seaweedfs": "SeaweedFS",
    "moosefs-durable": "MooseFS durable",
    "seaweedfs-durable": "SeaweedFS durable",
    "exclusive": "DBFS exclusive",
    "write-back": "DBFS write-back",
    "shared": "DBFS shared",
    "no-delegations": "DBFS no delegations",
}
PEERS = {"default": ("moosefs", "seaweedfs"), "durable": ("moosefs-durable", "seaweedfs-durable")}
MODES = ("exclusive", "write-back", "shared", "no-delegations")


class Timing(NamedTuple):
    seconds: float
    cpu_seconds: float


class Contender(NamedTuple):
    """A column of the results."""

    name: str
    is_other_build: bool = False

    @property
    def title(self) -> str:
        return TITLES[self.name] + (", other build" if self.is_other_build else "")


# By contender, round and workload.
Results = dict[Contender, list[dict[str, Timing]]]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/mount", description=__doc__)

    def add_list(flag: str, choices: Collection[str]) -> None:
        def parse(text: str) -> list[str]:
            names = text.lower().split(",")
            if not set(names) <= set(choices):
                raise argparse.ArgumentTypeError(f"expected some of {','.join(choices)}")
            return [name for name in choices if name in names]

        parser.add_argument(
            flag, type=parse, default=list(choices), metavar="LIST", help=f"default: {','.join(choices)}"
        )

    def positive(text: str) -> int:
        if not text.isdecimal() or int(text) == 0:
            raise argparse.ArgumentTypeError("expected a number above 0")
        return int(text)

    add_list("--only", TITLES)
    add_list("--workloads", WORKLOADS)
    parser.add_argument("--rounds", type=positive, default=3, metavar="N", help="default: 3")
    parser.add_argument(
        "--build",
        type=Path,
        default=REPOSITORY / "target/release/dbfs",
        metavar="FILE",
        help="the dbfs binary; default: target/release/dbfs",
    )
    parser.add_argument("--other-build", type=Path, metavar="FILE", help="a second dbfs binary, to run beside the first")
    parser.add_argument("--mib", type=positive, default=512, metavar="N", help="size of the large file; default: 512")
    parser.add_argument("--files", type=positive, default=50_000, metavar="N", help="files for `du`; default: 50000")
    parser.add_argument("--commit", default=TREE_COMMIT, help=f"the source tree; default: {TREE_COMMIT:.8}")
    parser.add_argument("--paths", nargs="+", default=[], metavar="PATH", help="use only these parts of the repository")
    options = parser.parse_args()
    options.build = options.build.absolute()
    if set(MODES) & set(options.only) and not options.build.is_file():
        parser.error(f"{options.build} is not a file; pass --build FILE")
    if options.other_build:
        options.other_build = options.other_build.absolute()
        if not options.other_build.is_file():
            parser.error(f"{options.other_build} is not a file")
    return options


def list_contenders(options: argparse.Namespace) -> list[Contender]:
    contenders = []
    for name in options.only:
        contenders.append(Contender(name))
        if name in MODES and options.other_build:
            contenders.append(Contender(name, is_other_build=True))
    return contenders


def create_system(contender: Contender, host: LocalHost, options: argparse.Namespace) -> System:
    name = contender.name
    if name in PEERS["default"]:
        return Peer(host, name)
    if name in PEERS["durable"]:
        return Peer(host, name.removesuffix("-durable"), "--durable")
    if name in MODES:
        build = options.other_build if contender.is_other_build else options.build
        return Dbfs(host, build, *([] if name == "shared" else [f"--{name}"]))
    return LocalDisk(host)


def run_workloads(system: System, selected: list[str], given: Input) -> dict[str, Timing]:
    needed = {need for name in selected for need in (name, *WORKLOADS[name].needs)}
    timings = {}
    for name, workload in WORKLOADS.items():
        if name not in needed:
            continue
        if workload.prepare:
            system.fill(workload.prepare(given))
        if workload.is_read_only:
            system.remount()
        # Earlier writes must not count.
        os.sync()
        processes = system.host.list_processes()
        cpu_before, begun = read_cpu_seconds(processes), time.monotonic()
        output = run("sh", "-c", workload.script, cwd=system.root, env=given.env)
        timing = Timing(time.monotonic() - begun, read_cpu_seconds(processes) - cpu_before)
        if not workload.is_read_only:
            system.remount()
        workload.verify(system.root, given, output)
        if name in selected:
            timings[name] = timing
            print(f"  {name}: {timing.seconds:.2f} s, {timing.cpu_seconds:.2f} CPU s", file=sys.stderr)
    return timings


def measure(options: argparse.Namespace, scratch: Path) -> Results:
    needs_large = any("write" in (name, *WORKLOADS[name].needs) for name in options.workloads)
    given = Input(scratch, options.commit, options.paths, options.mib if needs_large else 0, options.files)
    tree_mib = sum(map(len, given.files.values())) / (1 << 20)
    print(f"Tree: {len(given.files) + len(given.links)} files, {tree_mib:.1f} MiB. Rounds: {options.rounds}.")
    congestion = Path("/proc/sys/net/ipv4/tcp_congestion_control").read_text().strip()
    print(f"Cores: {len(os.sched_getaffinity(0))}. Default congestion control: {congestion}.")
    contenders = list_contenders(options)
    results: Results = {contender: [] for contender in contenders}
    for number in range(options.rounds):
        # Each round begins with a different system.
        first = number % len(contenders)
        for contender in contenders[first:] + contenders[:first]:
            if contender not in results:
                continue
            print(f"round {number + 1}: {contender.title}", file=sys.stderr)
            with LocalHost() as host:
                system = create_system(contender, host, options)
                try:
                    version = system.start()
                except Unavailable as reason:
                    print(f"SKIPPED: {reason}", file=sys.stderr)
                    del results[contender]
                    continue
                if number == 0:
                    print(f"{contender.title}: {version}")
                results[contender].append(run_workloads(system, options.workloads, given))
    return results


def print_results(results: Results, options: argparse.Namespace) -> None:
    def print_table(caption: str, heads: list[str], format_cells: Callable[[str], list[str]]) -> None:
        rows = [["Workload", *heads]]
        for name in options.workloads:
            rows.append([WORKLOADS[name].title.format(mib=options.mib, files=options.files), *format_cells(name)])
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        rows.insert(1, ["-" * width for width in widths])
        print(f"\n{caption}\n")
        for row in rows:
            print("| " + " | ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)) + " |")

    def format_medians(workload: str, figure: Callable[[Timing], float]) -> list[str]:
        return [f"{statistics.median(figure(r[workload]) for r in rounds):.2f}" for rounds in results.values()]

    def format_speedup(workload: str, mode: Contender, peer: Contender) -> str:
        rounds = zip(results[mode], results[peer], strict=True)
        ratios = [theirs[workload].seconds / ours[workload].seconds for ours, theirs in rounds]
        return f"{statistics.median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f})"

    def print_speedups(group: str) -> None:
        modes = [contender for contender in results if contender.name in MODES]
        peers = [contender for contender in results if contender.name in PEERS[group]]
        if pairs := [(mode, peer) for peer in peers for mode in modes]:
            print_table(
                f"Speed relative to a {group} peer in the same round, median (range). Above 1, DBFS is faster:",
                [f"{mode.title.removeprefix('DBFS ')} / {peer.title}" for mode, peer in pairs],
                lambda name: [format_speedup(name, mode, peer) for mode, peer in pairs],
            )

    heads = [contender.title for contender in results]
    print_table("Seconds, median:", heads, lambda name: format_medians(name, lambda timing: timing.seconds))
    print_table(
        "CPU seconds of the commands, the mount and the servers, median:",
        heads,
        lambda name: format_medians(name, lambda timing: timing.cpu_seconds),
    )
    for group in PEERS:
        print_speedups(group)


def main() -> None:
    options = parse_options()
    with exit_on_failure(), LocalHost() as scratch:
        print_results(measure(options, scratch.directory), options)


if __name__ == "__main__":
    main()
