"""Copies real Redis and Valkey servers into three nodes. The slow tests need micromamba."""

import json
import os
import pathlib
import signal
import time

import pytest
import redis

from harness import BINARY, HOST, free_port, require, wait_until

from . import dataset
from .servers import CONDA_FORGE, Copy, Server, connect, source_cluster


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


@pytest.fixture
def cluster(new_cluster):
    return new_cluster()


@pytest.fixture
def nodes(cluster):
    return cluster.start(3)


@pytest.fixture
def copy(cluster):
    return lambda *arguments, **variables: cluster.launch(Copy(*arguments, **variables))


def differences(sources, node):
    return dataset.differences([source.client for source in sources], connect(node.resp))[:20]


def fill(server, count):
    dataset.load(server.client, (("SET", f"key:{n}", f"{n:0100}") for n in range(count)))


def slow_copy(copy, node, source, *flags):
    """Starts a copy of 500 keys per second, and returns once the source is being read."""
    before = source.info("cmdstat_dump")
    running = copy(node, source.url, "--overwrite", "--rate", 500, *flags)
    wait_until("the copy has begun", lambda: source.info("cmdstat_dump") != before, pause=0.02)
    return running


@pytest.mark.parametrize("kind, scale", [
    ("redis-debian", 2000), *(slow(kind, 200_000) for kind in ["redis-debian", *CONDA_FORGE])])
def test_every_key_value_and_expiry_of_a_server_is_copied(cluster, nodes, copy, kind, scale):
    source = cluster.launch(Server(kind))
    dataset.load(source.client, dataset.commands(scale))
    if dataset.knows(source.client, "HPEXPIREAT"):
        dataset.load(source.client, dataset.field_expiries())
    for database in range(1, 16):
        connect(source.port, db=database).set("plain:1", database)
    copy(nodes[0], source.url).ends(0)
    assert not differences([source], nodes[1])
    for database in range(1, 16):
        assert connect(nodes[2].resp, db=database).get("plain:1") == b"%d" % database

    assert "--overwrite" in copy(nodes[0], source.url).ends(2).errors
    source.ask("SET", "list:large", "now a string")
    source.ask("RENAME", "set:large", "plain:0")
    connect(nodes[0].resp).delete("set:large")
    copy(nodes[0], f"{source.url}/0", "--overwrite").ends(0)
    assert not differences([source], nodes[1])


@pytest.mark.parametrize("kind", ["redis-debian", slow("redis"), slow("valkey")])
def test_a_cluster_is_copied_completely_unless_a_slot_moves_or_is_down(cluster, nodes, copy, kind):
    first, second, third, replica = source_cluster(cluster, kind)
    owners = [first] * 5461 + [second] * 5462 + [third] * 5461
    by_owner = {first: [], second: [], third: []}
    for command in dataset.commands(2000):
        key = command[{"XGROUP": 2, "XREADGROUP": -2}.get(command[0], 1)]
        by_owner[owners[redis.crc.key_slot(os.fsencode(key))]].append(command)
    for source, commands in by_owner.items():
        dataset.load(source.client, commands)
    result = json.loads(copy(nodes[0], replica.url, "--json").ends(0).output)
    assert result["copied"] == sum(source.ask("DBSIZE") for source in by_owner)
    assert not differences(by_owner, nodes[1])

    slot = next(n for n in range(5461) if not first.ask("CLUSTER", "COUNTKEYSINSLOT", n))
    first.ask("CLUSTER", "SETSLOT", slot, "MIGRATING", second.id)
    assert "being migrated" in copy(nodes[0], third.url, "--overwrite").ends(3).errors
    first.ask("CLUSTER", "SETSLOT", slot, "STABLE")
    running = slow_copy(copy, nodes[0], first)
    running.process.send_signal(signal.SIGSTOP)
    second.ask("CLUSTER", "SETSLOT", slot, "IMPORTING", first.id)
    for source in second, first:
        source.ask("CLUSTER", "SETSLOT", slot, "NODE", second.id)
    running.process.send_signal(signal.SIGCONT)
    assert "slots changed" in running.ends(3).errors
    third.kill()
    assert "5461 of 16384" in copy(nodes[0], second.url, "--overwrite").ends(3).errors


