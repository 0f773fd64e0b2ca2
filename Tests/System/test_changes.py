"""The change feed under load and faults. Followers must end with exactly the writer's model."""

import collections
import contextlib
import http.client
import json
import os
import random
import re
import signal
import threading
import time

import pytest

from harness import Connection, repeating, wait_until

# Writes a second. The writer must keep up only at the full rate, which needs an idle machine.
FULL_RATE = 10_000
rates = pytest.mark.parametrize("rate", [400, pytest.param(FULL_RATE, marks=pytest.mark.slow)])


class Writer:
    """Writes through `nodes`, and repeats each batch until it succeeds.

    Of ten writes, six overwrite a busy key, three create a key and one deletes such a key. A lost
    change of a created key is therefore never hidden by a later one. Every value is unique.
    """

    def __init__(self, nodes):
        self.nodes, self.node, self.lock = list(nodes), None, threading.Lock()
        self.model, self.created, self.count, self.serial = {}, [], 0, 0

    @contextlib.contextmanager
    def running(self, rate):
        def write_due():
            due = int((time.monotonic() - began) * rate) - self.count
            if due >= rate // 50:
                self.write(min(due, rate // 10))

        began = time.monotonic()
        with repeating(write_due, pause=0.001 if rate == FULL_RATE else 0.05):
            yield
        assert rate < FULL_RATE or self.count / (time.monotonic() - began) > 0.95 * rate

    def advance(self, count):
        target = self.count + count
        wait_until(f"{count} more keys are written", lambda: self.count >= target)

    def write(self, count):
        sets = {f"doc/busy{key}" for key in random.sample(range(5000), count * 6 // 10)}
        deletes = [self.created.pop(random.randrange(len(self.created)))
                   for _ in range(min(count // 10, len(self.created)))]
        new = [f"doc/{self.count + index}" for index in range(count - len(sets) - len(deletes))]
        wait_until("a batch is stored", lambda: self.attempt([*sets, *new], deletes))
        self.created += new
        self.count += count

    def attempt(self, sets, deletes):
        values = {key: f"{'hay' if serial % 7 else 'needle'}-{serial}"
                  for serial, key in enumerate(sets, self.serial)}
        self.serial += len(sets)
        commands = [("SET", *item) for item in values.items()] + [("DEL", key) for key in deletes]
        with self.lock, contextlib.suppress(OSError):
            if self.node not in self.nodes:
                self.node = random.choice(self.nodes)
                self.connection = Connection(self.node.resp)
            if set(self.connection.pipeline(commands)) <= {b"OK", 0, 1}:
                self.model.update(values)
                for key in deletes:
                    del self.model[key]
                return True
        self.node = None


class Copy:
    """The keys as the records of a feed describe them. It keeps the highest version of each."""

    def __init__(self):
        self.versions, self.values, self.gaps, self.cursor, self.changes = {}, {}, [], "", 0

    def apply(self, record):
        if record["type"] == "checkpoint":
            self.cursor = record["cursor"]
        elif record["type"] == "gap":
            self.gaps.append(record)
        elif record["type"] == "change":
            self.changes += 1
            if record["version"] > self.versions.get(key := record["key"], ""):
                self.versions[key] = record["version"]
                self.values[key] = record.get("value")
                if record["kind"] != "set":
                    del self.values[key]

    def read(self, node, query="follow=true"):
        """Applies and yields the records of a feed that resumes from the cursor, or starts now."""
        with contextlib.closing(node.connect_http()) as connection:
            cursor = self.cursor and f"&cursor={self.cursor}"
            connection.request("GET", f"/v1/changes?prefix=doc/&values&{query}{cursor}")
            response, rest = connection.getresponse(), b""
            if response.status != 200:
                raise ConnectionError(f"{node}: {response.status} {response.read()}")
            while chunk := response.read1(1 << 16):
                *lines, rest = (rest + chunk).split(b"\n")
                for record in json.loads(b"[" + b",".join(lines) + b"]"):
                    self.apply(record)
                    yield record

    def catch_up(self, node, query="follow=false"):
        *_, last = self.read(node, query)
        assert last.get("caught_up")
        return self

    def differences(self, model):
        return self.gaps[:5] + list(self.values.items() ^ model.items())[:10]


class Follower(Copy):
    """Follows the feed over HTTP, and stays at each node for about `stay` seconds."""

    def __init__(self, cluster, stay):
        super().__init__()
        self.cluster, self.stay, self.node, self.away = cluster, stay, None, threading.Lock()
        # The time at which the last stream that caught up was opened.
        self.complete_at = 0
        self.catch_up(cluster.members[0])

    def visit_another_node(self):
        self.node = random.choice([node for node in self.cluster.members if node is not self.node])
        with self.away, contextlib.suppress(OSError, http.client.HTTPException):
            opened, cursor = time.monotonic(), self.cursor
            for record in self.read(self.node):
                if record["type"] != "checkpoint":
                    continue
                if record.get("caught_up") and not record.get("missing_partitions"):
                    self.complete_at = opened
                has_advanced = self.cursor != cursor or self.complete_at == opened
                if has_advanced and time.monotonic() > opened + self.stay:
                    break


class Command:
    """A command that follows a feed and writes to a file."""

    def __init__(self, spawn, cluster, name, *arguments):
        self.path = f"{name}.out"
        with open(self.path, "w") as output:
            self.process = spawn(name, *cluster.cli(name, *arguments), stdout=output)

    def has_printed(self, serial):
        """Returns whether the output ends with a value that is at least as recent as `serial`."""
        assert self.process.is_running()
        with open(self.path, "rb") as output:
            output.seek(max(0, output.seek(0, os.SEEK_END) - 8192))
            return any(int(each) >= serial for each in re.findall(rb"needle-(\d+)", output.read()))

    def read_until(self, consume, condition):
        """Passes each line to `consume` until `condition` holds, then stops the command."""
        def advance():
            while (line := output.readline()).endswith(b"\n"):
                consume(line.decode())
            output.seek(-len(line), os.SEEK_CUR)
            return condition()

        with open(self.path, "rb") as output:
            wait_until(f"{self.process} has printed all of the model", advance)
        assert self.process.stop(signal.SIGINT) == 0, "the command reports a gap"


def await_matches(grep, model):
    """Waits until a grep has found every final match. Returns how often it has found each value."""
    expected, found = {each for each in model.values() if "needle" in each}, collections.Counter()
    grep.read_until(lambda line: found.update(re.findall(r"needle-\d+", line)),
                    lambda: expected <= found.keys())
    return found


@rates
def test_followers_miss_nothing_through_kills_a_cut_off_a_join_and_a_leave(
        new_cluster, spawn, rate):
    @contextlib.contextmanager
    def fault():
        with absent.away:
            yield
            cluster.await_healthy()
        # A reader that has not caught up before all owners have failed would get a gap.
        writer.advance(rate)
        now, serial = time.monotonic(), writer.serial
        wait_until("followers catch up", lambda: min(roaming.complete_at, absent.complete_at) > now)
        for command in watch, grep:
            wait_until(f"{command.process} catches up", lambda: command.has_printed(serial))

    cluster = new_cluster("--enable-chaos", "--gossip-preset", "local")
    first, second, third = cluster.create(3)
    first.command += ["--data", first.data]
    for node in cluster.members:
        cluster.launch(node)
    cluster.await_healthy()
    watch = Command(spawn, cluster, "watch", "--json", "--values", "--existing")
    roaming, absent, writer = Follower(cluster, 1), Follower(cluster, 0.5), Writer(cluster.members)
    with (writer.running(rate), repeating(roaming.visit_another_node, pause=0.05),
          repeating(absent.visit_another_node, pause=0.05)):
        writer.advance(rate)
        grep = Command(spawn, cluster, "grep", "needle", "--follow")
        wait_until("the commands run", lambda: watch.has_printed(0) and grep.has_printed(0))
        for node in first, third:
            with fault():
                node.kill()
                writer.advance(2 * rate)
                node.start()
        # A write that times out at the isolated node could overtake its own repetition.
        with writer.lock:
            writer.nodes.remove(second)
        with fault():
            second.require("chaos", "partition")
            writer.advance(5 * rate)
            second.require("chaos", "heal")
        with fault():
            cluster.add(1)
        with fault():
            first.require("leave", second.name)
            cluster.forget(second)
    assert not Copy().catch_up(first, "existing&follow=false").differences(writer.model)
    assert not roaming.catch_up(first).differences(writer.model)
    assert not absent.catch_up(first).differences(writer.model)
    copy = Copy()
    watch.read_until(lambda line: copy.apply(json.loads(line)), lambda: copy.values == writer.model)
    assert not copy.gaps
    await_matches(grep, writer.model)


@rates
def test_a_grep_that_starts_under_load_finds_every_match_once(new_cluster, spawn, rate):
    cluster = new_cluster()
    writer = Writer(cluster.start(3))
    with writer.running(rate):
        writer.advance(2 * rate)
        grep = Command(spawn, cluster, "grep", "needle", "--follow")
        writer.advance(3 * rate)
    assert set(await_matches(grep, writer.model).values()) == {1}


def test_hints_repair_and_recovery_are_not_changes(new_cluster):
    def assert_nothing_new_at(node):
        cluster.await_healthy()
        cluster.await_sync()
        assert copy.catch_up(node).changes == changes and not copy.gaps

    cluster = new_cluster("--enable-chaos")
    first, second, third = cluster.start(3)
    copy, writer = Copy().catch_up(first), Writer([first, second])
    third.require("chaos", "partition")
    for _ in range(20):
        writer.write(200)
    assert not copy.catch_up(first).differences(writer.model)
    changes = copy.changes
    third.require("chaos", "heal")
    assert_nothing_new_at(third)
    second.kill()
    second.start()
    assert_nothing_new_at(second)


@pytest.mark.slow
def test_a_reader_that_stops_reading_gets_a_gap_and_slows_no_writer(new_cluster):
    nodes = new_cluster("--journal-memory", "1MB").start(3)
    copy, writer = Copy(), Writer(nodes)
    next(stalled := copy.read(nodes[0]))
    with writer.running(FULL_RATE):
        writer.advance(150_000)
    # The node may have closed the connection meanwhile.
    with contextlib.suppress(OSError, http.client.HTTPException):
        for _ in stalled:
            if copy.gaps or copy.values == writer.model:
                break
    assert {gap["reason"] for gap in copy.catch_up(nodes[1]).gaps} == {"trimmed"}
