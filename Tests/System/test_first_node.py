"""A first node, which has neither seeds nor a data directory, returns under another name."""

import pytest

from harness import Failure, Node, call, wait_until


def return_renamed(cluster, cores=1):
    """Takes a lock in a cluster of three processes, and returns the first one's successor."""
    [first] = cluster.start(1, cores=cores)
    second, _ = cluster.start(2, cores=cores)
    second.require("set", "lock", "old")
    first.kill()
    cluster.forget(first)
    return cluster.launch(Node(
        "renamed", cluster.directory, *cluster.flags, cores=cores,
        ports=(first.rpc, first.resp, first.http)))


def await_old_key(node):
    wait_until("it serves the old cluster's key",
               lambda: node.run("get", "lock")[1].strip() == "old")


def test_in_a_cache_it_joins_its_old_cluster(new_cluster):
    renamed = return_renamed(new_cluster("--eviction", "s3fifo"))
    await_old_key(renamed)
    assert call(renamed.resp, "SET", "lock", "new", "NX") is None


@pytest.mark.slow
def test_all_its_cores_join(new_cluster):
    cluster = new_cluster("--eviction", "s3fifo", "--resp-mode", "cluster", timeout=300)
    renamed = return_renamed(cluster, cores=2)
    await_old_key(renamed)
    wait_until("both cores are members", lambda: {"renamed-1", "renamed-2"} <= set(
        cluster.members[0].run("topology")[1].split()))


def test_in_a_store_it_refuses_writes_and_names_the_remedy(new_cluster):
    cluster = new_cluster()
    renamed = return_renamed(cluster)
    wait_until("it defers",
               lambda: "second cluster" in getattr(renamed.is_ready(), "reason", ""))
    for command in (("SET", "lock", "new", "NX"), ("SET", "key", "value"), ("INCR", "counter"),
                    ("MSET", "a", 1, "b", 2), ("EVAL", "redis.call('DEL', KEYS[1])", 1, "a")):
        with pytest.raises(Failure, match="restart this node with --seeds"):
            call(renamed.resp, *command)
    assert call(renamed.resp, "GET", "key") is None, "its keys can still be read"
    renamed.require("export", "keys.export")
    assert [call(node.resp, "GET", "lock") for node in cluster.members] == [b"old", b"old"]
