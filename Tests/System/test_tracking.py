"""The client-side cache of redis-py against three nodes, standalone and as a cluster client."""

import time
import uuid

import pytest
import redis
from redis.cache import CacheConfig

from harness import HOST, TIMEOUT, wait_until

# One hash tag puts all keys on one master, which the tests do not kill.
KEYS = [f"{{t}}:{number}" for number in range(200)]
# On a busy machine invalidations take longer, and a node drops keys that it cannot confirm for a
# second (rule I4). Only the timed variant therefore has short deadlines and no second attempt.
timing = pytest.mark.parametrize(
    "is_timed", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["untimed", "timed"])


class Clients:
    """`cached` sends its commands to the same node as `home`. No client uses the node `victim`."""

    def __init__(self, cluster, mode):
        self.cluster, nodes = cluster, cluster.start(3, "--resp-mode", mode)
        kind = redis.RedisCluster if mode == "cluster" else redis.Redis
        self.cached = kind(
            HOST, nodes[0].resp, protocol=3, cache_config=CacheConfig(), socket_timeout=TIMEOUT)
        port = self.cached.get_node_from_key(KEYS[0]).port if mode == "cluster" else nodes[0].resp
        other, self.victim = [node for node in nodes if node.resp != port]
        self.home = redis.Redis(HOST, port)
        self.writer = self.home if mode == "cluster" else redis.Redis(HOST, other.resp)

    def misses(self):
        return self.home.info("commandstats").get("cmdstat_get", {}).get("calls", 0)

    def read_all(self):
        return [self.cached.get(key) for key in KEYS]


@pytest.fixture(params=["proxy", "cluster"])
def clients(request, new_cluster):
    return Clients(new_cluster(), request.param)


@timing
def test_only_changed_values_are_read_again_while_an_owner_dies_and_returns(clients, is_timed):
    def keeps_unchanged_values():
        expected, before = clients.writer.mget(KEYS), clients.misses()
        for _ in range(30 if is_timed else 12):
            time.sleep(0.1)
            assert clients.read_all() == expected
        return clients.misses() == before

    def drops_only_changed_values():
        before, value = clients.misses(), uuid.uuid4().bytes
        for key in KEYS[:50]:
            clients.writer.set(key, value)
            wait_until(f"{key} is dropped", lambda: clients.cached.get(key) == value,
                       0.5 if is_timed else TIMEOUT, pause=0.001)
        clients.read_all()
        return 50 <= clients.misses() - before <= 100

    def assert_cache_works():
        for holds in keeps_unchanged_values, drops_only_changed_values:
            wait_until(holds.__name__, holds, 0 if is_timed else TIMEOUT)

    clients.writer.mset(dict.fromkeys(KEYS, "first"))
    clients.cluster.await_sync()
    clients.read_all()
    assert_cache_works()
    clients.victim.kill()
    assert_cache_works()
    clients.victim.start()
    clients.cluster.await_healthy()
    assert_cache_works()


@timing
def test_deleted_and_expired_keys_and_fields_are_dropped(clients, is_timed):
    cached, writer = clients.cached, clients.writer

    def state():
        return len(cached.hgetall("{t}:hash")), cached.get("{t}:brief"), cached.get("{t}:doomed")

    def is_cached_before_expiry():
        writer.hset("{t}:hash", mapping={"kept": 1, "brief": 2})
        writer.hpexpire("{t}:hash", 500, "brief")
        writer.set("{t}:brief", 1, px=500)
        writer.set("{t}:doomed", 1)
        return state() == (2, b"1", b"1")

    wait_until("the values are cached", is_cached_before_expiry)
    writer.delete("{t}:doomed")
    wait_until("they are dropped", lambda: state() == (1, None, None), 2 if is_timed else TIMEOUT)


def test_a_client_reads_its_own_writes(clients):
    for number in range(500):
        clients.cached.set("{t}:own", number)
        assert clients.cached.get("{t}:own") == b"%d" % number
