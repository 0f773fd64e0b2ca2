"""Corrupt or missing records are never served as data (docs/design/storage.md)."""

import contextlib
import os
import re
import shutil
import threading
from random import Random

import pytest

from harness import BINARY, Connection, call, free_port, repeating, require, run, wait_until

OLD, NEW, LAST = b"role=admin", b"role=none, until further notice", b"the last write"
OTHERS = 100


def fill(node):
    with Connection(node.resp) as connection:
        connection.call("CONSISTENCY", "ALL")
        connection.call("SET", "account", OLD)
        connection.call("SET", "account", NEW)
        for number in range(OTHERS):
            connection.call("SET", f"key:{number}", f"value {number}")
        connection.call("SET", "last", LAST)


def find(node, text):
    """Returns the log file that has the text, and its offset there."""
    [found] = [(path, data.find(text)) for path in node.data.rglob("*.records")
               if text in (data := path.read_bytes())]
    return found


def overwrite(path, offset, data):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)
    return path


def flip(path, offset):
    return overwrite(path, offset, bytes([path.read_bytes()[offset] ^ 1]))


def remove(path):
    path.unlink() if path.is_file() else shutil.rmtree(path)
    return path


def truncate(path, size):
    os.truncate(path, size)
    return path


# Each damages a data directory, and returns the file that the error must name.
FAULTS = {
    "record": lambda node: flip(*find(node, NEW)),
    "last record": lambda node: flip(*find(node, LAST)),
    "header": lambda node: flip(find(node, NEW)[0], 9),
    "zeroed header": lambda node: overwrite(find(node, NEW)[0], 0, bytes(4096)),
    "removed log": lambda node: remove(find(node, NEW)[0]),
    "truncated log": lambda node: truncate(*find(node, NEW)),
    "emptied log": lambda node: truncate(find(node, NEW)[0], 0),
    "checkpoint": lambda node: flip(node.data / "records/checkpoint", 30),
    "removed checkpoint": lambda node: remove(node.data / "records/checkpoint"),
    "removed records": lambda node: remove(node.data / "records"),
    "removed state": lambda node: remove(node.data / "state"),
}
LOSES_FILE = "removed log", "truncated log", "emptied log", "removed records"


def assert_refuses(nodes, name):
    for _ in range(2):
        starts = [len(node.log()) for node in nodes]
        for node in nodes:
            node.start()
        for node, start in zip(nodes, starts, strict=True):
            assert node.wait() == 2
            message = node.log()[start:].splitlines()[-1]
            assert name in message and "--recover" in message


def assert_accepts_loss(cluster, nodes):
    """Starts the nodes with --recover, and then without it."""
    for node in nodes:
        node.command.append("--recover")
        node.start()
    cluster.await_ready()
    cluster.members[0].require("set", "written", "later")
    for node in nodes:
        assert node.stop() == 0
        node.command.remove("--recover")
        node.start()
        cluster.await_ready()
    assert cluster.members[0].require("get", "written").strip() == "later"


@pytest.mark.parametrize("stop", ["kill", "stop"])
@pytest.mark.parametrize("fault", FAULTS)
def test_a_single_node_refuses_damage_until_the_loss_is_accepted(new_cluster, fault, stop):
    cluster = new_cluster(persistent=True)
    [node] = cluster.start(1)
    fill(node)
    getattr(node, stop)()
    assert_refuses([node], FAULTS[fault](node).name)
    assert_accepts_loss(cluster, [node])
    if fault not in LOSES_FILE:
        assert call(node.resp, "EXISTS", *(f"key:{number}" for number in range(OTHERS))) == OTHERS


@pytest.mark.parametrize("garbage", [b"", b"\xff" * 100])
def test_a_torn_end_of_the_log_is_normal(new_cluster, garbage):
    cluster = new_cluster(persistent=True)
    [node] = cluster.start(1)
    fill(node)
    node.stop()
    node.start()
    cluster.await_ready()
    call(node.resp, "SET", "torn", "a write that is interrupted")
    node.kill()
    path, offset = find(node, b"interrupted")
    overwrite(path, offset, bytes(4096))
    overwrite(path, offset + 512, garbage)
    for stop in node.kill, node.stop, node.kill:
        node.start()
        cluster.await_ready()
        assert call(node.resp, "MGET", "account", "last", "torn") == [NEW, LAST, None]
        stop()


