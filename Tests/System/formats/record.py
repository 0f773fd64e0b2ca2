"""Records the fixtures of the release that GREPVINE_BINARY names. It needs root.

    cd Tests/System && python3 -m formats.record

The recording takes place in its own namespaces, so that it holds nothing of this machine. Its
clock is set back by years, so that a test which depends on the fixtures' age fails at once.
"""

import collections
import contextlib
import ctypes
import json
import pathlib
import shutil
import socket
import subprocess
import tarfile
import tempfile
import textwrap

from harness import BINARY, Cluster, Connection, installing, require, wait_until

from . import dataset
from .frames import HELLO, capturing
from .observations import FIXTURES, names, records, replies, wall_clock
from .stability import stable

START = 1_640_995_200  # 2022-01-01
CLONE_NEWNS, CLONE_NEWUTS, CLONE_NEWNET = 0x20000, 0x4000000, 0x40000000
FLAGS = ["--cluster", "formats", "--max-memory", "64m", "--join-id", "first"]
KEY_FLAGS = ["--gossip-key", "01" * 32]
# The replies to the first group depend only on the data directory.
REPEATABLE_COMMANDS = [
    "get text", "get binary", "get list:chunked", "stats order/",
    "user list", "token list"]
OTHER_COMMANDS = [
    "grep -n -C 1 line --prefix text", "grep shipped --sortr modified --limit 2",
    "grep shipped --count-by prefix", "keys --prefix hash", "top", "status", "members",
    "topology", "explain text", "config list", "check --safe-to-stop n1", "jobs", "repair",
    "get deleted", "rule show logs/1",
    "watch text --existing --once", "set written value", "expire expiring never", "del text",
    "import - --prefix imported/ --key id", "config set max-value-size 2m"]


def isolate():
    if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWUTS | CLONE_NEWNET):
        raise SystemExit("the recorder must run as root")
    socket.sethostname("recorder")
    require("ip", "link", "set", "lo", "up")
    require("mount", "--make-rprivate", "/")
    # A checkpoint holds the kernel's boot ID.
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(b"recorder\n")
        require("mount", "--bind", file.name, "/proc/sys/kernel/random/boot_id")


def create(cluster, count):
    """Creates nodes at ports that no test uses, because a node dials its last known peers."""
    nodes = cluster.create(count, *FLAGS, "--value-compression", "always", cwd=cluster.directory)
    for node in nodes:
        node.command += ["--data", node.name]
        node.rpc = 900 + 10 * int(node.name[1:])
        node.address = f"127.0.0.1:{node.rpc}"
        node.command[node.command.index("--port") + 1] = node.rpc
        if "--seeds" in node.command:
            node.command[node.command.index("--seeds") + 1] = "127.0.0.1:910"
    return nodes


def start(cluster, nodes):
    for node in nodes:
        cluster.launch(node)
    cluster.await_healthy()


def save(cluster, name):
    for node in cluster.members:
        shutil.copytree(node.data, f"{name}/{node.name}")


def configure(node):
    """Adds a user, a token, a prefix rule and a setting, and returns the token."""
    node.require("user", "add", "app", "--role", "read", input="a test password\n")
    pathlib.Path("schema.json").write_text('{"type":"object","required":["id"]}')
    node.require("rule", "set", "logs/", "--ttl", "7d", "--schema", "schema.json")
    node.require("config", "set", "max-value-size", "4m")
    return node.create_token("read", "--prefix", "order/")


def record_cursors(node):
    return {
        "feed": records(node.get("/v1/changes?follow=false"))[-1]["cursor"],
        "session": node.request("PUT", "/v1/keys/session", "value")[1]["Grepvine-Session"]}


def record_lease(node):
    """Leaves the lease of a killed holder, and returns its listing."""
    command = [*node.cli("lock", "nightly", "--lease", "2h"), "--", "sleep", "60"]
    with subprocess.Popen(map(str, command)) as holder:
        wait_until("the lock is held", lambda: node.require("leases", "--json"))
        holder.kill()
    return records(node.require("leases", "--json"))


def record_conversation(node, command):
    with capturing(node.rpc) as traffic:
        code, output = node.run(*command.split(), input='{"id":1}\n', errors="replace")
    assert code in (0, 1), output
    for received, sent in traffic.connections():
        answers = {(frame.request, frame is sent[0]): frame for frame in sent}
        pairs = [(frame, answers.get((frame.request, frame.kind == HELLO))) for frame in received]
        yield {"command": command, "is_repeatable": command in REPEATABLE_COMMANDS,
               "frames": [(frame.hex(), reply.hex()) for frame, reply in pairs if reply]}


