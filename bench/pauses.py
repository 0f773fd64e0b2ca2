#!/usr/bin/env python3
"""Measures the longest pause of the event loop during background work, beside Valkey.

Three nodes with `s3fifo` and a Valkey primary with two replicas go through the same phases, each
with the same memory limit. The pause is the CPU time of one turn of the loop, on any node or on the
primary, so it does not depend on which process has a core. Needs a C compiler.
"""

import contextlib
import statistics
import time

from harness import HOST, Cluster, Connection, Failure, ReplyError, wait_until
from support import comparison, real_documents
from support.turns import Turns
from support.valkey import Valkey

# Small keys take about 250 bytes, so that this many for each MiB fill half of the memory.
KEYS_PER_MIB = 2000
EXPIRY_SECONDS = 8


class Product:
    """The phases. `servers` are those whose pauses clients feel, and the first gets the load."""

    def __init__(self, stack, options, servers):
        self.servers = servers
        self.limit = options.memory << 20
        self.keys = options.memory * KEYS_PER_MIB
        self.client = stack.enter_context(Connection(servers[0].resp))

    def write(self, commands, depth):
        batch = []
        for command in commands:
            batch.append(command)
            if len(batch) == depth:
                self.send(batch)
                batch = []
        self.send(batch)

    def send(self, batch):
        for reply in self.client.pipeline(batch):
            if isinstance(reply, ReplyError):
                raise Failure(f"{self.servers[0]} refused a write: {reply}")

    def grow(self):
        self.write((("SET", f"user:{n}", f"{n:x<160}") for n in range(self.keys)), 1000)

    def expire(self):
        moment = int(time.time()) + EXPIRY_SECONDS
        before = self.client.call("DBSIZE")
        self.write((("SET", f"brief:{n}", n, "EXAT", moment) for n in range(self.keys // 4)), 1000)
        time.sleep(max(0, moment + 1 - time.time()))
        wait_until("the keys have expired", lambda: self.client.call("DBSIZE") <= before, pause=1)

    def evict(self):
        """Writes JSON of 4 KB, twice the memory limit in all."""
        rows = b",".join(value for _, value in real_documents.places()[:100_000])
        starts = (number * 4001 % (len(rows) - 4000) for number in range(2 * self.limit // 4000))
        self.write((("SET", f"page:{number}", rows[start:start + 4000])
                    for number, start in enumerate(starts)), 200)

    def flush(self):
        self.send([("FLUSHALL", "ASYNC")])
        time.sleep(2)


class Grepvine(Product):
    def __init__(self, stack, options, turns):
        flags = "--eviction", "s3fifo", "--max-memory", f"{options.memory}m"
        self.cluster = stack.enter_context(Cluster(*flags, timeout=300))
        with turns.recording():
            nodes = self.cluster.add(3)
        self.cluster.await_healthy()
        super().__init__(stack, options, nodes)

    def search(self):
        self.cluster.require("grep", "-l", r"^4711\w")

    def back_up(self):
        self.cluster.require("backup", "create", self.cluster.directory / "backup")

    def add_server(self):
        self.cluster.add(1)
        self.cluster.await_members()


class ReplicatedValkey(Product):
    def __init__(self, stack, options, turns):
        self.group = stack.enter_context(Valkey())
        with turns.recording():
            self.group.add_replicated(
                "--maxmemory", f"{options.memory}mb", "--maxmemory-policy", "allkeys-lfu")
        super().__init__(stack, options, self.group.members[:1])

    def search(self):
        cursor = None
        while cursor != b"0":
            cursor, _ = self.client.call("SCAN", cursor or 0, "MATCH", "user:4711*", "COUNT", 1000)

    def back_up(self):
        self.send([("BGSAVE",)])
        self.await_info("persistence", b"rdb_bgsave_in_progress:0", 1)

    def add_server(self):
        self.group.add("--replicaof", HOST, self.servers[0].resp)
        self.await_info("replication", b"state=online", 3)

    def await_info(self, section, text, count):
        wait_until(f"INFO has {text}", lambda: self.client.call("INFO", section).count(text) == count,
                   timeout=300)


PHASES = {
    "growth to half of the memory": "grow",
    "the first grep; SCAN": "search",
    "a backup; BGSAVE": "back_up",
    "the expiry of a fifth of the keys": "expire",
    "compression and eviction, under a bulk load": "evict",
    "the join of a node; a new replica": "add_server",
    "FLUSHALL ASYNC": "flush",
}


def run_phases(kind, options, turns):
    """Returns the longest turn of each phase."""
    pauses = []
    with contextlib.ExitStack() as stack:
        product = kind(stack, options, turns)
        for server in product.servers:
            turns.take(server)
        for method in PHASES.values():
            getattr(product, method)()
            pauses.append(max(map(turns.take, product.servers)))
    if not all(pauses):
        raise Failure(f"no turn of {kind.__name__} was recorded")
    return pauses


def measure(options, stack, _):
    turns = Turns(stack)
    samples = comparison.alternate(options.rounds, {
        kind: lambda kind=kind: run_phases(kind, options, turns)
        for kind in (Grepvine, ReplicatedValkey)})
    columns = [
        [f"{statistics.median(each):.1f} ({min(each):.1f} to {max(each):.1f})"
         for each in zip(*rounds)] for rounds in samples.values()]
    comparison.print_table(
        f"Longest turn in ms with {options.memory} MiB, median and range of {options.rounds} rounds",
        ["", "grepvine", "valkey"], list(zip(PHASES, *columns)))


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, memory=1024, rounds=3)
    comparison.run(parser.parse_args(), measure, "valkey-server", "cc")
