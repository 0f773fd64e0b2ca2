"""Full caches, in which every owner has every value."""

import base64
import contextlib
import itertools
import os
import signal
import time

import pytest

from harness import Connection, call, repeating, run, wait_until

CACHE = "--max-memory", "16m", "--eviction", "s3fifo"
# These have 20 MB, which is more than a node holds.
KEYS = [f"key{number}" for number in range(5000)]
SESSIONS = [f"session{number}" for number in range(300)]


def label(key):
    return f"value of {key} ".encode()


def write(node, keys, read=()):
    """Writes incompressible values of 4 kB, and reads other keys in between."""
    with Connection(node.resp) as client:
        for start in range(0, len(keys), 50):
            writes = [("SET", key, label(key) + base64.b64encode(os.urandom(3000)))
                      for key in keys[start:start + 50]]
            assert set(client.pipeline(writes)) == {b"OK"}
            if start % 250 == 0:
                client.pipeline([("GET", key) for key in read])


def hits(node, keys):
    """Returns the keys that have a value. Any reply but that value or a miss fails the test."""
    with Connection(node.resp) as client:
        values = dict(zip(keys, client.pipeline([("GET", key) for key in keys]), strict=True))
    found = [key for key in keys if values[key] is not None]
    assert [key for key in found if not values[key].startswith(label(key))] == []
    return found


def full_cache(new_cluster, *flags):
    cluster = new_cluster(*CACHE, *flags)
    first, *_ = cluster.start(3)
    write(first, KEYS)
    write(first, SESSIONS)
    assert call(first.resp, "DBSIZE") < len(KEYS)
    return cluster


def expect_sessions(node, prefix):
    """Writes more values, and finds all sessions by a read, a grep and an export."""
    write(node, [f"{prefix}-{number}" for number in range(500)], read=SESSIONS)
    assert hits(node, SESSIONS) == SESSIONS
    assert sorted(node.require("grep", "-l", "^value of session").split()) == sorted(SESSIONS)
    assert node.require("export", "--prefix", "session").count('{"$key"') == len(SESSIONS)


def test_a_killed_node_costs_no_value(new_cluster):
    first, _, third = full_cache(new_cluster).members
    third.kill()
    expect_sessions(first, "killed")
    third.start()
    wait_until("the node has recovered", third.is_ready)
    expect_sessions(third, "restarted")


def test_a_paused_node_hides_no_value(new_cluster):
    first, second, third = full_cache(new_cluster).members
    third.process.send_signal(signal.SIGSTOP)
    try:
        expect_sessions(first, "paused")
        assert call(second.resp, "APPEND", SESSIONS[0], "x") > 4000
    finally:
        third.process.send_signal(signal.SIGCONT)
    expect_sessions(third, "resumed")


def test_a_rolling_restart_needs_no_spare_node(new_cluster):
    cluster = full_cache(new_cluster)
    nodes = list(cluster.members)
    for node, other in zip(nodes, nodes[1:] + nodes[:1], strict=True):
        assert node.stop() == 0
        expect_sessions(other, f"without-{node.name}")
        node.start()
        wait_until("the node has its partitions", node.is_ready)
        cluster.await_members()
    expect_sessions(nodes[0], "restarted")


def test_fewer_replicas_hold_more_keys(new_cluster):
    keys = [f"key{number}" for number in range(12000)]
    sizes = {}
    for replicas in 1, 2, 3:
        first, *_ = new_cluster(*CACHE, "--replicas", str(replicas)).start(3)
        write(first, keys)
        sizes[replicas] = call(first.resp, "DBSIZE")
    assert sizes[1] > 2.5 * sizes[3] and sizes[2] > 1.3 * sizes[3]


def test_a_handover_that_runs_out_of_time_exits_with_3(new_cluster):
    first, *_ = full_cache(new_cluster, "--leave-timeout", "1ms").members
    assert first.stop() == 3
    assert "the handover failed" in first.log().splitlines()[-1]


