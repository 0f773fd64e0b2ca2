#!/usr/bin/env python3
"""Compares the growth from three to four nodes with Valkey's CLUSTER MIGRATESLOTS.

    make bench ONLY=rebalance
    make bench ONLY=rebalance BENCH_FLAGS='--megabytes 64 --sizes 512 --rounds 1'

Each round starts every system afresh with the same data, once to move it while idle and once under
a fixed rate of GET and SET. No system persists its data. The program prints figures and ratios,
and fails only if a move does not finish or loses data.

valkey-server 9 must be on PATH; conda-forge's valkey-server package provides it.
"""

import collections
import datetime
import json
import math
import random
import statistics
import time

from harness import BINARY, HOST, Cluster, Failure, call, free_port, wait_until
from harness.slots import SLOTS, fetch, store
from support import comparison
from support.comparison import print_table
from support.latency import FixedRateLoad
from support.valkey import Valkey

KEY_FORMAT = b"key:%012d"
# Old owners free their copies after the move, so the search for a pause continues this long.
AFTERMATH = 1.0

# Times are in seconds since 1970. `bytes` counts the keys and values that the new node received.
Move = collections.namedtuple("Move", "start end bytes")


def event_times(node, event):
    """Returns when a node logged this event, in seconds since 1970."""
    return [datetime.datetime.fromisoformat(json.loads(line)["time"]).timestamp()
            for line in node.log().split("\n")[:-1] if f'"event":"{event}"' in line]


class GrepvineCluster(Cluster):
    def __init__(self, binary, megabytes, replicas):
        super().__init__(
            "--replicas", replicas, "--max-memory", f"{4 * megabytes + 512}m",
            "--resp-mode", "cluster", "--log-format", "json", binary=binary, timeout=300)

    def form(self):
        self.start(3)

    def grow(self):
        """Returns the start and end of the plan, from the first and last node to log them."""
        self.add(1)

        def times(event):
            return [time for node in self.members for time in event_times(node, event)]

        wait_until("the plan ends", lambda: times("rebalance-finished"), self.timeout, pause=0.25)
        # Asking for metrics now would disturb the measurement of the aftermath.
        time.sleep(AFTERMATH)
        return min(times("rebalance-started")), max(times("rebalance-finished"))

    def new_keys(self):
        self.await_members()
        return int(self.members[-1].metrics()["keys"])


