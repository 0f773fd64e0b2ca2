"""Exports, backups and copies of a cluster beside renames and moves (rule F7)."""

import itertools
import json
import subprocess

import pytest

from harness import Connection, call, repeating

ITEMS = [f"item{number:02}" for number in range(30)]


def fill(redis):
    """Writes the keys that will move, behind more data than a pipe and one batch hold."""
    redis.pipeline([("SET", f"k/page{number}", "x" * 4000) for number in range(300)])
    redis.pipeline([("SET", f"k/todo{item}", item) for item in ITEMS])
    redis.pipeline([("RPUSH", "k/a-list", "first"), ("RPUSH", "k/z-list", *ITEMS)])
    redis.pipeline([("SADD", "k/z-set", *ITEMS), ("SET", "k/z-key", "moved")])


@pytest.mark.parametrize("count, down", [(1, 0), (3, 1)])
def test_an_export_has_what_moves_behind_it_and_is_imported(new_cluster, spawn, count, down):
    nodes = new_cluster().start(count)
    node = nodes[0]
    with Connection(node.resp) as redis:
        fill(redis)
        for stopped in nodes[count - down:]:
            stopped.kill()
        export = spawn("export", *node.cli("export"), stdout=subprocess.PIPE)
        first = export.process.stdout.readline()
        for item in ITEMS:
            redis.pipeline([
                ("RENAME", f"k/todo{item}", f"k/done{item}"), ("SMOVE", "k/z-set", "k/a-set", item),
                ("LMOVE", "k/z-list", "k/a-list", "LEFT", "RIGHT")])
        assert redis.call("MOVE", "k/z-key", 3) == 1
        text = first + export.process.stdout.read()
        assert export.wait() == 0
        keys = [json.loads(line)["$key"] for line in text.splitlines()]
        assert keys.count("k/a-list") == 2 and "@db3/k/z-key" in keys

        with open("keys.export", "wb") as file:
            file.write(text)
        node.require("import", "keys.export", "--prefix", "copy/")
        expected = [item.encode() for item in ITEMS]
        assert redis.call("MGET", *(f"copy/k/done{item}" for item in ITEMS)) == expected
        assert redis.call("LRANGE", "copy/k/a-list", 1, -1) == expected
        assert sorted(redis.call("SMEMBERS", "copy/k/a-set")) == expected


def test_an_export_has_the_keys_that_blocks_and_scripts_rename(new_cluster, spawn):
    node = new_cluster().start(3)[0]
    script = "redis.call('SET', KEYS[2], redis.call('GETDEL', KEYS[1]))"
    with Connection(node.resp) as redis:
        fill(redis)
        export = spawn("export", *node.cli("export"), stdout=subprocess.PIPE)
        first = export.process.stdout.readline()
        for number, item in enumerate(ITEMS):
            old, new = f"k/todo{item}", f"k/done{item}"
            redis.pipeline([
                [("COPY", old, new), ("DEL", old)],
                [("MULTI",), ("SET", new, item), ("DEL", old), ("EXEC",)],
                [("EVAL", script, 2, old, new)],
            ][number % 3])
        lines = (first + export.process.stdout.read()).splitlines()
        assert export.wait() == 0
        assert {json.loads(line)["$key"] for line in lines} >= {f"k/done{item}" for item in ITEMS}


def test_a_backup_ends_beside_moves_that_never_do(new_cluster):
    node = new_cluster().start(3)[0]
    numbers = itertools.count()
    with Connection(node.resp) as redis:
        def move():
            for one, other in ("za", "az"):
                redis.call("RENAME", f"k/{one}-key", f"k/{other}-key")
                redis.call("LMOVE", f"k/{one}-list", f"k/{other}-list", "LEFT", "RIGHT")
                redis.call("SET", f"k/new{next(numbers)}", 1)

        fill(redis)
        with repeating(move):
            node.require("backup", "create", "backup", "--prefix", "k/")
        redis.call("FLUSHALL")
        node.require("restore", "backup")
        assert b"moved" in redis.call("MGET", "k/a-key", "k/z-key")
        restored = redis.call("LRANGE", "k/a-list", 0, -1) + redis.call("LRANGE", "k/z-list", 0, -1)
        assert {item.decode() for item in restored} == {"first", *ITEMS}


def test_a_copy_of_a_cluster_has_the_databases_of_which_its_node_owns_nothing(new_cluster):
    source = new_cluster("--replicas", 1).start(3)[0]
    target = new_cluster().start(1)[0]
    with Connection(source.resp) as redis:
        for database in range(16):
            redis.pipeline([("SELECT", database), ("SET", f"k{database}", 1)])
    report = target.require("import", "--from", f"redis://127.0.0.1:{source.resp}", "--json")
    assert json.loads(report)["copied"] == 16 and call(target.resp, "GET", "k0") == b"1"


def test_a_restore_leaves_the_tags_in_a_value_as_they_are(new_cluster):
    """Another header in front of them would revive a value that has been invalidated."""
    [node] = new_cluster().start(1)
    header = b'"$grepvine":"<#>\\t' + b"#" * 32 + b'prices"'
    values = {"object": b"{" + header + b',"price":1}', "text": b"lamp\n" + header + b"<#>"}
    with Connection(node.resp) as redis:
        redis.pipeline([("SET", key, value) for key, value in values.items()])
        node.require("backup", "create", "backup")
        redis.call("FLUSHALL")
        node.require("restore", "backup")
        assert redis.call("MGET", *values) == list(values.values())
