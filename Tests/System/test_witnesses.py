"""Full caches that keep one copy of the values that are rarely read."""

import base64
import contextlib
import itertools
import json
import os
import signal
import time

import pytest

from harness import Connection, call, repeating, wait_until

CACHE = "--max-memory", "16m", "--eviction", "s3fifo"
# These have 20 MB, so they fit into three nodes only with witnesses.
KEYS = [f"key{number}" for number in range(5000)]
POPULAR = [f"popular{number}" for number in range(20)]


def label(key, generation):
    return f"value {generation} of {key} ".encode()


def write(node, keys, generation=1):
    """Writes incompressible values of 4 kB, and reads the popular keys in between."""
    with Connection(node.resp) as client:
        for start in range(0, len(keys), 50):
            writes = [("SET", key, label(key, generation) + base64.b64encode(os.urandom(3000)))
                      for key in keys[start:start + 50]]
            assert set(client.pipeline(writes)) == {b"OK"}
            client.pipeline([("GET", key) for key in POPULAR])


def hits(node, keys, generation=1):
    """Returns the keys that have a value. Any reply but that value or a miss fails the test."""
    with Connection(node.resp) as client:
        values = {key: client.call("GET", key) for key in keys}
    found = [key for key in keys if values[key] is not None]
    assert [key for key in found if not values[key].startswith(label(key, generation))] == []
    return found


def single_copies(node):
    return json.loads(node.get("/v1/status"))["single_copy_keys"]


def full_cache(new_cluster, *flags):
    cluster = new_cluster(*CACHE, *flags)
    first, *_ = cluster.start(3)
    write(first, POPULAR)

    def holds_all_keys():
        # Until the holders have reported their partitions, the nodes can only evict.
        write(first, KEYS)
        return call(first.resp, "DBSIZE") > 0.98 * len(KEYS)

    wait_until("the keys fit", holds_all_keys)
    assert single_copies(first) > 1000
    return cluster


def test_witnesses_make_room_for_more_keys(new_cluster):
    keys = [f"key{number}" for number in range(12000)]
    sizes = {}
    for setting in "on", "off":
        first, *_ = new_cluster(*CACHE, "--witnesses", setting).start(3)
        write(first, keys)
        sizes[setting] = call(first.resp, "DBSIZE")
        assert ("one copy: " in first.require("status")) == (setting == "on")
    assert sizes["on"] > 2 * sizes["off"]


def test_a_killed_node_costs_only_unpopular_values(new_cluster):
    cluster = full_cache(new_cluster)
    first, second, third = cluster.members
    write(first, KEYS, generation=2)
    assert len(first.require("grep", "-l", "^value 2 ").split()) > 0.95 * len(KEYS)
    third.kill()
    assert first.run("grep", "-l", "^value 2 ")[0] == 3
    assert len(first.require("keys", "--consistency", "quorum").split()) > 0.95 * len(KEYS)
    code, lines = first.run("export")[:2]
    assert code == 3 and lines.count('{"$key"') > 0.6 * len(KEYS)
    assert first.metrics()['evictions_total{reason="lost"}'] == 0
    found = hits(first, KEYS, generation=2)
    assert 0.6 * len(KEYS) < len(found) < 0.95 * len(KEYS)
    assert set(hits(second, KEYS, generation=2)) <= set(found)
    assert hits(second, POPULAR) == POPULAR
    assert first.metrics()['evictions_total{reason="lost"}'] == 0
    missed = sorted(set(KEYS) - set(found))
    with Connection(first.resp) as client:
        assert client.call("EXISTS", *missed) > 0.9 * len(missed)
        third.start()
        wait_until("the lost keys are evicted", lambda: client.call("EXISTS", *missed) == 0)
        assert client.call("APPEND", missed[0], "x") == 1


def test_a_paused_node_loses_no_value(new_cluster):
    first, second, third = full_cache(new_cluster).members
    before = hits(first, KEYS)
    third.process.send_signal(signal.SIGSTOP)
    try:
        missed = sorted(set(before) - set(hits(second, before)))
        assert len(missed) > 0.1 * len(before)
        with Connection(first.resp) as client:
            assert client.pipeline([("SET", key, "x", "NX") for key in missed]) == [None] * len(missed)
            assert client.call("EXISTS", *missed) == len(missed)
            with pytest.raises(Exception, match="NOREPLICAS .* nothing was written"):
                client.call("APPEND", missed[0], "x")
    finally:
        third.process.send_signal(signal.SIGCONT)
    wait_until("the values are back", lambda: hits(first, missed) == missed)


def test_sessions_survive_a_crash_with_all_copies(new_cluster):
    first, _, third = new_cluster(*CACHE, "--witnesses", "off").start(3)
    write(first, KEYS)
    sessions = [f"session{number}" for number in range(300)]
    write(first, sessions)
    third.kill()
    assert hits(first, sessions) == sessions


def test_a_stopping_node_hands_over_its_values(new_cluster):
    cluster = full_cache(new_cluster)
    first, second, _ = cluster.members
    before = hits(second, KEYS)
    cluster.start(1)
    cluster.forget(first)
    assert first.stop() == 0 and "leave-failed" not in first.log()
    cluster.await_members()
    assert len(hits(second, before)) > 0.98 * len(before)