class ValkeyCluster(Valkey):
    """Valkey primaries without replicas."""

    def add(self):
        bus = free_port()
        server = super().add("--cluster-enabled", "yes", "--cluster-port", bus)
        server.rpc = bus
        return server

    def meet(self):
        for server in self.members:
            for other in self.members:
                if other is not server:
                    call(server.resp, "CLUSTER", "MEET", HOST, other.resp, other.rpc)

        def knows_all(server):
            nodes = call(server.resp, "CLUSTER", "NODES")
            return (nodes.count(b"master") == len(self.members) and b"handshake" not in nodes
                    and b"cluster_state:ok" in call(server.resp, "CLUSTER", "INFO"))

        wait_until("Valkey nodes know each other", lambda: all(map(knows_all, self.members)))

    def form(self):
        for n in range(3):
            port = self.add().resp
            call(port, "CLUSTER", "ADDSLOTSRANGE", SLOTS * n // 3, SLOTS * (n + 1) // 3 - 1)
            call(port, "CLUSTER", "SET-CONFIG-EPOCH", n + 1)
        self.meet()

    def await_sync(self):
        """Returns at once, because there are no replicas."""

    def grow(self):
        """Migrates a quarter of each node's slots, all at once. Returns the start and the end."""
        sources = list(self.members)
        target = call(self.add().resp, "CLUSTER", "MYID")
        self.meet()
        start = time.time()
        for n, source in enumerate(sources):
            first = SLOTS * n // 3
            call(source.resp, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first,
                 first + SLOTS // 12 - 1, "NODE", target)

        def has_migrated():
            jobs = [dict(zip(job[::2], job[1::2]))
                    for job in call(self.members[-1].resp, "CLUSTER", "GETSLOTMIGRATIONS")]
            for job in jobs:
                if job[b"state"] in (b"failed", b"cancelled"):
                    raise Failure(f"a migration failed: {job[b'message'].decode()}")
            return [job[b"state"] for job in jobs] == [b"success"] * len(sources)

        wait_until("the migrations end", has_migrated, 300, pause=0.005)
        end = time.time()
        time.sleep(AFTERMATH)
        return start, end

    def new_keys(self):
        return call(self.members[-1].resp, "DBSIZE")


class Results:
    """The measurements of one system with one value size, over all rounds."""

    def __init__(self):
        self.idle_moves, self.loaded_moves = [], []
        self.at_rest, self.moving = collections.defaultdict(list), collections.defaultdict(list)
        self.pause = 0
        self.errors = collections.Counter()

    def add_samples(self, samples, rest, move):
        self.loaded_moves.append(move)
        for command, scheduled, finished, error in samples:
            if error:
                self.errors[f"{command}: {error[:100]}"] += 1
            if rest[0] <= scheduled < rest[1]:
                self.at_rest[command].append(finished - scheduled)
            if move.start <= finished and scheduled <= move.end:
                self.moving[command].append(finished - scheduled)
            if command == "SET" and move.start <= finished and scheduled <= move.end + AFTERMATH:
                self.pause = max(self.pause, finished - scheduled)


def measure(cluster, keys, value, options, results, is_loaded):
    with cluster:
        cluster.form()
        port = cluster.members[0].resp
        store(port, keys, lambda _: value)
        cluster.await_sync()
        comparison.await_idle(cluster, 0.5, share=0.1)
        if is_loaded:
            with FixedRateLoad(port, keys, value, options.rate) as load:
                rest = time.time() + 1, time.time() + 1 + options.rest
                time.sleep(1 + options.rest)
                start, end = cluster.grow()
        else:
            start, end = cluster.grow()
        move = Move(start, end, cluster.new_keys() * (len(keys[0]) + len(value)))
        if lost := sum(found != value for _, found in fetch(cluster.members[-1].resp, keys)):
            raise Failure(f"{lost} keys are missing or wrong after the move")
    if is_loaded:
        results.add_samples(load.samples, rest, move)
    else:
        results.idle_moves.append(move)


def rates(moves):
    return [move.bytes / (move.end - move.start) / 1e6 for move in moves]


def p999(latencies):
    return sorted(latencies)[math.ceil(0.999 * len(latencies)) - 1]


def report(results):
    rows = [["", "moved", "seconds", "MB/s", "min", "max", "ratio to Valkey"]]
    baseline = statistics.median(rates(results["valkey, 1 copy"].idle_moves))
    for name, result in results.items():
        moves, speeds = result.idle_moves, rates(result.idle_moves)
        rows.append([
            name, f"{statistics.median(move.bytes for move in moves) / 1e6:.1f} MB",
            f"{statistics.median(move.end - move.start for move in moves):.3f}",
            *(f"{summary(speeds):.1f}" for summary in (statistics.median, min, max)),
            f"{statistics.median(speeds) / baseline:.2f}"])
    print_table("Moves on an idle cluster", rows[0], rows[1:])
    rows = [["", "MB/s", "requests", "GET at rest", "moving", "ratio", "SET at rest",
             "moving", "ratio", "longest SET at rest", "moving", "errors"]]
    for name, result in results.items():
        row = [name, f"{statistics.median(rates(result.loaded_moves)):.1f}",
               str(sum(map(len, result.moving.values())))]
        for command in ("GET", "SET"):
            rest, moving = p999(result.at_rest[command]), p999(result.moving[command] or [math.nan])
            row += [f"{rest * 1e3:.2f}", f"{moving * 1e3:.2f}", f"{moving / rest:.2f}"]
        rows.append(row + [
            f"{max(result.at_rest['SET']) * 1e3:.1f}", f"{result.pause * 1e3:.1f}",
            str(sum(result.errors.values()))])
    print_table("Moves under load", rows[0], rows[1:])
    for name, result in results.items():
        for error, count in result.errors.most_common(3):
            print(f"{name}: {count} × {error}")


def print_header(options):
    print(f"""
3 -> 4 nodes with {options.megabytes} MB of keys and values; interleaved rounds: {options.rounds}.
With one copy of each key, both systems move a quarter of the data. With three copies, Grepvine
moves one copy of three quarters of the keys. "moved" counts the keys and values on the new node.
Time runs from the start of the plan, or the first MIGRATESLOTS, to the last change of owner.
Speeds are medians. The goal is 1.5 times Valkey's speed when idle.

The load is {options.rate} requests per second, half GET and half SET, at QUORUM in Grepvine.
Latencies are p99.9 in ms over all rounds, from the time at which each request was due; "requests"
is their number during the moves. The goal is at most twice the latency at rest. The longest SET,
up to {AFTERMATH:.0f} s after a move, is an upper bound on any pause of writes that the load met.
""")


def main(options, *_):
    systems = {
        f"grepvine, {n} {'copy' if n == 1 else 'copies'}":
            lambda n=n: GrepvineCluster(BINARY, options.megabytes, n)
        for n in options.replicas}
    systems["valkey, 1 copy"] = ValkeyCluster
    print_header(options)
    for size in options.sizes:
        count = options.megabytes * 10**6 // (len(KEY_FORMAT % 0) + size)
        keys, value = [KEY_FORMAT % n for n in range(count)], random.Random(1).randbytes(size)
        results = {name: Results() for name in systems}
        for _ in range(options.rounds):
            for is_loaded in (False, True):
                for name, system in systems.items():
                    measure(system(), keys, value, options, results[name], is_loaded)
        print(f"\n{count:,} keys with values of {size:,} bytes")
        report(results)


if __name__ == "__main__":
    parser = comparison.argument_parser(
        __doc__, megabytes=256, sizes=[512, 16384], replicas=[1, 3], rounds=3, rate=4000)
    parser.add_argument("--rest", type=comparison.positive, default=5, help="seconds at rest")
    comparison.run(parser.parse_args(), main, "valkey-server")
