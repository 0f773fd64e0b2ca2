"""The second part of the soak test: a job queue on nodes with data directories."""

import collections
import os
import pathlib
import random
import re
import shutil
import sys
import time

from .comparison import print_table
from .soak_cluster import SERVICE_NAME
from .soak_run import Run, expect_level
from .soak_stalls import STALLS, client_memory
from .zones import NAMES

FLAGS = "--max-memory", "32m", "--journal-memory", "1m"
JOB_RATE, LONGEST_OUTAGE, STALL_TIME, EVENT_DELAY = 20, 20, 5, 5
# Only `kill_all` stops the first node, so that its resources must level off.
EVENTS = """kill kill_all stall kill wipe join kill restart removal kill stall join kill leave kill
    wipe""".split()
REQUIRED = (
    "jobs added", "change feed resumed", "followed grep resumed", "collected spans",
    "unanswered exports", *(f"stalled {stall.__name__}s" for stall in STALLS))
RESOURCES = "memory MB", "disk MB", "open files"


class JobQueue:
    """A BullMQ producer in the first zone, and a worker in each zone."""

    def __init__(self, cluster):
        def spawn(name, zone, *arguments):
            with cluster.zones.inside(zone):
                return cluster.spawn(
                    name, sys.executable, pathlib.Path(__file__).with_name("soak_bullmq.py"),
                    *arguments, env=os.environ | dict(
                        CACHE_HOST=SERVICE_NAME, CACHE_CA=cluster.certs / "ca.pem",
                        CACHE_TOKEN=cluster.tokens["write"]))

        self.producer = spawn("producer", NAMES[0], "produce", JOB_RATE)
        self.workers = [spawn(f"worker-{zone}", zone, "work") for zone in NAMES]

    def numbers(self, word):
        logs = "".join(each.log() for each in [self.producer, *self.workers])
        return re.findall(rf"^{word} (\d+)", logs, re.M)

    def missing(self):
        return sorted(set(self.numbers("added")) - set(self.numbers("ran")), key=int)

    @property
    def counts(self):
        runs = collections.Counter(self.numbers("ran"))
        return {"jobs added": len(self.numbers("added")),
                "jobs not acknowledged": len(self.numbers("failed")),
                "jobs run again": runs.total() - len(runs)}


class StoreRun(Run):
    def __init__(self, cluster, options, collector):
        super().__init__(cluster, options, self.sample)
        self.collector, self.queue = collector, JobQueue(cluster)
        self.sources += [collector, self.queue]
        self.random, self.first = random.Random(options.seed), cluster.members[0]

    def sample(self):
        files = len(os.listdir(f"/proc/{self.first.process.pid}/fd"))
        return self.first.resident_bytes() / 1e6, self.first.disk_bytes() / 1e6, files

    def victim(self):
        """Returns a node other than the first, once it serves the followers."""
        self.move_followers(node := self.random.choice(self.cluster.members[1:]))
        return node

    def interrupt(self, nodes, stop):
        for node in nodes:
            stop(node)
        self.cluster.drain(*nodes)
        time.sleep(self.random.uniform(1, LONGEST_OUTAGE))
        for node in nodes:
            node.start()
        self.cluster.serve(*nodes)
        self.cluster.await_members()

    def kill(self):
        self.interrupt([self.victim()], lambda node: node.kill())

    def restart(self):
        self.interrupt([self.victim()], lambda node: node.stop())

    def wipe(self):
        self.interrupt([self.victim()], lambda node: (node.kill(), shutil.rmtree(node.data)))

    def kill_all(self):
        self.outages.open()
        self.interrupt(self.cluster.members, lambda node: node.kill())
        self.move_followers(self.cluster.members[-1])
        self.outages.close()

    def change_members(self, change):
        self.moves.open()
        change()
        self.cluster.await_members()
        self.moves.close()

    def join(self):
        self.change_members(lambda: self.cluster.serve(*self.cluster.add(1)))

    def removal(self):
        (node := self.victim()).kill()
        self.cluster.drain(node)
        self.cluster.forget(node)
        self.change_members(lambda: self.cluster.require("remove", node.name))

    def leave(self):
        self.cluster.drain(node := self.victim())
        self.cluster.forget(node)
        self.change_members(lambda: self.cluster.require("leave", node.name))

    def stall(self):
        """Clients of the first node stop reading, and the collector of traces is down."""
        self.collector.is_down = True
        for stall in STALLS:
            name = f"stalled {stall.__name__}"
            with stall(self.cluster, self.first):
                self.pause_until(time.time() + STALL_TIME)
                # The minimum leaves out the memory of passing requests.
                held = min(client_memory(self.first) for _ in range(10))
                self.monitor.counts[f"{name}s"] += held > 500_000
            self.expect(f"the memory of a {name} is freed",
                        lambda: client_memory(self.first) < 100_000)
        self.collector.is_down = False

    def finish(self):
        self.queue.producer.kill()
        self.expect("all acknowledged jobs have run", lambda: not self.queue.missing())

    def report(self, goals):
        peaks = [
            [round(max(values), 1) for values in zip(*samples)] for *_, samples in self.rounds]
        print_table("Rounds, with the peaks of the first node", ["round", "event s", *RESOURCES], [
            [f"{number} {event}", round(seconds), *peaks[number]]
            for number, (event, seconds, _) in enumerate(self.rounds)])
        super().report(goals, REQUIRED)
        goals.at_most("acknowledged jobs that were lost", len(self.queue.missing()), 0)
        for name, values in zip(RESOURCES, zip(*peaks)):
            expect_level(goals, name, values)
