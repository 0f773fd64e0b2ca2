"""Upgrades of three nodes, as docs/operations/upgrades.md describes them."""

import json
import os
import random
import threading

import pytest

from harness import BINARY, ROOT, call, repeating, require, run, wait_until

COUNTERS = 16


@pytest.fixture
def old():
    """The binary that OLD names, or else that of the latest tag, or else the current one."""
    if os.environ.get("OLD"):
        return ROOT / os.environ["OLD"]
    code, tag = run("git", "-C", ROOT, "describe", "--tags", "--abbrev=0")
    commit = tag.strip()
    if code or not require(
            "git", "-C", ROOT, "diff", "--name-only", commit, "--", "Sources", "Package.swift"):
        return BINARY
    require("git", "clone", "--no-checkout", ROOT, "old")
    require("git", "-C", "old", "checkout", commit)
    require("make", "-C", "old", "release", timeout=3000)
    return os.path.abspath("old/.build/release/grepvine")


def shares_protocol(binary):
    """Whether nodes of the binary can share a cluster with the current ones."""
    first, second = (max(json.loads(require(each, "version", "--json"))["protocol_versions"])
                     for each in (binary, BINARY))
    return first == second


class Load:
    """Writes new keys, reads them back and increments counters, at the default level, QUORUM.

    Like a load balancer, it sends no request to a node that is being restarted. None may fail.
    """

    def __init__(self, nodes):
        self.nodes, self.rounds, self.lock = nodes, 0, threading.Lock()

    def ask(self, *command):
        with self.lock:
            return call(random.choice(self.nodes).resp, *command)

    def run_round(self):
        self.ask("SET", f"key:{self.rounds}", self.rounds)
        earlier = random.randint(0, self.rounds)
        assert self.ask("GET", f"key:{earlier}") == b"%d" % earlier
        assert self.ask("INCR", f"counter:{self.rounds % COUNTERS}") == self.rounds // COUNTERS + 1
        self.rounds += 1

    def use(self, nodes):
        with self.lock:
            self.nodes = nodes

    def advance(self):
        """Waits for 200 more rounds, so that every state of the cluster serves requests."""
        target = self.rounds + 200
        wait_until("the load has advanced", lambda: self.rounds >= target)

    def assert_stored_at(self, node):
        numbers = range(self.rounds)
        for batch in (numbers[start:start + 100] for start in numbers[::100]):
            values = call(node.resp, "MGET", *(f"key:{number}" for number in batch))
            assert values == [b"%d" % number for number in batch]
        for index in range(COUNTERS):
            assert int(call(node.resp, "GET", f"counter:{index}")) == len(numbers[index::COUNTERS])


@pytest.mark.slow
def test_no_request_fails_and_no_write_is_lost_in_an_upgrade_and_a_downgrade(new_cluster, old):
    def restart(node, binary):
        cluster.await_sync()
        wait_until(f"{node} is safe to stop",
                   lambda: cluster.run("check", "--safe-to-stop", node.name)[0] == 0)
        load.use([other for other in cluster.members if other is not node])
        assert node.stop() == 0
        load.advance()
        node.command[0] = node.binary = binary
        node.start()
        wait_until(f"{node} is ready", node.is_ready)
        load.use(cluster.members)
        load.advance()

    def assert_old_command_line_works(value):
        flags = ["--consistency", "quorum", "--server", first.address]
        for number in range(10):
            require(old, "set", f"old:{number}", value, *flags)
            assert require(old, "get", f"old:{number}", *flags).strip() == value

    if not shares_protocol(old):
        pytest.skip("this upgrade needs a stop of all nodes")
    cluster = new_cluster(persistent=True)
    first, second, third = cluster.start(3, binary=old)
    load = Load(cluster.members)
    with repeating(load.run_round, pause=0.002):
        load.advance()
        restart(first, BINARY)
        restart(first, old)
        for node in first, second, third:
            restart(node, BINARY)
        [new] = cluster.add(1)
        wait_until("a new node has joined", lambda: "topology-adopted" in new.log())
        assert_old_command_line_works("while partitions move")
        cluster.await_healthy()
        load.use(cluster.members)
        first.require("config", "set", "max-value-size", "4MB")
        load.advance()
        assert_old_command_line_works("in the upgraded cluster")
    for node in cluster.members:
        load.assert_stored_at(node)


@pytest.mark.slow
def test_nodes_of_another_protocol_refuse_each_other_until_all_are_upgraded(new_cluster, old):
    def upgrade(nodes):
        assert [node.stop() for node in nodes] == [0] * len(nodes)
        for node in nodes:
            node.command[0] = node.binary = BINARY
            node.start()

    if shares_protocol(old):
        pytest.skip("this upgrade can be a rolling one")
    cluster = new_cluster(persistent=True)
    first, second, third = cluster.start(3, binary=old)
    load = Load(cluster.members)
    for _ in range(50):
        load.run_round()
    upgrade([third])
    wait_until("the new node names the remedy", lambda: "stop all nodes" in third.log())
    wait_until("an old node names the cause", lambda: "unsupported gossip format" in first.log())
    load.use([first, second])
    for _ in range(50):
        load.run_round()
    upgrade([first, second, third])
    cluster.await_healthy()
    for node in cluster.members:
        load.assert_stored_at(node)
    for command in ["set key value", "get key", "grep value", "keys", "status", "members",
                    "topology", "explain key", "stats", "config list", "jobs", "del key"]:
        require(old, *command.split(), "--server", first.address)
