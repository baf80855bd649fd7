"""Threads contend for one redis-py lock, and check that no two of them hold it at the same time.

Arguments: the CA file, and the URLs of all nodes. For each line of input, prints a line once the lock has changed hands
several more times. Ends with its input.

A holder keeps the lock until its rivals have been refused a few times. It therefore holds the lock throughout a
failover, and a rival would get the lock if the new leader had lost it.
"""

import contextlib
import os
import sys
import threading
import time

import redis

LEASE_SECONDS = 5
REFUSALS = 6
HANDOVERS = 5

ca, *urls = sys.argv[1:]
state = threading.Condition()
# The end of each holder's lease, counted from before the request that began it.
leases = {}
counts = {"refusals": 0, "handovers": 0}


def count(event):
    with state:
        counts[event] += 1
        state.notify_all()


def hold(lock, lease_end):
    with state:
        assert all(end < time.monotonic() for end in leases.values()) or lease_end < time.monotonic(), "two holders"
        leases[lock], goal = lease_end, counts["refusals"] + REFUSALS
        state.wait_for(lambda: counts["refusals"] >= goal, LEASE_SECONDS)
        del leases[lock]
    lock.release()
    count("handovers")


def contend(url):
    client = redis.Redis.from_url(url, ssl_ca_certs=ca)
    while True:
        lock, begun = client.lock("contended", timeout=LEASE_SECONDS), time.monotonic()
        with contextlib.suppress(redis.RedisError):
            if lock.acquire(blocking=False):
                hold(lock, begun + LEASE_SECONDS - 0.01)
            else:
                count("refusals")
        time.sleep(0.05)


def fail(failure):
    threading.__excepthook__(failure)
    os._exit(1)


threading.excepthook = fail
for node in urls * 2:
    threading.Thread(target=contend, args=[node], daemon=True).start()
for _ in sys.stdin:
    with state:
        wanted = counts["handovers"] + HANDOVERS
        assert state.wait_for(lambda wanted=wanted: counts["handovers"] >= wanted, 60), counts
    print("progress", flush=True)