def test_a_handover_that_runs_out_of_time_exits_with_3(new_cluster):
    first, *_ = full_cache(new_cluster, "--leave-timeout", "1ms").members
    assert first.stop() == 3
    last_line = first.log().splitlines()[-1]
    assert "the handover failed" in last_line and "only this node has are lost" in last_line


@pytest.mark.slow
@pytest.mark.parametrize("pause", [0, 2])
def test_a_full_cache_that_halves_under_writes_fails_none_of_them(new_cluster, pause):
    cluster = new_cluster("--max-memory", "128m", "--eviction", "s3fifo", "--leave-timeout", "90s")
    nodes = cluster.start(6)
    staying, stopping = nodes[:3], nodes[3:]
    write(staying[0], [f"old{number}" for number in range(200_000)])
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


def test_turning_witnesses_off_restores_all_copies(new_cluster):
    cluster = full_cache(new_cluster)
    first, _, third = cluster.members
    code, output = cluster.run("config", "set", "witnesses", "off")
    assert code == 2 and "would delete keys" in output
    cluster.require("config", "set", "witnesses", "off", "--yes")
    wait_until("no witness is left", lambda: not any(
        node.metrics()["witnessed_bytes"] for node in cluster.members))
    cluster.await_sync()
    before = hits(first, KEYS)
    third.kill()
    assert len(hits(first, before)) > 0.98 * len(before) > 2000


def test_the_policy_changes_only_when_all_copies_are_back(new_cluster):
    cluster = full_cache(new_cluster)
    first, *_ = cluster.members
    code, output = cluster.run("config", "set", "eviction", "noeviction")
    assert code == 2 and "grepvine config set witnesses off" in output
    with Connection(first.resp) as client:
        [reply] = client.pipeline([("CONFIG", "SET", "maxmemory-policy", "volatile-lru")])
    assert "grepvine config set witnesses off" in reply
    cluster.require("config", "set", "witnesses", "off", "--yes")
    wait_until("the policy is accepted",
               lambda: cluster.run("config", "set", "eviction", "noeviction")[0] == 0)
    assert single_copies(first) == 0


def test_the_check_before_a_stop_estimates_what_a_crash_loses(new_cluster):
    first, _, third = full_cache(new_cluster).members
    estimate = json.loads(first.require("check", "--safe-to-stop", third.name, "--json"))
    before = hits(first, KEYS)
    third.kill()
    lost = len(before) - len(hits(first, before))
    assert estimate["safe"] and estimate["single_copy_keys"] == pytest.approx(lost, rel=0.25)


def test_deletions_do_not_wait_silently_for_a_dead_holder(new_cluster):
    first, _, third = full_cache(new_cluster, "--auto-remove-after", "never").members
    third.kill()
    code, output = first.run("grep", "^value 1 of key1", "--delete", "--yes")
    assert code == 3 and f"{third.name} is not responding" in output
    body = json.dumps({"action": "delete", "pattern": "^value 1 of key1"})
    assert first.request("POST", "/v1/jobs", body, {"content-type": "application/json"})[0] == 201

    def is_failing():
        return any(error["code"] == "incomplete"
                   for error in json.loads(first.require("jobs", "--json"))["errors"])

    wait_until("a part has failed", is_failing)
    assert f"waiting: {third.name} is not responding" in first.require("jobs")
    assert int(first.require("del", "--prefix", "key2", "--yes")) > 1000
    assert call(first.resp, "KEYS", "key2*") == []


def test_a_cache_that_has_just_become_full_is_indexed(new_cluster):
    first, *_ = new_cluster(*CACHE).start(3)
    batches = ([f"key{number}-{each}" for each in range(50)] for number in range(1000))
    while not first.metrics()["witnessed_bytes"]:
        write(first, next(batches))

    def is_indexed():
        # A cache is indexed only while it is searched.
        call(first.resp, "GREP", "needle")
        metrics = first.metrics()
        return metrics["grep_indexed_bytes"] > 0.8 * metrics["data_stored_bytes"]

    wait_until("the values that await demotion have an index", is_indexed)


def test_exports_do_not_make_values_popular(new_cluster, tmp_path):
    cluster = full_cache(new_cluster)
    first, *_ = cluster.members
    keys, singles = call(first.resp, "DBSIZE"), single_copies(first)
    for _ in range(10):
        cluster.require("export", str(tmp_path / "keys.ndjson"))
    assert call(first.resp, "DBSIZE") > 0.99 * keys and single_copies(first) > 0.97 * singles


@pytest.mark.parametrize("node_count", [1, 3])
def test_reads_without_touch_do_not_save_a_key(new_cluster, node_count):
    node, *_ = new_cluster(*CACHE, "--witnesses", "off").start(node_count)
    write(node, ["touched", "untouched"])
    with Connection(node.resp) as client:
        for start in range(0, 2 * len(KEYS), 100):
            for mode, key in ("ON", "untouched"), ("OFF", "touched"):
                assert client.call("CLIENT", "NO-TOUCH", mode) == b"OK"
                client.call("GET", key)
            write(node, [f"key{number}" for number in range(start, start + 100)])
    assert hits(node, ["touched", "untouched"]) == ["touched"]
