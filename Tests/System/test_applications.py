"""Job queues and caches with a day's data, whose libraries send large blocks and long scripts."""

import socket
import struct
import time

import pytest

from harness import ROOT, Connection, ReplyError, call, encode, installing, require, wait_until


@pytest.mark.slow
@pytest.mark.parametrize("node_count", [1, 3, 5])
@pytest.mark.parametrize("name", ["BullMQ addBulk", "RQ Queue.empty", "cacheops save"])
def test_bulk_call_succeeds_with_default_settings(new_cluster, name, node_count):
    python = installing.environment("applications")
    node = new_cluster().start(node_count)[0]
    require(python, "-B", ROOT / "Tests/System/bulk_calls.py", name, node.resp, timeout=300)


@pytest.mark.parametrize("node_count", [1, 3])
def test_other_keys_are_served_until_an_endless_script_is_stopped(new_cluster, node_count):
    node = new_cluster().start(node_count, "--script-time-limit", "2s")[0]
    with Connection(node.resp) as looping, Connection(node.resp) as other:
        script = "redis.call('SET', KEYS[1], 'written') while true do end"
        looping.socket.sendall(encode("EVAL", script, 1, "locked"))
        while not node.metrics()["transaction_long_runs_total"]:
            assert other.call("SET", "free", 0) == b"OK"
        assert other.call("EVAL", "return redis.call('INCR', KEYS[1])", 1, "count") == 1
        assert "cmd=eval" in other.call("CLIENT", "LIST").decode()
        reply = looping.reply()
        assert isinstance(reply, ReplyError) and "script-time-limit" in str(reply)
    assert call(node.resp, "GET", "locked") is None


def test_a_run_completes_whenever_its_connection_is_reset(new_cluster):
    [node] = new_cluster().start(1, "--script-time-limit", "60s")
    script = "for i = 1, 3e6 do end return redis.call('INCR', KEYS[1])"
    for milliseconds in range(40):
        with Connection(node.resp) as connection:
            connection.socket.sendall(encode("EVAL", script, 2, "a", "b"))
            # The delay varies the stage of the run at which the reset arrives.
            time.sleep(milliseconds / 1000)
            no_linger = struct.pack("ii", 1, 0)
            connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, no_linger)
    wait_until("every script has run once", lambda: call(node.resp, "GET", "a") == b"40")
    assert call(node.resp, "EVAL", "for i = 1, 3e7 do end return 1", 2, "a", "b") == 1
