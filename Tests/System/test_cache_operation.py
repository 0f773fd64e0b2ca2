"""Turning on eviction, judging the size of a full cache, and its restart after a crash."""

import json
import os

import pytest

from harness import Connection, Node, call, every, wait_until

COUNT = 2400
SET_POLICY = ("CONFIG", "SET", "maxmemory-policy")
GET_POLICY = ("CONFIG", "GET", "maxmemory-policy")


def fill(node, count=COUNT):
    """Writes values of 8 kB, and returns the first error, if any."""
    with Connection(node.resp) as client:
        for n in range(count):
            [reply] = client.pipeline([("SET", f"k{n}", os.urandom(8000))])
            if reply != b"OK":
                return reply
    return None


@pytest.mark.parametrize("size", [1, 3])
def test_a_full_cluster_names_the_remedy_and_accepts_it(new_cluster, size):
    node = new_cluster("--max-memory", "16m").start(size)[0]
    remedy = "grepvine config set eviction s3fifo"
    error = fill(node)
    assert error.startswith("OOM ") and remedy in error
    status, _, body = node.request("PUT", "/v1/keys/more", os.urandom(1 << 20))
    assert status == 503 and remedy in body.decode()
    assert call(node.resp, *SET_POLICY, "allkeys-lru") == b"OK"
    assert fill(node) is None


def test_the_policies_of_redis_change_the_cluster_setting(new_cluster):
    nodes = new_cluster().start(3)
    policies = {"allkeys-lru": b"s3fifo", "volatile-lru": b"volatile-s3fifo",
                "ALLKEYS-LFU": b"s3fifo", "volatile-lfu": b"volatile-s3fifo",
                "allkeys-random": b"s3fifo", "volatile-random": b"volatile-s3fifo",
                "noeviction": b"noeviction", "volatile-ttl": b"volatile-s3fifo"}
    with Connection(nodes[1].resp) as client:
        for name, policy in policies.items():
            replies = client.pipeline([(*SET_POLICY, name), GET_POLICY])
            assert replies == [b"OK", [b"maxmemory-policy", policy]]
            wait_until(f"all nodes apply {name}", lambda: all(
                b"maxmemory_policy:" + policy in call(node.resp, "INFO") for node in nodes))
        assert client.pipeline([("MULTI",), (*SET_POLICY, "s3fifo"), ("EXEC",)])[-1] == [b"OK"]
        assert client.call(*GET_POLICY)[1] == b"s3fifo"


def test_config_set_does_not_delete_spilled_values(new_cluster):
    [node] = new_cluster("--max-memory", "16m", persistent=True).start(1)
    assert fill(node) is None
    with Connection(node.resp) as client:
        assert "spilled to disk" in client.pipeline([(*SET_POLICY, "allkeys-lru")])[0]
        assert client.call(*GET_POLICY)[1] == b"noeviction"


def test_status_tells_evicted_keys_from_unknown_ones(new_cluster):
    cluster = new_cluster("--max-memory", "16m", "--eviction", "s3fifo")
    nodes = cluster.start(4)
    count = 3000
    assert fill(nodes[0], count) is None
    with Connection(nodes[1].resp) as client:
        hits = sum(client.call("GET", f"k{n}") is not None for n in range(count))
        status = json.loads(nodes[2].get("/v1/status"))
        assert 0 < hits < count and status["hit_ratio"] == pytest.approx(hits / count)
        assert status["evicted_miss_ratio"] > 0.7
        for n in range(count - hits):
            client.call("GET", f"unknown{n}")
        info = dict(line.split(b":") for line in client.call("INFO", "stats").splitlines()[1:])
    metrics = nodes[1].metrics()
    share = metrics["keyspace_evicted_misses_total"] / metrics["keyspace_sampled_misses_total"]
    assert share == pytest.approx(status["evicted_miss_ratio"] / 2, abs=0.1)
    assert float(info[b"recent_evicted_miss_ratio"]) == pytest.approx(share, abs=0.001)
    assert "recently evicted: " in nodes[3].run("status")[1]


def test_a_crash_restores_no_evicted_value(new_cluster):
    # An erasure cannot find an evicted value, so its file must not bring it back.
    [node] = new_cluster("--max-memory", "16m", "--eviction", "s3fifo", persistent=True).start(1)
    assert fill(node) is None
    lookups = [("EXISTS", f"k{n}") for n in range(COUNT)]
    with Connection(node.resp) as client:
        before = client.pipeline(lookups)
    node.kill()
    node.start()
    wait_until("the node is ready", node.is_ready)
    with Connection(node.resp) as client:
        after = client.pipeline(lookups)
    assert 0 < sum(before) < COUNT
    assert [n for n in range(COUNT) if after[n] > before[n]] == []


@pytest.mark.parametrize("size, crashed", [(1, 1), (3, 1), (3, 3)])
def test_popular_keys_survive_a_crash(new_cluster, size, crashed):
    cluster = new_cluster("--max-memory", "16m", "--eviction", "s3fifo", persistent=True)
    nodes = cluster.start(size)
    reads = [("GET", f"popular{n}") for n in range(100)]
    with Connection(nodes[0].resp) as client:
        client.pipeline([("SET", key, os.urandom(4000)) for _, key in reads])
        for batch in range(60):
            assert None not in client.pipeline(reads)
            client.pipeline([("SET", f"k{batch}-{n}", os.urandom(8000)) for n in range(50)])
    for node in nodes[-crashed:]:
        node.kill()
    for node in nodes[-crashed:]:
        node.start()
    wait_until("all are ready", lambda: every(Node.is_ready, nodes))
    with Connection(nodes[-1].resp) as client:
        assert client.pipeline(reads).count(None) == 0
        assert set(client.pipeline([("SET", f"new{n}", os.urandom(8000)) for n in range(20)])) \
            == {b"OK"}
        wait_until("all values are in memory", lambda: not nodes[-1].metrics()["disk_value_bytes"])
        assert client.pipeline(reads).count(None) == 0
