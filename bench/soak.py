#!/usr/bin/env python3
"""Runs a cluster for an hour under mixed load and faults.

Workers change, read, expire, delete and search keys of all types at QUORUM, and compare every
result with a model. Each cycle of five minutes has two phases:

    full   ingest exceeds the memory limit, so the cluster evicts keys
    calm   the data fits, so no key that was seen in this phase may be missing unless it expired

In each phase a node is killed and restarted, sometimes without its data. Nodes join and leave in
both kinds of phase, and one is killed for good and removed. The first node is never stopped, and
its memory, disk use and open files must level off.

The nodes require TLS and tokens, compress values, and export traces to a collector that is
sometimes down. A change feed and a followed grep resume across the kills, and other clients stall.
"""

import collections
import os
import random
import shutil
import statistics
import sys
import time

from harness import Failure, wait_until
from support.comparison import argument_parser, print_table, run
from support.soak_clients import CONNECTION_ERRORS, Ballast, Client, Window, Worker
from support.soak_cluster import Collector, SecureCluster
from support.soak_followers import EventWriter, FeedFollower, GrepFollower
from support.soak_stalls import STALLS, client_memory

CYCLE, FULL_PHASE, READING_TIME, LONGEST_OUTAGE, STALL_TIME = 300, 110, 40, 20, 10
# A journal of the default size would still be growing at the end of the hour.
FLAGS = ("--max-memory", "64m", "--eviction", "s3fifo", "--journal-memory", "4m")
# The changes of members, by cycle and phase. A node has most to do among three members, so the
# last third of the run is comparable with cycles 1, 3 and 5.
CHANGES = {
    (1, "calm"): "join", (2, "calm"): "removal", (3, "calm"): "join", (4, "full"): "leave",
    (6, "full"): "join", (8, "calm"): "leave"}
# The counts that show that each part of the test has run.
REQUIRED = (
    "read correct", "read expired", "read evicted", "complete greps", "join", "removal",
    "change feed delivered", "change feed resumed", "followed grep delivered",
    "followed grep resumed", "collected spans", "unanswered exports", "peak compressed values",
    *(f"stalled {stall.__name__}s" for stall in STALLS))
RESOURCES = ("memory MB", "disk MB", "open files")


class Monitor(Client):
    """Samples the resources of the first node, and counts the evictions of all nodes."""

    def __init__(self, cluster):
        super().__init__(cluster, rate=0.5)
        self.samples, self.evictions, self.quiet_samples = [], {}, 0

    def step(self):
        first = self.cluster.members[0]
        files = len(os.listdir(f"/proc/{first.process.pid}/fd"))
        self.samples.append((first.resident_bytes() / 1e6, first.disk_bytes() / 1e6, files))
        for node in self.cluster.members:
            process = node.process
            try:
                metrics = node.metrics()
            except CONNECTION_ERRORS:
                continue
            self.counts["peak compressed values"] = max(
                self.counts["peak compressed values"], int(metrics["compressed_values"]))
            count = (metrics['evictions_total{reason="limit"}']
                     + metrics['evictions_total{reason="peer"}'])
            if count > self.evictions.get(process, 0):
                self.counts["evictions"] += int(count - self.evictions.get(process, 0))
                self.evictions[process], self.quiet_samples = count, 0
        self.quiet_samples += 1