def record_single_node():
    with Cluster() as cluster:
        [node] = create(cluster, 1)
        start(cluster, [node])
        facts = {"reads": dataset.fill(node), "token": configure(node), **record_cursors(node)}
        facts["jobs"] = records(node.require("jobs", "--json"))
        facts["leases"] = record_lease(node)
        node.require("backup", "create", "backup")
        node.require("export", "export.ndjson")
        node.kill()
        save(cluster, "killed")
        start(cluster, [node])
        assert node.stop() == 0
        save(cluster, "stopped")
        start(cluster, [node])
        facts["conversations"] = [
            each for command in REPEATABLE_COMMANDS + OTHER_COMMANDS
            for each in record_conversation(node, command)]
        facts["client_writes"] = replies(
            node, ["GET written", "TTL expiring", "EXISTS text", "GET imported/1"])
        return facts


def record_two_cores():
    with Cluster("--resp-mode", "cluster", cores=2) as cluster:
        [node] = create(cluster, 1)
        start(cluster, [node])
        node.require("restore", "backup", "--prefix", "order/00")
        assert node.stop() == 0
        save(cluster, "cores")


def await_purge(node):
    wait_until("tombstones are purged", lambda: node.metrics()["tombstones"] == 0)


def exercise_peers(cluster):
    """Makes the other nodes send many kinds of messages to the first."""
    first, second, _ = cluster.members
    with Connection(first.resp) as subscriber:
        subscriber.call("SUBSCRIBE", "news")
        dataset.send(second, [("PUBLISH", "news", "hello"), ("SET", "replicated", "value")])
    for node in second, first:
        dataset.send(node, (command.format(number).split() for number in range(8) for command in [
            "INCR n{}", "GET n{}", "MULTI", "INCR a{}", "INCR b{}", "EXEC", "DEL n{}",
            "HSET hash:small {} new", "SCAN 0", "PUBSUB CHANNELS"]))
        node.get("/v1/status")
        for command in [
                "grep shipped --limit 2 --consistency quorum", "watch text --existing --once",
                "grep 1 --prefix a --delete --yes", f"rule set {node}/ --ttl 1d", "await-sync"]:
            node.require(*command.split())
    second.require("keyring", "add", "03" * 32, *KEY_FLAGS)
    await_purge(first)


def record_cluster():
    with Cluster(*KEY_FLAGS, "--repair-purge", "5s") as cluster:
        first, second, third = nodes = create(cluster, 3)
        # The first node receives plaintext and encrypted gossip, and compressed frames.
        for node, mode in zip(nodes, ["accept", "accept", "prefer"]):
            node.command += ["--gossip-encryption", mode]
        third.command += ["--compression", "all"]
        start(cluster, nodes)
        dataset.fill(first)
        first.require("keyring", "add", "02" * 32, *KEY_FLAGS)
        await_purge(first)
        cluster.await_sync()
        assert first.stop() == second.stop() == 0
        third.kill()
        save(cluster, "cluster")
        shutil.rmtree(third.data / "records")
        with capturing(first.rpc) as traffic:
            start(cluster, nodes)
            exercise_peers(cluster)
    # Only the connections of nodes carry their names.
    links = [received for received, _ in traffic.connections()
             if b"\xa2n2" in received[0].body or b"\xa2n3" in received[0].body]
    return {"peers": [[frame.hex() for frame in link] for link in links],
            "datagrams": [datagram.hex() for datagram in traffic.datagrams]}


def record_names():
    """Returns lines of a group, a colon and some of its names."""
    groups = collections.defaultdict(list)
    with Cluster() as cluster:
        for name in sorted(stable(names(cluster.start(3, persistent=True)[0]))):
            group, _, last = name.rpartition(" ")
            groups[group].append(last)
    return "".join(f"{group}: {line}\n" for group, members in groups.items()
                   for line in textwrap.wrap(" ".join(members), break_on_hyphens=False))


def main():
    installing.debian("datefudge", "iproute2")
    isolate()
    version = json.loads(require(BINARY, "version", "--json"))
    earlier = len(list(FIXTURES.glob(f"{version['version']}+*")))
    target = FIXTURES / version["version"]
    if target.exists():
        target = FIXTURES / f"{target.name}+{earlier + 1}"
    with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch), wall_clock(START):
        facts = {"version": version, "time": START, "flags": FLAGS, "key_flags": KEY_FLAGS}
        facts |= record_single_node() | record_cluster()
        record_two_cores()
        pathlib.Path("facts.json").write_text(json.dumps(facts, indent=1))
        target.mkdir(parents=True)
        (target / "names.txt").write_text(record_names())
        with tarfile.open(target / "recording.tar.xz", "w:xz", preset=9) as archive:
            archive.add(".")


if __name__ == "__main__":
    main()
