#!/usr/bin/env python3
"""Runs a cluster for an hour under mixed load and faults.

Workers change, read, expire, delete and search keys of all types at QUORUM, and compare every
result with a model. Each cycle of five minutes has two phases:

    full   ingest exceeds the memory limit, so the cluster evicts keys
    calm   the data fits, so no key that was seen in this phase may be missing unless it expired

In each phase a node is killed and restarted, sometimes without its data. Nodes join and leave in
both kinds of phase. The first node is never stopped, and its memory, disk use and open files must
level off.
"""

import collections
import os
import random
import shutil
import sys
import time

from harness import Cluster, Failure, wait_until
from support.comparison import argument_parser, print_table, run
from support.soak_clients import CONNECTION_ERRORS, Ballast, Client, EvictionWindow, Worker

CYCLE, FULL_PHASE = 300, 110
FLAGS = ("--max-memory", "64m", "--eviction", "s3fifo", "--value-compression", "off")
# The changes of members, by cycle and phase.
CHANGES = {(2, "calm"): "join", (4, "full"): "leave", (6, "full"): "join", (8, "calm"): "leave"}
RESOURCES = ("memory MB", "disk MB", "open files")


class Monitor(Client):
    """Samples the resources of the first node, and counts the evictions of all nodes."""

    def __init__(self, cluster):
        super().__init__(cluster, rate=0.5)
        self.samples, self.evictions, self.last_eviction = [], {}, 0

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
            count = (metrics['evictions_total{reason="limit"}']
                     + metrics['evictions_total{reason="peer"}'])
            if count > self.evictions.get(process, 0):
                self.counts["evictions"] += int(count - self.evictions.get(process, 0))
                self.evictions[process], self.last_eviction = count, time.time()


class Soak:
    def __init__(self, cluster, options):
        self.cluster, self.random = cluster, random.Random(options.seed)
        self.window = EvictionWindow()
        self.monitor, self.ballast = Monitor(cluster), Ballast(cluster)
        self.workers = [
            Worker(number, cluster, self.window, options.keys // 4, options.rate / 4, options.seed)
            for number in range(4)]
        self.clients = [self.monitor, self.ballast, *self.workers]
        self.faults, self.rows, self.calm_evictions = collections.Counter(), [], 0

    def counts(self):
        return sum((collections.Counter(dict(each.counts)) for each in self.clients), self.faults)

    def violations(self):
        return [violation for client in self.clients for violation in client.violations]

    def pause_until(self, moment):
        """Waits, and fails if a node exits meanwhile."""
        while time.time() < moment:
            for node in self.cluster.members:
                if node.process.poll() is not None:
                    raise Failure(f"{node.name} exited with {node.process.returncode}")
            time.sleep(0.5)

    def crash(self):
        node = self.random.choice(self.cluster.members[1:])
        node.kill()
        is_wiped = self.random.random() < 0.25
        if is_wiped:
            shutil.rmtree(node.data)
        time.sleep(self.random.uniform(1, 20))
        node.start()
        self.cluster.await_members()
        event = "kill and wipe" if is_wiped else "kill"
        self.faults[event] += 1
        return event

    def change_members(self, change):
        if change == "join":
            self.cluster.add(1)
        else:
            node = self.cluster.members[1]
            self.cluster.require("leave", node.name)
            node.process.wait(timeout=60)
            self.cluster.forget(node)
        self.cluster.await_members()
        self.faults[change] += 1
        return change

    def disturb(self, number, phase):
        events = [self.crash()]
        if change := CHANGES.get((number, phase)):
            events.append(self.change_members(change))
        return ", ".join(events)

    def cycle(self, number):
        start, before, first_sample = time.time(), self.counts(), len(self.monitor.samples)
        self.window.open()
        self.ballast.is_heavy = True
        self.pause_until(start + Ballast.LIFETIME)
        full = self.disturb(number, "full")
        self.pause_until(start + FULL_PHASE)
        self.ballast.is_heavy = False
        self.pause_until(time.time() + Ballast.LIFETIME / 2)
        wait_until("eviction ends", lambda: time.time() > self.monitor.last_eviction + 10)
        self.window.close()
        evictions = self.monitor.counts["evictions"]
        # Most keys are read meanwhile, after which they must survive the faults.
        self.pause_until(time.time() + 40)
        calm = self.disturb(number, "calm")
        self.pause_until(max(start + CYCLE, time.time() + 20))
        self.calm_evictions += self.monitor.counts["evictions"] - evictions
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
        goals.at_most("stale reads, lost keys and failed clients", len(self.violations()), 0)
        goals.at_most("evictions in calm phases", self.calm_evictions, 0)
        for name in ("read correct", "read expired", "read evicted", "complete greps"):
            goals.at_least(name, counts[name], 1)
        third = max(1, len(self.rows) // 3)
        for column, name in enumerate(RESOURCES, 1):
            peaks = [row[column] for row in self.rows]
            goals.at_most(f"peak {name}, last third / earlier",
                          max(peaks[-third:]) / max(peaks[:-third]), 1.1)


def measure(options, stack, goals):
    print(f"three nodes with data directories and {' '.join(FLAGS)}; {options.keys} keys,"
          f" {options.rate} steps a second, seed {options.seed}")
    cluster = stack.enter_context(Cluster(*FLAGS, persistent=True, timeout=300))
    cluster.start(3)
    soak = Soak(cluster, options)
    for client in soak.clients:
        client.start()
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
    parser.add_argument("--keys", type=int, default=8000, help="keys that the workers check")
    parser.add_argument("--rate", type=int, default=600, help="steps of the workers per second")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    if arguments.cycles < 2:
        parser.error("--cycles must be at least 2")
    run(arguments, measure)