@pytest.mark.parametrize("fault", ["record", "directory"])
def test_a_member_with_the_only_replica_refuses_damage(new_cluster, fault):
    cluster = new_cluster("--replicas", 1, persistent=True)
    nodes = cluster.start(2)
    fill(nodes[0])
    [owner] = [node for node in nodes
               if any(NEW in path.read_bytes() for path in node.data.rglob("*.records"))]
    owner.kill()
    assert_refuses([owner], (remove(owner.data) if fault == "directory" else
                             flip(*find(owner, NEW))).name)
    assert_accepts_loss(cluster, [owner])


def test_a_process_with_two_cores_refuses_damage(new_cluster):
    cluster = new_cluster("--resp-mode", "cluster", persistent=True, cores=2)
    [node] = cluster.start(1)
    node.require("set", "account", NEW.decode())
    node.stop()
    assert_refuses([node], flip(*find(node, NEW)).name)
    assert_accepts_loss(cluster, [node])


def test_owners_that_are_all_damaged_stop(new_cluster):
    cluster = new_cluster(persistent=True)
    nodes = cluster.start(3)
    fill(nodes[0])
    for node in nodes:
        node.kill()
    for node in nodes:
        flip(*find(node, NEW))

    def read():
        with contextlib.suppress(OSError), Connection(nodes[0].resp) as connection:
            replies.extend(connection.pipeline([("CONSISTENCY", "ONE"), ("GET", "account")]))

    replies = []
    with repeating(read, pause=0.1):
        assert_refuses(nodes, ".records is corrupt")
    assert replies and OLD not in replies
    assert_accepts_loss(cluster, nodes)
    assert call(nodes[0].resp, "GET", "last") == LAST


def test_one_intact_owner_repairs_the_others(new_cluster):
    cluster = new_cluster(persistent=True)
    nodes = cluster.start(3)
    fill(nodes[0])
    for node in nodes:
        node.kill()
    flip(*find(nodes[0], NEW))
    flip(*find(nodes[1], LAST))
    for node in nodes:
        node.start()
    cluster.await_healthy()
    nodes[2].kill()
    assert call(nodes[0].resp, "MGET", "account", "last") == [NEW, LAST]


def overwrite_without_last_owner(cluster):
    nodes = cluster.start(3)
    call(nodes[0].resp, "SET", "account", OLD)
    cluster.await_sync()
    nodes[2].kill()
    for node in nodes[:2]:
        wait_until(f"{node} misses a peer",
                   lambda node=node: node.metrics()['members{state="alive"}'] == 2)
    call(nodes[0].resp, "SET", "account", NEW)
    return nodes


@pytest.mark.parametrize("stop, fault", [("kill", "record"), ("stop", "directory")])
def test_an_owner_that_has_missed_a_write_repairs_no_damage(new_cluster, stop, fault):
    cluster = new_cluster(persistent=True)
    nodes = overwrite_without_last_owner(cluster)
    for node in nodes[:2]:
        getattr(node, stop)()
    flip(*find(nodes[0], NEW))
    remove(nodes[1].data) if fault == "directory" else flip(*find(nodes[1], NEW))
    damaged = nodes[:1] if fault == "directory" else nodes[:2]
    for node in nodes[len(damaged):]:
        node.start()
    if fault == "directory":
        assert_refuses(damaged, ".records is corrupt")
        assert_accepts_loss(cluster, damaged)
        return
    for node in damaged:
        node.start()
    # The other one may still wait for the copy from the node that has exited.
    stopped, *_ = wait_until("a damaged node exits", lambda: [
        node for node in damaged if node.process.poll() is not None])
    assert stopped.wait() == 2 and ".records is corrupt" in stopped.log().splitlines()[-1]
    for node in damaged:
        assert "recovery-finished" not in node.log().split("log-damaged")[-1]


