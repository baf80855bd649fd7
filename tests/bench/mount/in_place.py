"""The timed programs that make small changes to one file: `in_place.py overwrite|commit FILE`."""

import contextlib
import os
import random
import sqlite3
import sys

CHANGES = 100
BLOCK_BYTES = 4096
ROWS = [(number, f"{number:0100}") for number in range(CHANGES)]


def overwrite(path: str) -> None:
    """Makes the same writes to every file of the same size."""
    generator = random.Random(1)
    blocks = os.path.getsize(path) // BLOCK_BYTES
    with open(path, "r+b", buffering=0) as file:
        for _ in range(CHANGES):
            os.pwrite(file.fileno(), generator.randbytes(BLOCK_BYTES), generator.randrange(blocks) * BLOCK_BYTES)
            os.fsync(file)


def commit(path: str) -> None:
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as database:
        database.execute("CREATE TABLE items (number INTEGER PRIMARY KEY, text)")
        for row in ROWS:
            database.execute("INSERT INTO items VALUES (?, ?)", row)


def has_all_rows(path: str) -> bool:
    with contextlib.closing(sqlite3.connect(path)) as database:
        is_intact = database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return is_intact and database.execute("SELECT * FROM items ORDER BY number").fetchall() == ROWS


if __name__ == "__main__":
    {"overwrite": overwrite, "commit": commit}[sys.argv[1]](sys.argv[2])
