"""Uses a store through redis-py, and kills one node on the way.

Arguments: the CA file, the id and the secret of an access key, the process to kill, and the addresses of all nodes.
"""

import os
import signal
import sys
import time

import redis

ca, key_id, secret, victim, *addresses = sys.argv[1:]


def connect(kind, address, **options):
    url = f"rediss://{key_id}:{secret}@{address}?socket_timeout=60"
    return kind.from_url(url, ssl_ca_certs=ca, decode_responses=True, **options)


def exercise(client, prefix):
    keys = [f"{prefix}:{number}" for number in range(20)]
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.set(key, key)
    assert pipeline.execute() == [True] * len(keys)
    assert [client.get(key) for key in keys] == keys
    assert set(client.scan_iter(f"{prefix}:*")) == set(keys)
    assert client.set(keys[0], "other", nx=True) is None
    assert client.expire(keys[0], 3600) and 0 < client.ttl(keys[0]) <= 3600
    transaction = client.pipeline(transaction=True)
    assert transaction.incr(f"{{{prefix}}}a", 2).decr(f"{{{prefix}}}b").execute() == [2, -1]
    assert client.delete(*keys) == len(keys)
    for key in keys[:6]:
        with client.lock(key, timeout=1000) as lock:
            assert lock.extend(1000) and not client.lock(key).acquire(blocking=False)
        assert not lock.locked()


def wait_for(action):
    deadline = time.monotonic() + 60
    while True:
        try:
            return action()
        except redis.RedisError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


for protocol in (2, 3):
    exercise(connect(redis.Redis, addresses[0], protocol=protocol), f"plain{protocol}")
    exercise(connect(redis.RedisCluster, addresses[1], protocol=protocol), f"cluster{protocol}")

cluster = connect(redis.RedisCluster, addresses[2])
written = {f"failover:{number}": str(number) for number in range(30)}
cluster.mset_nonatomic(written)
os.kill(int(victim), signal.SIGKILL)
for key, value in written.items():
    assert wait_for(lambda key=key: cluster.get(key)) == value
    assert wait_for(lambda key=key: cluster.set(key, "after"))