@pytest.mark.slow
@pytest.mark.parametrize("pause", [0, 2])
def test_a_full_cache_that_halves_under_writes_fails_none_of_them(new_cluster, pause):
    cluster = new_cluster("--max-memory", "128m", "--eviction", "s3fifo")
    nodes = cluster.start(6)
    staying, stopping = nodes[:3], nodes[3:]
    write(staying[0], [f"old{number}" for number in range(100_000)])
    numbers = itertools.count()
    with contextlib.ExitStack() as stack:
        for node in staying * 3:
            client = stack.enter_context(Connection(node.resp))
            stack.enter_context(repeating(
                lambda client=client: client.call("SET", f"new{next(numbers)}", os.urandom(4000)),
                pause=0.02))
        for node in stopping:
            node.process.terminate()
        if pause:
            wait_until("a plan runs", lambda: "rebalance-started" in staying[1].log())
            staying[1].process.send_signal(signal.SIGSTOP)
            time.sleep(pause)
            staying[1].process.send_signal(signal.SIGCONT)
        assert [node.wait() for node in stopping] == [0, 0, 0]
    assert not any("leave-failed" in node.log() for node in stopping)
    # A node that was paused defers until the first incoming copy does not fit.
    assert pause or not any("memory-full" in node.log() for node in nodes)


def test_a_deletion_by_pattern_completes_without_one_node(new_cluster):
    first, _, third = full_cache(new_cluster).members
    third.kill()
    first.require("grep", "^value of session", "--delete", "--yes")
    assert hits(first, SESSIONS) == []


def test_the_policy_of_a_full_cache_changes_in_one_step(new_cluster):
    cluster = full_cache(new_cluster)
    cluster.require("config", "set", "eviction", "noeviction")
    assert hits(cluster.members[0], SESSIONS) == SESSIONS


@pytest.mark.parametrize("node_count", [1, 3])
def test_reads_without_touch_do_not_save_a_key(new_cluster, node_count):
    node, *_ = new_cluster(*CACHE).start(node_count)
    write(node, ["touched", "untouched"])
    with Connection(node.resp) as client:
        for start in range(0, 2 * len(KEYS), 100):
            for mode, key in ("ON", "untouched"), ("OFF", "touched"):
                assert client.call("CLIENT", "NO-TOUCH", mode) == b"OK"
                client.call("GET", key)
            write(node, [f"key{number}" for number in range(start, start + 100)])
    assert hits(node, ["touched", "untouched"]) == ["touched"]


def test_an_eviction_floor_does_not_free_a_lock(new_cluster, spawn):
    cluster = new_cluster(*CACHE, "--enable-chaos", persistent=True)
    first, second, third = cluster.start(3)
    write(first, KEYS)
    third.require("chaos", "set", "--drop", "100%")
    spawn("holder", *first.cli("lock", "report", "--lease", "1h"), "--", "sleep", "300")
    wait_until("the lock is held", lambda: "held" in first.run("leases")[1])
    # The restart raises the floors to this write, and the hint for the lock is on the first node.
    third.require("set", "later", "value", "--consistency", "one")
    first.stop(signal.SIGKILL)
    third.stop(signal.SIGKILL)
    cluster.launch(third)
    wait_until("the node is ready", third.is_ready)
    assert run(*second.cli("lock", "report", "--wait", "3s"), "--", "true")[0] == 1
    assert "held" in second.require("leases")


def test_an_eviction_floor_hides_no_job_and_no_idempotency_key(new_cluster):
    cluster = new_cluster(*CACHE, "--enable-chaos", persistent=True)
    first, second, third = cluster.start(3)
    write(first, KEYS)
    third.require("chaos", "set", "--drop", "100%")
    wait_until("the node counts as down", lambda: first.metrics()['members{state="alive"}'] == 2)
    ingest = "POST", "/v1/ingest?prefix=events/", "{}", {"Idempotency-Key": "once"}
    assert first.request(*ingest)[0] == 200
    first.require("set", "person", "ada@example.org")
    job = first.require("grep", "ada", "--prefix", "per", "--delete", "--yes", "--no-wait").strip()
    first.require("jobs", "wait", job)
    # The restart raises the floors to this write, and loses the hints.
    third.require("set", "later", "value", "--consistency", "one")
    for node in first, second, third:
        node.stop(signal.SIGKILL)
    for node in second, third:
        cluster.launch(node)
    for node in second, third:
        wait_until("the node is ready", node.is_ready)
    assert "completed" in second.require("jobs", "show", job)
    assert b'"idempotent":true' in second.request(*ingest)[2]
