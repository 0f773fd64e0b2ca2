"""`grepvine grep --delete` and `--expire` on three nodes, while nodes are killed."""

import json
import random
import re
import signal
import subprocess

import pytest

from harness import Connection, call, repeating, wait_until

TIMEOUT = 1200
SMALL = 4000


@pytest.fixture(params=[SMALL, pytest.param(1_000_000, marks=pytest.mark.slow)])
def keys(request):
    """The documents with even indexes contain "needle", and the others "hay"."""
    return [f"doc/{number:09}" for number in range(request.param)]


@pytest.fixture
def cluster(new_cluster, keys):
    cluster = new_cluster("--enable-chaos", persistent=True, timeout=TIMEOUT)
    with Connection(cluster.start(3)[0].resp) as connection:
        for batch in batches(keys):
            commands = [("SET", key, f"{'hay' if index % 2 else 'needle'}-{'x' * 100}")
                        for index, key in enumerate(batch)]
            wait_until("a batch is stored", lambda: set(connection.pipeline(commands)) == {b"OK"})
    if len(keys) == SMALL:
        # The delay makes a small job last for seconds on any machine, so that a fault can hit it.
        for node in cluster.members:
            node.require("chaos", "set", "--delay", "75ms", "--direction", "out")
    return cluster


def batches(keys):
    return (keys[start:start + 1000] for start in range(0, len(keys), 1000))


def matching(node, pattern):
    code, output = node.run(
        "grep", "-l", pattern, "--consistency", "quorum", "--timeout", "10m", timeout=TIMEOUT)
    assert code <= 1, output[-500:]
    return set(output.split()) if code == 0 else set()


def start_job(spawn, node, *arguments):
    """Returns the running command, the number that it has counted, and the ID of its job."""
    command = spawn("grep", *node.cli("grep", *arguments, "--yes", "--json", "--timeout", "10m"),
                    stdout=subprocess.PIPE)
    started = wait_until("the job starts", lambda: re.match(r"(\S+) .*\njob (\S+) ", command.log()))
    return command, int(started[1].replace(",", "")), started[2]


def show(node, job):
    status, _, body = node.request("GET", f"/v1/jobs/{job}")
    return json.loads(body) if status == 200 else {"applied": 0, "state": "unknown"}


def test_a_deletion_survives_a_kill_and_spares_values_that_no_longer_match(cluster, keys, spawn):
    first, second, victim = cluster.members
    targets, written, uncertain = random.sample(keys[::2], len(keys) // 10), {}, set()

    def overwrite():
        for node in first, second:
            commands = [("SET", targets.pop(), value)
                        for value in ["needle-new", "hay-new"] * 10 if targets]
            with Connection(node.resp) as connection:
                for (_, key, value), reply in zip(commands, connection.pipeline(commands)):
                    (written.setdefault(value, set()) if reply == b"OK" else uncertain).add(key)

    command, count, job = start_job(spawn, first, "needle", "--delete")
    assert count == len(keys) // 2
    with repeating(overwrite, pause=0.02):
        wait_until("a tenth is deleted", lambda: show(first, job)["applied"] > count / 10, TIMEOUT)
        victim.kill()
        assert show(first, job)["state"] != "completed"
        for node in first, second:
            node.require("chaos", "heal")
        wait_until("n3 is dead", lambda: "dead" in first.run("members")[1])
        victim.start()
        assert command.wait(TIMEOUT) == 0
    cluster.await_healthy()
    assert not matching(second, "needle-x")
    assert matching(second, "hay-x") == set(keys[1::2])
    assert matching(second, "hay-new") - uncertain == written["hay-new"]
    assert matching(second, "needle-new") - uncertain < written["needle-new"]
    assert 0 < json.load(command.process.stdout)["applied"] <= count + len(written["needle-new"])


def test_an_expiry_job_survives_its_command_and_a_restart_of_all_nodes(cluster, keys, spawn):
    nodes = cluster.members
    command, _, job = start_job(spawn, nodes[0], "hay-x", "--expire", "1d")
    wait_until("the job advances", lambda: show(nodes[0], job)["applied"] > 0, TIMEOUT)
    command.stop(signal.SIGINT)
    assert f"jobs cancel {job}" in command.log()
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    cluster.await_healthy()
    wait_until("the job ends", lambda: show(nodes[1], job)["state"] == "completed", TIMEOUT)
    with Connection(nodes[2].resp) as connection:
        for batch in batches(keys[1::2]):
            seconds = connection.pipeline([("TTL", key) for key in batch])
            assert 80_000 < min(seconds) <= max(seconds) < 90_000


def test_documents_go_while_clients_write_them_without_a_pause(new_cluster):
    first, second, _ = new_cluster().start(3)
    visit = """
        if redis.call('EXISTS', KEYS[1]) == 1 then redis.call('HINCRBY', KEYS[1], 'visits', 1) end"""
    with Connection(second.resp) as connection:
        connection.pipeline([("SET", "text", "ada 0"), ("SET", "sliding", "ada"),
                             ("HSET", "session", "name", "ada"), ("ZADD", "ranks", 0, "ada", 0, "bob"),
                             ("RPUSH", "queue", "bob", "ada", "eve")])

        def write():
            connection.pipeline([
                ("SET", "text", f"ada {random.random()}", "XX"), ("EXPIRE", "sliding", 600),
                ("EVAL", visit, 1, "session"), ("ZADD", "ranks", "XX", "INCR", 1, "ada"),
                ("LMOVE", "queue", "queue", "LEFT", "RIGHT")])

        with repeating(write):
            assert "5 of 5 documents deleted" in first.require("grep", "ada", "--delete", "--yes")
        assert connection.call("EXISTS", "text", "sliding", "session") == 0
        assert connection.call("ZRANGE", "ranks", 0, -1) == [b"bob"]
        assert sorted(connection.call("LRANGE", "queue", 0, -1)) == [b"bob", b"eve"]


def test_a_hash_holds_many_documents_until_its_last_match_is_gone(new_cluster):
    """A job that resumed in between would take the rest of the hash for one document."""
    node, *_ = nodes = new_cluster("--enable-chaos").start(3)
    fields = [(f"order{number}", "ada" if number < 150 else "bob") for number in range(200)]
    call(node.resp, "HSET", "owners", *(word for field in fields for word in field))
    for each in nodes:
        each.require("chaos", "set", "--delay", "50ms", "--direction", "out")
    node.require("grep", "ada", "--delete", "--yes", "--no-wait")
    sizes = set()

    def has_ended():
        sizes.add(call(node.resp, "HLEN", "owners"))
        return 50 in sizes

    wait_until("the matches are gone", has_ended)
    assert [size for size in sizes if size <= 128] == [50]


def test_a_path_that_names_fields_of_a_hash_agrees_with_the_search(new_cluster):
    [node] = new_cluster().start(1)
    for status in "active", "closed":
        call(node.resp, "HSET", status, "profile", json.dumps({"status": status}), "cart", "[1]")

    def delete(path):
        return node.run("grep", "--json-path", path, "--delete", "--yes", "--json")

    code, output = delete('$.profile.status == "closed" && $.cart[0] == 1')
    assert code == 1 and '"untested_values":1' in output
    assert delete('$.profile.status != "active"')[0] == 0
    assert delete("!$.profile")[0] == 1
    assert [call(node.resp, "HLEN", key) for key in ("active", "closed")] == [2, 0]
    assert delete("!$.*.status")[0] == 0
    assert call(node.resp, "HKEYS", "active") == [b"profile"]