@pytest.mark.slow
def test_a_copy_and_a_dry_run_name_what_cannot_be_copied(cluster, nodes, copy):
    source = cluster.launch(Server("redis", "--databases", 20))
    dataset.load(source.client, [
        ("SET", "good", 1), ("VADD", "vectors", "VALUES", 2, 1, 2, "a"), ("ARSET", "a", 0, "x"),
        ("SET", "long", b"x" * (9 << 20)), ("RPUSH", "wide", "a", b"x" * (9 << 20)),
        ("SET", "huge", os.urandom(21 << 20)), ("SET", "", 1), ("SET", "@db1/a", 1),
        ("XADD", "s", "IDMP", "p", "i", "*", "f", "v"), ("XGROUP", "CREATE", "s", "g", 0),
        ("XREADGROUP", "GROUP", "g", "ada", "STREAMS", "s", ">"),
        ("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() end)")])
    entry = source.ask("XRANGE", "s", "-", "+")[0]
    source.ask("XNACK", "s", "g", "FAIL", "IDS", 1, entry[0])
    connect(source.port, db=19).set("far", 1)
    named = ['"vectors" (vectorset', '"a" (array', '"long" (string', '"wide" (list',
             '"huge" (string', '"" (string', '"@db1/a" (string', '"far" (string, database 19',
             'function library "lib"']
    target = connect(nodes[0].resp)
    for flags, keys in (["--dry-run"], []), ([], [b"good", b"s"]):
        ended = copy(nodes[0], source.url, "--max-key-size", "20m", *flags).ends(3)
        assert not [text for text in named if text not in ended.errors]
        assert "2 keys" in ended.output and sorted(dataset.scan(target, "SCAN")) == keys
    # The entry that XNACK released can be claimed.
    assert target.execute_command("XAUTOCLAIM", "s", "g", "bob", 3_600_000, 0)[1] == [entry]


@pytest.mark.parametrize("kind", ["redis-debian", slow("valkey")])
def test_a_copy_survives_one_dead_node_and_reports_worse_faults(cluster, nodes, copy, kind):
    source = cluster.launch(Server(kind))
    fill(source, 3000)
    running = slow_copy(copy, nodes[0], source)
    running.process.send_signal(signal.SIGINT)
    assert "interrupted" in running.ends(3).errors

    connect(nodes[1].resp).flushall()
    start = time.monotonic()
    running = slow_copy(copy, nodes[0], source)
    # The command learns of the other nodes only with its first write.
    wait_until("a key has arrived", lambda: dataset.scan(connect(nodes[1].resp), "SCAN"))
    nodes[0].kill()
    source.ask("CLIENT", "KILL", "TYPE", "normal")
    running.ends(0)
    assert time.monotonic() - start > 5.5, "--rate must limit the copy"
    assert not differences([source], nodes[1])

    running = slow_copy(copy, nodes[1], source, "--retry-for", "2s")
    nodes[2].kill()
    assert "does not accept writes" in running.ends(3).errors
    running = slow_copy(copy, nodes[1], source, "--dry-run")
    source.kill()
    assert "incomplete" in running.ends(3).output
    copy(nodes[1], source.url, "--overwrite").ends(4)


@pytest.mark.parametrize("kind, host", [("redis-debian", HOST), slow("valkey", "[::1]")])
def test_a_copy_obeys_tls_users_and_tokens_and_prints_no_password(cluster, copy, certs, kind, host):
    def printed(code, login, *flags, ca="source", **variables):
        ended = copy(
            node, f"rediss://{login}{host}:{port}", "--tls-ca", certs / "ca.pem", "--from-ca",
            f"{ca}/ca.pem", "--from-cert", "source/admin.pem", "--from-key", "source/admin-key.pem",
            *flags, GREPVINE_TOKEN=token, **variables).ends(code)
        assert "ss/word" not in ended.output + ended.errors
        return ended.output + ended.errors

    [node], port = cluster.start(1, tls_dir=certs), free_port()
    token = node.create_token("write", "--prefix", "team/")
    require(BINARY, "certs", "create", tls := pathlib.Path("source").resolve())
    source = cluster.launch(Server(
        kind, "--tls-port", port, "--bind", HOST, "-::1", "--tls-cert-file", tls / "node.pem",
        "--tls-key-file", tls / "node-key.pem", "--tls-ca-cert-file", tls / "ca.pem"))
    source.ask(
        "ACL", "SETUSER", "copier", "on", ">p@ss/word", "~*", "+info", "+select", "+scan", "+type",
        "+memory|usage", "+multi", "+exec", "+pexpiretime", "+dump", "+cluster|slots",
        "+cluster|nodes", "+function|list")
    source.ask("MSET", "team/a", 1, "other", 1)
    source.ask("RPUSH", "team/list", *range(50000))
    source.ask("ACL", "SETUSER", "default", "off")
    pathlib.Path("password").write_text("p@ss/word\n")

    login, own = "copier:p%40ss/word@", ["--match", "team/*"]
    assert "may not list" in printed(2, login)
    assert "copied 2 keys" in printed(0, login, *own)
    assert '"other" (string' in printed(
        3, "copier@", "--overwrite", GREPVINE_FROM_PASSWORD="p@ss/word")
    assert "copied 3 keys" in printed(
        0, "copier@", "--prefix", "team/old/", "--from-password-file", "password")
    assert "password is wrong" in printed(2, "copier:miss/word@", *own)
    assert "NOAUTH" in printed(2, "", *own)
    assert "certificate" in printed(4, login, *own, ca=certs)


@pytest.mark.slow
def test_a_million_keys_are_copied(cluster, nodes, copy):
    source = cluster.launch(Server("valkey"))
    fill(source, 1_000_000)
    for flags in ["--dry-run"], []:
        result = json.loads(copy(nodes[0], source.url, "--json", *flags).ends(0).output)
        assert result["copied"] >= 1_000_000
        print(*flags, f"{result['copied'] / result['seconds']:,.0f} keys/s")