class Soak:
    def __init__(self, cluster, collector, options):
        self.cluster, self.random = cluster, random.Random(options.seed)
        self.collector, self.window, self.moves = collector, Window(), Window()
        self.monitor = Monitor(cluster)
        self.ballast = [Ballast(number, cluster) for number in range(Ballast.COUNT)]
        self.workers = [
            Worker(number, cluster, self.window, options.keys // 4, options.rate / 4, options.seed)
            for number in range(4)]
        self.followers = [
            kind(cluster, self.window, self.moves) for kind in (FeedFollower, GrepFollower)]
        self.writers = [*self.ballast, EventWriter(cluster, self.followers), *self.workers]
        self.clients = [self.monitor, *self.followers, *self.writers]
        self.faults, self.rows = collections.Counter(), []

    def start(self):
        for client in self.monitor, *self.followers:
            client.start()
        self.move_followers(self.cluster.members[-1])
        for client in self.writers:
            client.start()

    def counts(self):
        sources = self.collector, *self.clients
        return sum((collections.Counter(dict(each.counts)) for each in sources), self.faults)

    def violations(self):
        return [violation for client in self.clients for violation in client.violations]

    def pause_until(self, moment):
        """Waits, and fails if a node exits meanwhile."""
        while time.time() < moment:
            for node in self.cluster.members:
                if node.process.poll() is not None:
                    raise Failure(f"{node.name} exited with {node.process.returncode}")
            time.sleep(0.5)

    def expect(self, what, condition):
        """Waits for a condition. A timeout is a violation, after which the run continues."""
        try:
            wait_until(what, condition, pause=0.3)
        except CONNECTION_ERRORS as error:
            self.monitor.violate(f"{what}: {error}")

    def move_followers(self, node):
        """Makes the followers resume at a node, and check what they have received."""
        for follower in self.followers:
            follower.move_to(node)
        for follower in self.followers:
            self.expect(f"the {follower.label} catches up at {node}", follower.has_caught_up)

    def stall_clients(self):
        first = self.cluster.members[0]
        for stall in STALLS:
            name = f"stalled {stall.__name__}"
            with stall(self.cluster, first):
                self.pause_until(time.time() + STALL_TIME)
                # The minimum leaves out the memory of passing requests.
                self.faults[f"{name}s"] += min(client_memory(first) for _ in range(10)) > 500_000
            self.expect(f"the memory of a {name} is freed", lambda: client_memory(first) == 0)

    def kill(self):
        """Kills a node while it serves the followers, and returns it."""
        node = self.random.choice(self.cluster.members[1:])
        self.move_followers(node)
        node.kill()
        return node

    def crash(self, outage):
        node = self.kill()
        is_wiped = self.random.random() < 0.25
        if is_wiped:
            shutil.rmtree(node.data)
        time.sleep(outage)
        node.start()
        self.cluster.await_members()
        return "kill and wipe" if is_wiped else "kill"

    def change_members(self, change):
        self.moves.open()
        if change == "join":
            self.cluster.add(1)
        elif change == "removal":
            self.cluster.forget(node := self.kill())
            self.cluster.require("remove", node.name)
        else:
            node = self.cluster.members[1]
            self.cluster.require("leave", node.name)
            node.wait()
            self.cluster.forget(node)
        self.cluster.await_members()
        self.moves.close()
        return change

    def disturb(self, number, phase):
        # Hints take memory, so the longest outages must not fall into the last third by chance.
        outage = LONGEST_OUTAGE if number % 2 else self.random.uniform(1, LONGEST_OUTAGE)
        change = CHANGES.get((number, phase))
        events = [] if change == "removal" else [self.crash(outage)]
        if change:
            events.append(self.change_members(change))
        self.faults.update(events)
        return ", ".join(events)

    def set_ingest(self, is_heavy):
        for client in self.ballast:
            client.is_heavy = is_heavy

    def full_phase(self, number, start):
        self.window.open()
        self.set_ingest(is_heavy=True)
        self.collector.is_down = number % 2 == 1
        self.stall_clients()
        self.pause_until(start + Ballast.LIFETIME)
        events = self.disturb(number, "full")
        self.pause_until(start + FULL_PHASE)
        self.set_ingest(is_heavy=False)
        self.collector.is_down = False
        self.pause_until(time.time() + Ballast.LIFETIME / 2)
        wait_until("eviction ends", lambda: self.monitor.quiet_samples > 5)
        self.window.close()
        return events

    def calm_phase(self, number, start):
        def exported_spans():
            return self.cluster.members[0].metrics()["trace_spans_exported_total"]

        evictions, spans = self.monitor.counts["evictions"], exported_spans()
        # Most keys are read meanwhile, after which they must survive the faults.
        self.pause_until(time.time() + READING_TIME)
        events = self.disturb(number, "calm")
        self.pause_until(max(start + CYCLE, time.time() + READING_TIME / 2))
        self.expect("the first node exports spans", lambda: exported_spans() > spans)
        # This checks the followers before eviction can excuse a miss, and takes their memory off
        # the first node.
        self.move_followers(self.cluster.members[-1])
        if evicted := self.monitor.counts["evictions"] - evictions:
            self.monitor.violate(f"{evicted} keys were evicted in a calm phase")
        return events

    def cycle(self, number):
        start, before, first_sample = time.time(), self.counts(), len(self.monitor.samples)
        full, calm = self.full_phase(number, start), self.calm_phase(number, start)
        counts = self.counts() - before
        peaks = [round(max(values)) for values in zip(*self.monitor.samples[first_sample:])]
        reads = sum(count for name, count in counts.items() if name.startswith("read "))
        self.rows.append([str(number), *peaks, reads, counts["evictions"], full, calm])
        print(time.strftime("%T"), *self.rows[-1], f"{len(self.violations())} violations",
              sep="; ", file=sys.stderr)

    def report(self, goals):
        counts = self.counts()
        print_table("Cycles, with the peaks of the node that was never stopped",
                    ["cycle", *RESOURCES, "reads", "evictions", "while full", "while calm"],
                    self.rows)
        print_table("Totals", ["", "count"], sorted(counts.items()))
        for violation in self.violations()[:50]:
            print(violation)
        goals.at_most("violations", len(self.violations()), 0)
        evicting = sum(evictions > 0 for *_, evictions, _, _ in self.rows)
        goals.at_least("cycles with evictions", evicting, len(self.rows) / 2)
        for name in REQUIRED:
            goals.at_least(name, counts[name], 1)
        third = max(1, len(self.rows) // 3)
        for column, name in enumerate(RESOURCES, 1):
            peaks = [row[column] for row in self.rows]
            # A leak raises every later peak, and a busy machine only some of them.
            goals.at_most(f"peak {name}, median of last third / earlier",
                          statistics.median(peaks[-third:]) / max(peaks[:-third]), 1.1)


def measure(options, stack, goals):
    print(f"three nodes with TLS, data directories and {' '.join(FLAGS)}; {options.keys} keys,"
          f" {options.rate} steps a second, seed {options.seed}")
    collector = stack.enter_context(Collector())
    stack.callback(collector.shutdown)
    cluster = stack.enter_context(
        SecureCluster(*FLAGS, "--trace-endpoint", collector.url, persistent=True, timeout=300))
    first, *_ = cluster.start(3)
    cluster.create_tokens()
    goals.at_least("refusals without TLS or a token", cluster.count_refusals(first), 4)
    soak = Soak(cluster, collector, options)
    soak.start()
    try:
        for number in range(1, options.cycles + 1):
            soak.cycle(number)
    finally:
        for client in soak.clients:
            client.stopping.set()
        for client in soak.clients:
            client.join(timeout=90)
        if soak.violations():
            cluster.is_temporary = False
            print(f"the logs are in {cluster.directory}", file=sys.stderr)
        if len(soak.rows) > 1:
            soak.report(goals)


if __name__ == "__main__":
    parser = argument_parser(__doc__)
    parser.add_argument("--cycles", type=int, default=12, help="cycles of five minutes; at least 2")
    parser.add_argument("--keys", type=int, default=4000, help="keys that the workers check")
    parser.add_argument("--rate", type=int, default=200, help="steps of the workers per second")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    if arguments.cycles < 2:
        parser.error("--cycles must be at least 2")
    run(arguments, measure)
