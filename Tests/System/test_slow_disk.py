"""Nodes whose syncs are slow or never end, or which have few file descriptors."""

import os
import resource
import time

import pytest

from harness import Connection, call, require, wait_until

SHIM = """
#include <stdlib.h>
#include <unistd.h>

int fdatasync(int file) {
    int ticks = 100 * atoi(getenv("SYNC_SECONDS"));
    while (ticks-- > 0 && access(getenv("SYNC_SWITCH"), F_OK) == 0) usleep(10000);
    return 0;
}

int fsync(int file) { return fdatasync(file); }
"""


@pytest.fixture
def switch(tmp_path):
    """Syncs are slow while this file exists."""
    return tmp_path / "slow"


@pytest.fixture
def slow_disk(tmp_path, switch):
    """Returns a function that gives the options of a node whose slow syncs take some seconds."""
    source, library = tmp_path / "sync.c", tmp_path / "sync.so"
    source.write_text(SHIM)
    require("clang", "-shared", "-fPIC", "-o", library, source)
    return lambda seconds: dict(persistent=True, env=os.environ | dict(
        LD_PRELOAD=str(library), SYNC_SWITCH=str(switch), SYNC_SECONDS=str(seconds)))


@pytest.mark.slow
@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_hung_disk_is_reported_and_ends_the_process(new_cluster, slow_disk, switch, is_stopped):
    [node] = new_cluster().start(1, **slow_disk(3600))
    switch.touch()
    call(node.resp, "SET", "key", "value")
    wait_until("status reports it", lambda: "disk does not respond" in node.run("status")[1], 20)
    assert node.metrics()["disk_sync_age_seconds"] >= 5
    if is_stopped:
        node.process.terminate()
    assert node.wait(40) == 5
    assert "disk-failed" in node.log()


@pytest.mark.slow
def test_a_long_checkpoint_that_progresses_is_no_failure(new_cluster, slow_disk, switch):
    [node] = new_cluster("--fsync", "off").start(1, **slow_disk(17))
    switch.touch()
    node.process.terminate()
    assert node.wait(300) == 0


@pytest.mark.slow
def test_ping_and_gossip_are_answered_during_a_join(new_cluster, slow_disk, switch):
    cluster = new_cluster()
    peer, _ = cluster.start(2)
    [node] = cluster.start(1, **slow_disk(3))
    switch.touch()
    cluster.add(1)
    wait_until("the state is being written", (node.data / "state.tmp").exists)
    for _ in range(100):
        start = time.monotonic()
        assert call(node.resp, "PING") == b"PONG"
        assert time.monotonic() - start < 1.5
        assert peer.metrics()['members{state="suspect"}'] == 0
        time.sleep(0.1)
    switch.unlink()
    cluster.await_healthy()


@pytest.mark.parametrize("policy", ["always", "batch", "off"])
def test_large_values_do_not_use_up_the_descriptors(new_cluster, slow_disk, policy):
    cluster = new_cluster("--max-memory", "64m", "--fsync", policy)
    [node] = cluster.start(1, **slow_disk(0))
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (256, 256))
    values = [os.urandom(size) for size in [140_000, 100] * 300]
    with Connection(node.resp) as connection:
        for key, value in enumerate(values):
            connection.call("SET", key, value)
    node.kill()
    node.start()
    wait_until("the node is ready", node.is_ready)
    assert all(call(node.resp, "GET", key) == value for key, value in enumerate(values))


def test_a_lack_of_descriptors_is_not_called_a_full_disk(new_cluster):
    [node] = new_cluster("--max-memory", "64m").start(1, persistent=True)
    with Connection(node.resp) as connection:
        connection.call("SET", "small", "value")
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, 3))
        [reply] = connection.pipeline([("SET", "large", os.urandom(140_000))])
    assert "too many files are open" in reply
