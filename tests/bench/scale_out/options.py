"""Parses and checks the command line."""

import argparse
import math
import os
import shutil
from collections.abc import Callable, Collection
from pathlib import Path

from launcher.machines import CLIENTS_MAX, SERVERS_MAX, Dbfs, MooseFs
from workloads import COPY_ROWS, NEEDS, ROWS

REPOSITORY = Path(__file__).resolve().parents[3]
SYSTEMS = {"dbfs": Dbfs, "moosefs": MooseFs}
# Two servers must survive in the row `repair`.
SERVERS_MIN = 3


def create_names_parser(choices: Collection[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        names = text.lower().split(",")
        if not set(names) <= set(choices):
            raise argparse.ArgumentTypeError(f"expected some of {','.join(choices)}")
        return [name for name in choices if name in names]

    return parse


def create_counts_parser(least: int, most: int) -> Callable[[str], list[int]]:
    def parse(text: str) -> list[int]:
        words = text.split(",")
        if not all(word.isdecimal() and least <= int(word) <= most for word in words):
            raise argparse.ArgumentTypeError(f"expected numbers from {least} to {most}, separated by commas")
        return list(dict.fromkeys(map(int, words)))

    return parse


def create_parser(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/scale_out", description=description)

    def add(flag: str, metavar: str, parse: Callable[[str], object], default: str | None, text: str) -> None:
        suffix = f"; default: {default}" if default else ""
        parser.add_argument(flag, metavar=metavar, type=parse, default=default, help=text + suffix)

    parser.add_argument(
        "--build",
        type=Path,
        default=REPOSITORY / "target/release/dbfs",
        metavar="FILE",
        help="the dbfs binary; default: target/release/dbfs",
    )
    add("--systems", "LIST", create_names_parser(SYSTEMS), "dbfs", f"some of {','.join(SYSTEMS)}")
    add("--servers", "LIST", create_counts_parser(SERVERS_MIN, SERVERS_MAX), "4,8,16", "numbers of servers")
    add("--clients", "LIST", create_counts_parser(1, CLIENTS_MAX), None, "numbers of clients; default: as servers")
    rows = f"also {','.join(COPY_ROWS)}; a row also runs the row that writes its data"
    add("--rows", "LIST", create_names_parser(ROWS + COPY_ROWS), ",".join(ROWS), rows)
    add("--mbit", "RATE", float, "10", "Mbit/s of a link, in each direction")
    add("--mib", "N", int, "24", "size of each client's file")
    add("--slow-servers", "N", int, "0", "the last N servers have slower links")
    add("--slow-factor", "FACTOR", float, "2", "divides the rate of the slower links")
    parser.add_argument("--keep", action="store_true", help="keep the logs and the data")
    return parser


def parse_options(description: str | None) -> argparse.Namespace:
    parser = create_parser(description)
    options = parser.parse_args()
    options.build = options.build.absolute()
    options.rows = {*options.rows, *(NEEDS[row] for row in options.rows if row in NEEDS)}
    if not (0 < options.mbit < math.inf and options.mib > 0):
        parser.error("--mbit and --mib must be above 0")
    if not 1 <= options.slow_factor < math.inf:
        parser.error("--slow-factor must be at least 1")
    if not 0 <= options.slow_servers <= min(options.servers):
        parser.error(f"--slow-servers must be from 0 to {min(options.servers)}")
    programs = ["ip", "tc", "unshare", "nsenter"]
    if "dbfs" in options.systems:
        programs.append("curl")
        if not options.build.is_file():
            parser.error(f"{options.build} is not a file; pass --build FILE")
    if "moosefs" in options.systems:
        programs += MooseFs.PROGRAMS
        if "mount-write" not in options.rows:
            parser.error("MooseFS has only the rows mount-write and mount-read")
    if missing := [program for program in programs if not shutil.which(program)]:
        parser.error(f"not in PATH: {', '.join(missing)}")
    if os.geteuid() != 0:
        parser.error("namespaces and traffic shaping need root")
    return options
