#!/usr/bin/env python3
"""Checks the change feed on real processes. Run it with `make changes-test`.

A writer sets and deletes keys at a fixed rate and keeps a model of them, while nodes are killed,
cut off, added and taken out. Followers must end with exactly the model's state.

GREPVINE_BINARY is the binary (default .build/release/grepvine). Exit code 1 means a failed check.
"""

import argparse
import collections
import contextlib
import http.client
import json
import os
import random
import re
import signal
import subprocess
import sys
import threading
import time

sys.dont_write_bytecode = True
from support import BINARY, Cluster, Node, Redis, check, finish, free_ports, run_checks, wait_until

TIMEOUT = 180


class Writer(threading.Thread):
    """Writes `rate` keys a second through `nodes`, and repeats each batch until it succeeds.

    Of ten writes, six overwrite a busy key, three create a key and one deletes such a key. A lost
    change of a created key is therefore never hidden by a later one. Every value is unique.
    """

    def __init__(self, nodes, rate):
        super().__init__(daemon=True)
        self.nodes, self.rate, self.stopping = list(nodes), rate, threading.Event()
        self.model, self.created, self.count, self.serial = {}, [], 0, 0
        self.node = self.redis = None
        self.lock = threading.Lock()

    def run(self):
        began = time.monotonic()
        while not self.stopping.wait(max(0, began + self.count / self.rate - time.monotonic())):
            due = int((time.monotonic() - began) * self.rate) - self.count
            self.write(min(max(200, due), 1000))
        self.achieved = self.count / (time.monotonic() - began)

    def write(self, count):
        sets = {f"doc/busy{key}" for key in random.sample(range(5000), count * 6 // 10)}
        deletes = [self.take_created() for _ in range(min(count // 10, len(self.created)))]
        new = [f"doc/{self.count + index}" for index in range(count - len(sets) - len(deletes))]
        wait_until("a batch is stored", lambda: self.attempt([*sets, *new], deletes), TIMEOUT)
        self.created += new
        self.count += count

    def take_created(self):
        index = random.randrange(len(self.created))
        self.created[index], self.created[-1] = self.created[-1], self.created[index]
        return self.created.pop()

    def attempt(self, sets, deletes):
        values = {}
        for key in sets:
            self.serial += 1
            values[key] = f"{'hay' if self.serial % 7 else 'needle'}-{self.serial}"
        commands = [f"SET {key} {value}" for key, value in values.items()]
        with self.lock:
            try:
                if self.node not in self.nodes:
                    self.node = random.choice(self.nodes)
                    self.redis = Redis(self.node)
                replies = self.redis.pipeline(commands + [f"DEL {key}" for key in deletes])
            except OSError:
                replies = [""]
            if not set(replies) <= {"+OK", ":0", ":1"}:
                self.node = None
                return False
        self.model.update(values)
        for key in deletes:
            del self.model[key]
        return True

    def use(self, nodes):
        """Returns when no write is in flight at any other node."""
        with self.lock:
            self.nodes = list(nodes)

    def stop(self):
        self.stopping.set()
        self.join(timeout=TIMEOUT)
        check(self.achieved > 0.95 * self.rate,
              f"the writer made {self.count:,} writes at {self.achieved:,.0f} a second")


class Copy:
    """The keys as the records of a feed describe them. It keeps the highest version of each."""

    def __init__(self):
        self.versions, self.values, self.gaps, self.cursor = {}, {}, [], None
        self.counts = collections.Counter()

    def apply(self, record):
        self.counts[record["type"]] += 1
        if record["type"] == "checkpoint":
            self.cursor = record["cursor"]
        elif record["type"] == "gap":
            self.gaps.append(record)
        elif record["type"] == "change":
            key, version = record["key"], record["version"]
            known = self.versions.get(key, "")
            if version <= known:
                self.counts["repeated" if version == known else "older"] += 1
                return
            self.versions[key] = version
            if record["kind"] == "set":
                self.values[key] = record.get("value")
            else:
                self.values.pop(key, None)

    def check_equal(self, name, model):
        wrong = [(key, self.values.get(key), model.get(key), self.versions.get(key))
                 for key in self.values.keys() | model.keys()
                 if self.values.get(key) != model.get(key)]
        check(not self.gaps, f"{name} has no gap", self.gaps[:5])
        check(not wrong,
              f"{name} ends with the model's {len(model):,} keys ({self.counts['change']:,}"
              f" changes, {self.counts['repeated']} repeated, {self.counts['older']} older)",
              f"{len(wrong)} differ; key, value, model, version: {wrong[:10]}")


def records(node, copy, follow):
    """Yields the records of a feed that resumes from the cursor of `copy`, or starts now."""
    connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)
    with contextlib.closing(connection):
        connection.request(
            "GET", f"/v1/changes?prefix=doc/&values&follow={follow}&cursor={copy.cursor or ''}")
        response = connection.getresponse()
        if response.status != 200:
            raise ConnectionError(f"{node.name}: {response.status} {response.read()}")
        rest = b""
        while chunk := response.read1(1 << 16):
            *lines, rest = (rest + chunk).split(b"\n")
            yield from json.loads(b"[" + b",".join(lines) + b"]")


def catch_up(node, copy):
    """Reads the feed until it has caught up, and returns `copy`."""
    for record in records(node, copy, "false"):
        copy.apply(record)
    if not record.get("caught_up"):
        raise ConnectionError(f"{node.name} ended the feed with {record}")
    return copy


class Follower(threading.Thread):
    """Follows the feed over HTTP, and moves to another node after `stay` seconds at the latest."""

    def __init__(self, nodes, stay):
        super().__init__(daemon=True)
        self.nodes, self.stay, self.copy = nodes, stay, catch_up(nodes[0], Copy())
        self.stopping, self.lock = threading.Event(), threading.Lock()
        # The time at which the last stream that caught up was opened.
        self.complete_at = 0

    def run(self):
        node = None
        while not self.stopping.wait(0.05):
            node = random.choice([other for other in self.nodes if other is not node])
            with self.lock, contextlib.suppress(OSError, http.client.HTTPException):
                opened, cursor = time.monotonic(), self.copy.cursor
                for record in records(node, self.copy, "true"):
                    self.copy.apply(record)
                    if record["type"] != "checkpoint":
                        continue
                    if record.get("caught_up") and not record.get("missing_partitions"):
                        self.complete_at = opened
                    if self.copy.cursor != cursor and time.monotonic() > opened + self.stay:
                        break

    def stop(self):
        self.stopping.set()
        self.join(timeout=TIMEOUT)
        return catch_up(self.nodes[0], self.copy)


class Command:
    """A command that follows a feed and writes to the file NAME.out, as a context manager."""

    def __init__(self, name, nodes, *arguments):
        self.name, servers = name, ",".join(f"127.0.0.1:{node.rpc}" for node in nodes)
        with open(f"{name}.out", "w") as output, open(f"{name}.log", "w") as log:
            self.process = subprocess.Popen(
                [BINARY, *arguments, "--server", servers],
                stdin=subprocess.DEVNULL, stdout=output, stderr=log)
        self.output, self.rest = open(f"{name}.out"), ""

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()

    def new_lines(self):
        *lines, self.rest = (self.rest + self.output.read()).split("\n")
        return lines

    def has_printed(self, serial):
        """Returns whether the output ends with a value that is at least as recent as `serial`."""
        with open(f"{self.name}.out", "rb") as output:
            output.seek(max(0, output.seek(0, os.SEEK_END) - 8192))
            values = re.findall(rb"needle-(\d+)", output.read())
        return any(int(value) >= serial for value in values) or self.process.poll() is not None

    def read_until(self, consume, condition):
        """Passes each new line to `consume` until `condition` holds, then stops the command."""
        def advance():
            for line in self.new_lines():
                consume(line)
            return condition() or self.process.poll() is not None

        with contextlib.suppress(TimeoutError):
            wait_until(f"{self.name} has caught up", advance)
        self.process.send_signal(signal.SIGINT)
        code = self.process.wait(timeout=30)
        check(code == 0, f"{self.name} reports no gap", open(f"{self.name}.log").read()[-1000:])


def check_grep(command, model, may_repeat):
    expected = {value for value in model.values() if value.startswith("needle")}
    found = collections.Counter()
    command.read_until(
        lambda line: found.update(re.findall(r"needle-\d+", line)),
        lambda: expected <= found.keys())
    missed = expected - found.keys()
    check(not missed, f"{command.name} finds all {len(expected):,} matches", sorted(missed)[:10])
    repeats = [value for value, count in found.items() if count > 1]
    check(may_repeat or not repeats, f"{command.name} has {len(repeats)} repeats", repeats[:10])


def await_health(nodes):
    wait_until("the nodes are ready", lambda: all(map(Node.is_ready, nodes)), TIMEOUT)
    wait_until("the cluster is healthy", lambda: nodes[0].tool("status")[0] == 0, TIMEOUT)


def command(node, *arguments):
    code, output = node.tool(*arguments, timeout=TIMEOUT)
    if code:
        raise RuntimeError(f"{arguments} failed: {output[-500:]}")


def inject_faults(nodes, spare, writer, followers, commands):
    """Injects one fault after the other. The last follower is away during each."""
    away = followers[-1].lock

    def keep_up(description, seconds=2):
        print(f"    {description}", flush=True)
        time.sleep(seconds)

    def recover(description):
        """A reader that has not caught up before all owners have failed would get a gap."""
        keep_up(description)
        now, serial = time.monotonic(), writer.serial
        wait_until(
            "the followers have caught up",
            lambda: all(follower.complete_at > now for follower in followers), TIMEOUT)
        for each in commands:
            wait_until(f"{each.name} has caught up", lambda: each.has_printed(serial), TIMEOUT)

    for node, data in [(nodes[0], "with"), (nodes[2], "without")]:
        with away:
            node.kill()
            keep_up(f"{node.name} is killed, and restarts {data} a data directory")
            node.start()
            await_health(nodes)
        recover(f"{node.name} has recovered")
    # A write that times out at the isolated node could overtake its own repetition.
    writer.use([nodes[0], nodes[2]])
    with away:
        command(nodes[1], "chaos", "partition")
        keep_up(f"{nodes[1].name} is cut off", seconds=5)
        command(nodes[1], "chaos", "heal")
        await_health(nodes)
    recover(f"{nodes[1].name} is reachable again")
    with away:
        spare.start()
        wait_until("the new node is ready", spare.is_ready, TIMEOUT)
        command(nodes[0], "topology", "--wait")
        nodes.append(spare)
    recover(f"{spare.name} has joined")
    with away:
        command(nodes[0], "leave", nodes[1].name)
        gone = nodes.pop(1)
    recover(f"{gone.name} has left")


def faults(rate):
    cluster = Cluster("--enable-chaos")
    spare = Node("n4", free_ports(3), ["--seeds", f"127.0.0.1:{cluster.nodes[0].rpc}",
                                       "--gossip-preset", "local"])
    cluster.nodes[0].flags = [*cluster.nodes[0].flags, "--data", "n1"]
    with contextlib.ExitStack() as stack:
        nodes = list(stack.enter_context(cluster))
        stack.callback(spare.kill)
        watch = stack.enter_context(
            Command("watch", nodes, "watch", "--json", "--values", "--existing"))
        roaming, absent = Follower(nodes, stay=1), Follower(nodes, stay=0.5)
        writer = Writer(nodes, rate)
        for thread in [roaming, absent, writer]:
            thread.start()
            stack.callback(thread.stopping.set)
        wait_until("the load is running", lambda: writer.count > rate)
        grep = stack.enter_context(Command("grep", nodes, "grep", "needle", "--follow"))
        inject_faults(nodes, spare, writer, [roaming, absent], [watch, grep])
        writer.stop()
        stored = catch_up_existing(nodes[0])
        stored.check_equal("a feed of the existing keys", writer.model)
        roaming.stop().check_equal("a follower that changes nodes every second", writer.model)
        absent.stop().check_equal("a follower that is away during each fault", writer.model)
        copy = Copy()
        watch.read_until(
            lambda line: copy.apply(json.loads(line)), lambda: copy.values == writer.model)
        copy.check_equal("grepvine watch", writer.model)
        check_grep(grep, writer.model, may_repeat=True)


def catch_up_existing(node):
    copy = Copy()
    for line in node.request("GET", "/v1/changes?existing&values&follow=false")[2].splitlines():
        copy.apply(json.loads(line))
    return copy


def grep_under_load(rate):
    with Cluster() as nodes:
        writer = Writer(nodes, rate)
        writer.start()
        wait_until("the load is running", lambda: writer.count > 2 * rate)
        with Command("grep", nodes, "grep", "needle", "--follow") as grep:
            wait_until("the load has gone on", lambda: writer.count > 5 * rate)
            writer.stop()
            check_grep(grep, writer.model, may_repeat=False)


def repairs(rate):
    with Cluster("--enable-chaos") as nodes:
        copy, writer = catch_up(nodes[0], Copy()), Writer(nodes[:2], rate)
        command(nodes[2], "chaos", "partition")
        writer.write(2000)
        writer.write(2000)
        catch_up(nodes[0], copy).check_equal("a follower beside an isolated node", writer.model)
        changes = copy.counts["change"]
        command(nodes[2], "chaos", "heal")
        await_health(nodes)
        command(nodes[0], "await-sync")
        catch_up(nodes[2], copy)
        check(copy.counts["change"] == changes, "hints and repair are not changes", copy.counts)
        changes = copy.counts["change"]
        nodes[1].kill()
        nodes[1].start()
        await_health(nodes)
        command(nodes[0], "await-sync")
        catch_up(nodes[1], copy)
        check(copy.counts["change"] == changes and not copy.gaps,
              "the recovery of an empty node is not a change", (copy.counts, copy.gaps))


def slow_reader(rate):
    with Cluster("--journal-memory", "1MB") as nodes:
        copy, writer = Copy(), Writer(nodes, rate)
        stalled = records(nodes[0], copy, "true")
        copy.apply(next(stalled))
        writer.start()
        wait_until("the buffers are full", lambda: writer.count > 150_000, TIMEOUT)
        writer.stop()
        # The node may have closed the connection meanwhile.
        with contextlib.suppress(OSError, http.client.HTTPException):
            for record in stalled:
                copy.apply(record)
                if copy.gaps or copy.values == writer.model:
                    break
        catch_up(nodes[1], copy)
        check({gap["reason"] for gap in copy.gaps} == {"trimmed"},
              "a reader that has stopped reading gets a gap", (copy.counts, copy.gaps))


def main():
    parts = {part.__name__: part for part in [grep_under_load, repairs, slow_reader, faults]}
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rate", type=int, default=10_000, help="writes per second")
    parser.add_argument("--only", choices=parts, help="run only this part")
    arguments = parser.parse_args()
    for name in [arguments.only] if arguments.only else parts:
        print(name.replace("_", " "), flush=True)
        run_checks(name, lambda: parts[name](arguments.rate))
    finish()


main()
