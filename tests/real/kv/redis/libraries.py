"""Uses a store of one shard through redis-py's locks and transactions, Django's cache and the limits package.

Arguments: the CA file, and the URL of a node.
"""

import sys
import time

import limits
import redis
from django.core.cache.backends.redis import RedisCache

ca, url = sys.argv[1:]


def use_locks(client):
    lock, rival = client.lock("lock", timeout=1000), client.lock("lock", timeout=1000)
    assert lock.acquire(blocking=False) and lock.owned()
    assert not rival.acquire(blocking=False) and rival.locked()
    assert lock.extend(1000) and 1000 < client.ttl("lock") <= 2000
    assert lock.reacquire() and 0 < client.ttl("lock") <= 1000
    # The library loads its scripts again.
    client.script_flush()
    lock.release()
    with rival:
        assert not lock.acquire(blocking=False)
    assert not lock.locked()


def use_transactions(client):
    assert client.pipeline().set("a", 1).set("b", 2).set("a", 3, nx=True).execute() == [True, True, None]
    seen = []

    def double(pipeline):
        seen.append(int(pipeline.get("a")))
        if len(seen) == 1:
            client.set("a", 5)
        pipeline.multi()
        pipeline.set("a", 2 * seen[-1]).incr("b")

    assert client.transaction(double, "a") == [True, 3]
    assert (seen, client.get("a")) == ([1, 5], b"10")


def use_django(client):
    cache = RedisCache(url, {"OPTIONS": {"ssl_ca_certs": ca}})
    values = {f"page{number}": {"number": number} for number in range(50)}
    assert cache.set_many(values, timeout=1000) == []
    assert cache.get_many([*values, "missing"]) == values
    assert cache.add("hits", 1) and not cache.add("hits", 7) and cache.incr("hits", 2) == 3
    assert cache.touch("hits", 5000) and 1000 < client.ttl(":1:hits") <= 5000
    assert cache.touch("hits", None) and not cache.touch("missing")
    assert len(client.keys(":1:*")) == 51
    assert cache.clear() and cache.get("hits") is None and client.dbsize() == 0


def use_limits(client):
    storage = limits.storage.storage_from_string(url, ssl_ca_certs=ca)
    item = limits.parse("3 per day")
    sliding = limits.strategies.SlidingWindowCounterRateLimiter(storage)
    for limiter in (limits.strategies.FixedWindowRateLimiter(storage), sliding):
        assert [limiter.hit(item, "ada") for _ in range(4)] == [True, True, True, False]
        assert not limiter.test(item, "ada") and limiter.test(item, "grace")
        stats = limiter.get_window_stats(item, "ada")
        assert stats.remaining == 0 and stats.reset_time > time.time()
        limiter.clear(item, "ada")
        assert limiter.hit(item, "ada", cost=3)
    # With half a day left to live, the counter belongs to the previous window, and 50 % of it still count.
    [counter] = client.keys("LIMITS:{*}")
    client.expire(counter, 12 * 3600)
    assert [sliding.hit(item, "ada") for _ in range(3)] == [True, True, False]


for protocol in (2, 3):
    connection = redis.Redis.from_url(url, ssl_ca_certs=ca, protocol=protocol)
    use_locks(connection)
    use_transactions(connection)
use_django(connection)
use_limits(connection)
