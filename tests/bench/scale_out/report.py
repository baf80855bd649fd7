"""Collects the results, and prints them: each row to stderr as it finishes, and the table to stdout."""

import sys
from dataclasses import dataclass, field

from timing import Result
from workloads import COPY_ROWS, ROWS


@dataclass
class Column:
    """The results of one system with one number of servers and of clients."""

    title: str
    # None means that the row failed.
    results: dict[str, Result | None] = field(default_factory=dict)
    # None means that elections are not counted.
    elections: int | None = None

    def record_result(self, row: str, result: Result) -> None:
        self.results[row] = result
        rate = f"{result.bytes_per_second / 1e6:.1f} MB/s"
        print(f"  {row}: {self.format_cell(row)}, {rate}, {result.details}", file=sys.stderr)

    def record_failure(self, row: str, failure: Exception) -> None:
        self.results[row] = None
        print(f"  {row}: FAILS: {failure}", file=sys.stderr)

    def record_elections(self, row: str, count: int) -> None:
        if count:
            self.elections = (self.elections or 0) + count
            print(f"  {row}: ELECTIONS: {count}", file=sys.stderr)

    def format_cell(self, row: str) -> str:
        if row not in self.results:
            return ""
        if (result := self.results[row]) is None:
            return "FAILS"
        share = f"{result.share_of_limit * 100:.0f} %"
        return share if result.network_bytes_per_byte is None else f"{share} ({result.network_bytes_per_byte:.2f})"


def print_table(columns: list[Column]) -> None:
    lines = [["Row", *(column.title for column in columns)]]
    for row in ("start", *ROWS, *COPY_ROWS):
        if any(row in column.results for column in columns):
            lines.append([row, *(column.format_cell(row) for column in columns)])
    lines.append(["elections", *("" if column.elections is None else str(column.elections) for column in columns)])
    widths = [max(map(len, cells)) for cells in zip(*lines, strict=True)]
    lines.insert(1, ["-" * width for width in widths])
    for line in lines:
        print("| " + " | ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)) + " |")
