"""Clusters whose nodes start, stop and fail while no administrative command is run."""

import contextlib
import functools
import json
import os
import pathlib
import signal

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from harness import (
    BINARY, Cluster, Connection, Node, Pending, ReplyError, call, repeating, require, run,
    wait_until)
from harness.sandbox import run_isolated

CACHE = "--eviction", "s3fifo"
KEYS = [f"key{number}" for number in range(500)]


def write(node, value):
    """Writes all keys, and returns the errors."""
    with Connection(node.resp) as connection:
        replies = connection.pipeline([("SET", key, value) for key in KEYS])
    return [reply for reply in replies if isinstance(reply, ReplyError)]


def read(node):
    """Returns the set of the keys' values."""
    with Connection(node.resp) as connection:
        return set(connection.pipeline([("GET", key) for key in KEYS]))


def stop(cluster, *nodes):
    for node in nodes:
        cluster.forget(node)
        node.process.terminate()
    assert [node.wait() for node in nodes] == [0] * len(nodes)
    assert not any("leave-failed" in node.log() for node in nodes)


def two_owners(cluster):
    """Returns two owners of the first key, and a node that is neither."""
    owners = json.loads(cluster.require("explain", KEYS[0], "--json"))["owners"]
    names = [owner["name"] for owner in owners[:2]]
    first, second, other, *_ = sorted(cluster.members, key=lambda node: node.name not in names)
    return [first, second], other


def test_a_stopped_node_leaves_unless_that_is_turned_off(new_cluster):
    cluster = new_cluster(*CACHE)
    first, second = cluster.start(2)
    assert write(first, "value") == []
    stop(cluster, first)
    assert read(second) == {b"value"}
    [third] = cluster.start(1, "--leave-timeout", "off")
    stop(cluster, third)
    assert second.metrics()["topology_members"] == 2


@pytest.mark.parametrize("flags", [CACHE, ()], ids=["cache", "store"])
def test_joins_and_leaves_fail_no_atomic_command(new_cluster, flags):
    cluster = new_cluster(*flags)
    first, *others = cluster.start(3)
    script = "redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])"
    commands = [command for key in KEYS[:100] for command in (
        ("HSET", f"hash:{key}", "data", "value"), ("INCR", key), ("MULTI",), ("INCR", f"a:{key}"),
        ("INCR", f"b:{key}"), ("EXEC",), ("EVAL", script, 2, f"a:{key}", f"b:{key}"))]
    errors, rounds = [], []

    def send():
        with Connection(first.resp) as connection:
            errors.extend(each for each in connection.pipeline(commands)
                          if isinstance(each, ReplyError))
        rounds.append(1)

    with repeating(send):
        for _ in range(3):
            others += cluster.start(1)
            stop(cluster, others.pop(0))
    assert errors == []
    assert call(first.resp, "MGET", KEYS[0], f"a:{KEYS[0]}") == [
        b"%d" % len(rounds), b"%d" % (2 * len(rounds))]


def test_a_node_with_only_seeds_does_not_keep_the_others_from_forming(new_cluster):
    cluster = new_cluster()
    founders = cluster.create(3)
    for node in founders[:2]:
        cluster.launch(node)
    [joiner] = cluster.add(1)
    wait_until("a founder sees it", lambda: f'"{joiner.name}"' in founders[0].log())
    cluster.launch(founders[2])
    cluster.await_members()
    assert founders[0].metrics()["topology_members"] == 4


