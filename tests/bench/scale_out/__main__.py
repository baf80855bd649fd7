"""Repeats the experiments of the GFS paper (section 6.1): many clients and servers, on links that are the bottleneck.

Each number of servers gets a new installation, and only one runs at a time. WORK, or else TMPDIR, names the disk.
"""

import argparse
import contextlib
import os
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

# For `launcher`.
sys.path.append(str(Path(__file__).resolve().parent.parent))

from copies import TwoClusters, time_copy
from launcher.commands import FAILURES, defer_stop_signals, exit_on_failure, run
from launcher.links import Links
from launcher.machines import Dbfs, System
from launcher.network import Network
from options import SYSTEMS, parse_options
from report import Column, print_table
from timing import Result, time_repair, time_transfer
from workloads import COPY_ROWS, ROWS, Input, plan_transfers


def measure_rows(system: System, given: Input, rows: set[str], columns: dict[int, Column]) -> None:
    """Fills `columns`, whose keys are the numbers of clients, from a healthy system."""
    elections = system.read_elections(system.servers)

    def measure_row(column: Column, row: str, measure: Callable[[], Result], counts_elections: bool = True) -> None:
        try:
            column.record_result(row, measure())
        except FAILURES as failure:
            column.record_failure(row, failure)
        new = system.read_elections(system.servers) - elections
        elections.update(new)
        if counts_elections:
            column.record_elections(row, len(new))

    for clients, column in columns.items():
        print(column.title, file=sys.stderr)
        column.elections = 0 if isinstance(system, Dbfs) else None
        for row, transfer in plan_transfers(system, given, clients).items():
            if row in rows:
                measure_row(column, row, partial(time_transfer, system, transfer, clients))
    if isinstance(system, Dbfs) and "repair" in rows:
        # The death of a leader justifies an election.
        has_victim_led = bool(system.read_elections(system.servers[-1:]))
        last = list(columns.values())[-1]
        measure_row(last, "repair", partial(time_repair, system), counts_elections=not has_victim_led)


def plan_links(servers: int, options: argparse.Namespace) -> Links:
    fast = [options.mbit] * (servers - options.slow_servers)
    slow = [options.mbit / options.slow_factor] * options.slow_servers
    return Links(options.mbit, fast + slow)


def measure_installation(
    kind: type[System], servers: int, options: argparse.Namespace, given: Input, scratch: Path
) -> list[Column]:
    title = f"{kind.TITLE}, {servers} servers"
    columns = {
        clients: Column(f"{title}, {clients} {'client' if clients == 1 else 'clients'}")
        for clients in options.clients or [servers]
    }
    directory = scratch / f"{kind.TITLE.lower()}-{servers}"
    print(f"starting {title}", file=sys.stderr)
    with contextlib.closing(Network(directory)) as network:
        system = kind(network, plan_links(servers, options), max(columns), options.build)
        begun = time.monotonic()
        try:
            system.start()
        except FAILURES as failure:
            for column in columns.values():
                column.record_failure("start", failure)
        else:
            print(f"  ready after {time.monotonic() - begun:.0f} s", file=sys.stderr)
            measure_rows(system, given, options.rows, columns)
    if not options.keep:
        run("rm", "-rf", "--one-file-system", directory)
    return list(columns.values())


def measure_copies(servers: int, options: argparse.Namespace, given: Input, scratch: Path) -> Column:
    column = Column(f"DBFS, 2 clusters of {servers} nodes")
    directory = scratch / f"copies-{servers}"
    print(f"starting {column.title}", file=sys.stderr)
    with contextlib.closing(Network(directory)) as network:
        system = TwoClusters(network, plan_links(servers, options), options.build, servers * given.size)
        row = "start"
        try:
            system.start()
            hosts = system.servers + system.receivers
            column.elections = 0
            for row in (row for row in COPY_ROWS if row in options.rows):
                elections = system.read_elections(hosts)
                column.record_result(row, time_copy(system, row))
                column.record_elections(row, len(system.read_elections(hosts) - elections))
        except FAILURES as failure:
            # The backlog of a failed row would distort the next one.
            column.record_failure(row, failure)
    if not options.keep:
        run("rm", "-rf", "--one-file-system", directory)
    return column


def measure(options: argparse.Namespace, scratch: Path) -> list[Column]:
    given = Input(scratch, options.mib)
    columns = []
    for servers in options.servers:
        for name in options.systems:
            if options.rows.intersection(ROWS):
                columns += measure_installation(SYSTEMS[name], servers, options, given, scratch)
            if name == "dbfs" and options.rows.intersection(COPY_ROWS):
                columns.append(measure_copies(servers, options, given, scratch))
    return columns


def print_results(columns: list[Column], options: argparse.Namespace) -> None:
    links = f"{options.mbit:g} Mbit/s"
    if options.slow_servers:
        links += f", but {options.mbit / options.slow_factor:g} Mbit/s for {options.slow_servers} of the servers"
    print(f"Links: {links}. Files: {options.mib} MiB. Share of the limit (network bytes per byte):\n")
    print_table(columns)


def main() -> None:
    options = parse_options(__doc__)
    scratch = Path(tempfile.mkdtemp(prefix="scale-", dir=os.environ.get("WORK"))).absolute()
    try:
        with exit_on_failure():
            columns = measure(options, scratch)
            print_results(columns, options)
    finally:
        if options.keep:
            print(f"The logs and the data are in {scratch}", file=sys.stderr)
        else:
            with defer_stop_signals():
                run("rm", "-rf", "--one-file-system", scratch)
    failures = sum(result is None for column in columns for result in column.results.values())
    elections = sum(column.elections or 0 for column in columns)
    if failures or elections:
        sys.exit(f"error: failed rows: {failures}, elections: {elections}")


if __name__ == "__main__":
    main()
