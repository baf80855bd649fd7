"""Workers on the mounts `a`, `b` and `c` claim JOBS jobs by renaming, and record each in one SQLite database.

The mount `a`, whose process is PID, is paused for SECONDS inside a transaction. No job may be claimed twice, and every
acknowledged row must be stored.
"""

import multiprocessing
import os
import signal
import sqlite3
import sys
import threading
import time
from contextlib import closing
from pathlib import Path

jobs, pid, seconds = map(int, sys.argv[1:])
# A connection is opened again after this many errors in a row.
FAILURES_MAX = 3


def connect(mount):
    return sqlite3.connect(f"{mount}/work/db", timeout=600, isolation_level=None)


def pause():
    os.kill(pid, signal.SIGSTOP)
    threading.Timer(seconds, os.kill, [pid, signal.SIGCONT]).start()


def work(mount):
    claimed, acknowledged, errors = [], [], []
    database = connect(mount)
    must_pause = mount == "a"
    while names := os.listdir(f"{mount}/work/todo"):
        for job in names:
            try:
                os.rename(f"{mount}/work/todo/{job}", f"{mount}/work/doing/{job}")
            except FileNotFoundError:
                continue
            claimed.append(job)
            for _ in range(FAILURES_MAX):
                try:
                    database.execute("BEGIN IMMEDIATE")
                    database.execute("INSERT OR REPLACE INTO done VALUES (?)", [job])
                    if must_pause:
                        must_pause = False
                        pause()
                    database.execute("COMMIT")
                    acknowledged.append(job)
                    break
                except sqlite3.Error as error:
                    errors.append(str(error))
                    if database.in_transaction:
                        database.rollback()
            else:
                database.close()
                database = connect(mount)
            # Without a pause, the others would hardly ever get the lock.
            time.sleep(0.01)
    database.close()
    return claimed, acknowledged, errors


os.makedirs("a/work/todo")
os.mkdir("a/work/doing")
for number in range(jobs):
    Path(f"a/work/todo/{number}").touch()
with closing(connect("a")) as first:
    first.execute("CREATE TABLE done (job TEXT PRIMARY KEY)")

with multiprocessing.get_context("fork").Pool(3) as pool:
    results = dict(zip("abc", pool.map(work, "abc", chunksize=1), strict=True))
for mount, (claimed, acknowledged, errors) in results.items():
    print(f"{mount}: {len(claimed)} claimed, {len(acknowledged)} acknowledged, errors: {errors}")

assert sorted(int(job) for claimed, _, _ in results.values() for job in claimed) == list(range(jobs))
with closing(connect("c")) as last:
    assert last.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    stored = {job for (job,) in last.execute("SELECT job FROM done")}
assert {job for _, acknowledged, _ in results.values() for job in acknowledged} <= stored