def test_no_increment_fails_while_three_nodes_shrink_to_one(new_cluster):
    cluster = new_cluster(*CACHE)
    staying, *leaving = cluster.start(3)
    replies = []
    with Connection(staying.resp) as connection:
        def increment():
            replies.extend(connection.pipeline([("INCR", key) for key in KEYS]))

        with repeating(increment):
            for node in leaving:
                stop(cluster, node)
    assert [reply for reply in replies if isinstance(reply, ReplyError)] == []
    assert read(staying) == {b"%d" % (len(replies) // len(KEYS))}


@pytest.mark.parametrize("flags", [CACHE, ()], ids=["joining", "replacing"])
@pytest.mark.parametrize("protocol", ["redis", "http"])
def test_a_restarted_node_holds_commands_until_it_is_a_member(new_cluster, flags, protocol):
    cluster = new_cluster(*flags)
    node, other, _ = cluster.start(3)
    assert write(other, "value") == []
    node.stop()
    node.start()

    def first_reply():
        with contextlib.suppress(ConnectionRefusedError):
            if protocol == "redis":
                return read(node)
            return {node.get(f"/v1/keys/{KEYS[0]}").encode()}

    assert wait_until("the node replies", first_reply, pause=0.01) == {b"value"}


@pytest.mark.parametrize("cause", ["signal", "command"])
def test_the_rebalancing_rate_does_not_hold_up_a_leaving_node(new_cluster, cause):
    # At this rate the handover would take over a minute.
    cluster = new_cluster(
        *CACHE, "--replicas", 1, "--rebalance-bandwidth", "64k", "--leave-timeout", "30s")
    staying, leaving = cluster.start(2)
    assert write(staying, "x" * 20_000) == []
    if cause == "signal":
        stop(cluster, leaving)
    else:
        cluster.forget(leaving)
        staying.require("leave", leaving.name, "--no-wait")
        assert leaving.wait(30) == 0
    assert read(staying) == {b"x" * 20_000}


def test_the_cluster_is_unhealthy_until_a_removal_has_restored_the_replicas(new_cluster):
    cluster = new_cluster(*CACHE)
    first, *_, lost = cluster.start(4)
    assert write(first, "x" * 20_000) == []
    first.require("config", "set", "rebalance-bandwidth", "64k")
    lost.kill()
    cluster.forget(lost)
    first.require("remove", lost.name, "--no-wait")
    wait_until("status names the missing replicas",
               lambda: "fewer than 3 replicas" in first.run("status")[1])
    assert first.run("status")[0] == 1
    first.require("config", "set", "rebalance-bandwidth", "1g")
    cluster.await_healthy()


def test_nodes_that_stop_together_do_not_wait_for_each_other(new_cluster):
    cluster = new_cluster(*CACHE, "--leave-timeout", "1h")
    stop(cluster, *cluster.start(4))


@pytest.mark.slow
@pytest.mark.root
def test_replacing_every_node_three_times_fails_no_request(tmp_path):
    hosts, seed = pathlib.Path("hosts"), "cache.test:7946"

    def publish(cluster):
        # The file is rewritten in one call, so that no lookup finds it empty.
        with hosts.open("r+") as file:
            file.write("".join(f"{node.ip} cache.test\n" for node in cluster.members).ljust(200))

    def start(cluster):
        number = next(cluster.numbers)
        node = Node(f"n{number}", tmp_path, "--seeds", seed, "--expect", 3, "--insecure")
        node.ip = f"127.0.1.{number}"
        node.command += ["--listen", node.ip, "--port", 7946]
        cluster.members.append(node)
        publish(cluster)
        return node

    def is_ready(node):
        node.require_running()
        code, output = run(BINARY, "ready", *node.command[2:])
        return code == 0 or Pending(output)

    def await_ready(node):
        wait_until(f"{node} is ready", lambda: is_ready(node), pause=0.25)

    def bench(test, *flags):
        [result] = json.loads(require(
            BINARY, "bench", "--server", seed, "--test", test, "--mode", "direct", "--keys", 5000,
            "--clients", 4, "--rounds", 1, "--seconds", 10, "--keep-keys", "--json", *flags))
        assert (result["errors"], result["misses"], result["wrong"]) == (0, 0, 0)

    def replace():
        hosts.touch()
        require("mount", "--bind", hosts, "/etc/hosts")
        with Cluster(directory=tmp_path) as cluster:
            for node in [cluster.launch(node) for node in [start(cluster) for _ in range(3)]]:
                await_ready(node)
            bench("get")
            with repeating(lambda: bench("get", "--skip-load")), repeating(lambda: bench("incr")):
                for _ in range(9):
                    await_ready(cluster.launch(start(cluster)))
                    stop(cluster, cluster.members[0])
            bench("get", "--skip-load")

    run_isolated(replace)


@pytest.mark.slow
def test_a_full_cache_grows_to_nine_shrinks_to_one_and_grows_again(new_cluster):
    cluster = new_cluster(*CACHE, "--max-memory", "16m")
    first, *_ = cluster.start(3)

    def fill():
        cluster.await_members()
        with Connection(first.resp) as connection:
            for _ in range(1000 * max(3, len(cluster.members))):
                connection.call("SET", os.urandom(8).hex(), os.urandom(8000))

    fill()
    cluster.add(6)
    fill()
    stop(cluster, *cluster.members[1:])
    assert call(first.resp, "DBSIZE") > 1000
    fill()
    cluster.add(2)
    fill()


@pytest.mark.slow
@pytest.mark.parametrize("failure", [signal.SIGKILL, signal.SIGSTOP])
def test_a_cache_heals_after_losing_two_owners(new_cluster, spawn, failure):
    cluster = new_cluster(*CACHE, "--auto-remove-after", "5s")
    cluster.start(6)
    lost, witness = two_owners(cluster)
    follower = spawn("watch", *witness.cli("watch"))
    wait_until("the follower has a change",
               lambda: not write(witness, "old") and KEYS[0] in follower.log())
    for node in lost:
        node.process.send_signal(failure)
    wait_until("the members are removed", lambda: witness.metrics()["topology_members"] == 4)
    wait_until("all keys can be read", lambda: read(witness) == {b"old", None}, 15)
    assert call(witness.resp, "GET", KEYS[0]) is None
    assert write(witness, "new") == []
    wait_until("the follower gets a gap", lambda: "gap:" in follower.log())
    if failure == signal.SIGSTOP:
        for node in lost:
            node.process.send_signal(signal.SIGCONT)
        wait_until("the nodes start again", lambda: all("rejoining" in n.log() for n in lost))
        cluster.await_members()
        assert read(lost[0]) == {b"new"}


@pytest.mark.slow
def test_survivors_without_a_council_majority_continue_if_allowed(new_cluster):
    cluster = new_cluster(*CACHE, "--auto-remove-after", "5s", "--auto-remove-quorum", "any")
    first, second, third = cluster.start(3)
    assert write(first, "old") == []
    for node in (second, third):
        node.kill()
    second.start()
    cluster.forget(third)
    cluster.add(1)
    wait_until("the keys are misses", lambda: read(first) == {None})
    cluster.await_members()
    assert write(second, "new") == []


@pytest.mark.slow
def test_a_restarted_seed_gives_up_its_own_cluster(new_cluster):
    cluster = new_cluster(*CACHE)
    [seed] = cluster.start(1)
    cluster.start(2)
    assert write(seed, "value") == []
    stop(cluster, seed)
    seed.start()
    cluster.members.append(seed)
    cluster.await_members()
    assert read(seed) == {b"value"}


@pytest.mark.slow
def test_a_node_that_restarts_during_its_leave_joins_again(new_cluster):
    cluster = new_cluster("--replicas", 2)
    first, second, third = cluster.start(3)
    assert write(first, "x" * 20_000) == []
    # A paused receiver holds up the leave.
    second.process.send_signal(signal.SIGSTOP)
    try:
        first.require("leave", third.name, "--no-wait")
        wait_until("the leave begins", lambda: first.metrics()["rebalance_remaining_moves"])
        third.kill()
        third.start()
        wait_until("the node recovers", lambda: "recovery-started" in third.log())
    finally:
        second.process.send_signal(signal.SIGCONT)
    wait_until("the leave ends", lambda: first.metrics()["topology_members"] == 2)
    cluster.await_members()
    assert read(third) == {b"x" * 20_000}


@pytest.mark.parametrize("persistent", [False, True], ids=["cache", "store"])
def test_a_pool_without_retries_loses_no_command_when_its_node_stops(new_cluster, persistent):
    cluster = new_cluster(*([] if persistent else CACHE), persistent=persistent)
    nodes = cluster.start(3)
    increments = []

    class Balanced(redis.Connection):
        """Connects to the first node that accepts, like a client of a name with many addresses."""

        def _connect(self):
            for node in nodes:
                self.port = node.resp
                with contextlib.suppress(ConnectionRefusedError):
                    return super()._connect()
            raise ConnectionRefusedError("no node accepts a connection")

    pool = redis.ConnectionPool(connection_class=Balanced, retry=Retry(NoBackoff(), 0))
    client = redis.Redis(connection_pool=pool)

    def increment(key):
        assert client.set("page", "x" * 10_000)
        increments.append(client.incr(key))

    keys = [f"counter{number}" for number in range(4)]
    with contextlib.ExitStack() as stack:
        for key in keys:
            stack.enter_context(repeating(functools.partial(increment, key), pause=0.001))
        wait_until("the clients are busy", lambda: len(increments) > 200)
        stop(cluster, nodes[0])
        before = len(increments)
        wait_until("the clients continue", lambda: len(increments) > before + 200, timeout=10)
    assert sum(map(int, client.mget(keys))) == len(increments)