@pytest.mark.parametrize("has_returned", [False, True])
def test_an_owner_that_has_a_missed_write_repairs_the_others(new_cluster, has_returned):
    cluster = new_cluster(persistent=True)
    nodes = overwrite_without_last_owner(cluster)
    if has_returned:
        nodes[2].start()
        cluster.await_healthy()
        cluster.await_sync()
        nodes[2].kill()
    for node in nodes[:2]:
        node.kill()
    for node in nodes[:2] if has_returned else nodes[:1]:
        flip(*find(node, NEW))
    for node in nodes:
        node.start()
    cluster.await_healthy()
    assert call(nodes[0].resp, "GET", "account") == NEW


def test_a_single_node_stops_at_a_corrupt_spilled_value(new_cluster):
    [node] = new_cluster("--max-memory", "16m", "--value-compression", "off").start(
        1, persistent=True)
    with Connection(node.resp) as connection:
        connection.call("SET", "account", NEW * 100)
        for number in range(1500):
            connection.call("SET", f"key:{number}", bytes([1]) * 20_000)
    for path in node.data.rglob("*.records"):
        if (offset := path.read_bytes().find(NEW)) >= 0:
            flip(path, offset)
    with pytest.raises(OSError):
        call(node.resp, "GET", "account")
    assert node.wait() == 2
    assert_refuses([node], ".records is corrupt")


@pytest.mark.debian("gcc")
def test_short_reads_lose_nothing(new_cluster, tmp_path):
    require("gcc", "-shared", "-fPIC", "-o", "short.so", "-xc", "-", input="""
        #include <sys/syscall.h>
        #include <unistd.h>
        ssize_t pread(int file, void *to, size_t count, off_t offset) {
            return syscall(SYS_pread64, file, to, count > 1000 ? 1000 : count, offset);
        }""")
    cluster = new_cluster(persistent=True)
    [node] = cluster.start(1)
    fill(node)
    node.kill()
    node.options["env"] = os.environ | {"LD_PRELOAD": str(tmp_path / "short.so")}
    node.start()
    cluster.await_ready()
    assert call(node.resp, "MGET", "account", "last") == [NEW, LAST]


@pytest.mark.debian("strace")
def test_new_directories_and_exports_have_synced_entries(new_cluster, tmp_path):
    def assert_synced(command, *directories):
        run("strace", "-fyo", "trace", "-e", "fsync", *command)
        synced = re.findall(r"fsync\(\d+<(.*?)>", (tmp_path / "trace").read_text())
        assert {str(tmp_path / each) for each in directories} <= set(synced)

    [node] = new_cluster().start(1)
    assert_synced(node.cli("backup", "create", "backup"), "", "backup")
    assert_synced(node.cli("export", "export.ndjson"), "")
    # The node exits by itself, because it cannot write its state.
    (tmp_path / "parent/data/state.tmp").mkdir(parents=True)
    assert_synced([BINARY, "serve", "--data", "parent/data", "--port", free_port(),
                   "--resp-port", 0, "--http-port", 0], "parent", "parent/data")


@pytest.mark.parametrize("policy", ["batch", "off"])
def test_a_kill_during_writes_and_compaction_is_no_damage(new_cluster, policy):
    def write(connection):
        key = random.randrange(40)
        value = b"line %d\n" % key * random.choice([1, 100, 3000, 60_000])
        connection.pipeline([
            ("SET", key, value), ("MSET", f"a{key}", value, f"b{key}", key),
            ("RPUSH", "list", value[:5000]), ("DEL", random.randrange(40))])
        written.append(key)

    def write_until_killed():
        with contextlib.suppress(OSError), Connection(node.resp) as connection:
            while True:
                write(connection)

    random, written = Random(policy), []
    cluster = new_cluster("--max-memory", "32m", "--value-compression", "always", "--fsync", policy)
    [node] = cluster.start(1, persistent=True)
    for _ in range(6):
        written.clear()
        count = random.randrange(1, 60)
        writer = threading.Thread(target=write_until_killed)
        writer.start()
        wait_until("keys are written", lambda count=count: len(written) >= count, pause=0.001)
        node.kill()
        writer.join()
        node.start()
        cluster.await_ready()
    assert "log-damaged" not in node.log()
