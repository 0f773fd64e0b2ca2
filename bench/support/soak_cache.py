"""The first part of the soak test: a full cache whose machines come and go."""

import collections
import os
import pathlib
import signal
import statistics
import sys
import time

from matplotlib import pyplot

from harness import BINARY

from .comparison import print_table
from .soak_applications import BUCKET_TIME, Application, Customers, Erasure, FieldSearch
from .soak_attachments import Attachments
from .soak_run import Run, expect_level

# A journal of the default size would still be growing at the end of the hour.
FLAGS = ("--max-memory", "256m", "--eviction", "s3fifo", "--journal-memory", "1m")
TRACE_RATE, EVENT_DELAY = 200, 20
# One node runs for the last 27 minutes, longer than any other, so that a leak shows.
EVENTS = """fill rest redeploy grow loss shrink enlarge grow shrink reduce
    redeploy_by_three loss grow loss shrink loss grow rest shrink rest""".split()
REQUIRED = (
    "read evicted", "django read correct", "swift read correct", "django grep correct",
    "swift grep correct", "complete field greps", "erased documents", "attachment correct",
    "attachment evicted")
MEMORY = "node %", "swift MB"
Sample = collections.namedtuple("Sample", "time members node swift fill compressed")


def memory_limit(node):
    """Returns a node's `--max-memory` in bytes."""
    return int(node.command[node.command.index("--max-memory") + 1].removesuffix("m")) << 20


class CacheRun(Run):
    def __init__(self, cluster, options, trace, rows):
        super().__init__(cluster, options, self.sample)
        self.evictions.open()
        customers, middle = Customers(), len(trace) // 2
        swift = os.path.join(os.path.dirname(BINARY), "grepvine-bench-library"), "soak"
        django = sys.executable, pathlib.Path(__file__).with_name("soak_django.py")
        self.applications = [
            Application(*program, cluster, customers, part, rows, TRACE_RATE)
            for program, part in [(("django", django, ":1:page:"), trace),
                                  (("swift", swift, "page:"), trace[middle:] + trace[:middle])]]
        self.swift = self.applications[-1]
        self.clients += self.applications + [
            kind(cluster, customers, self.applications) for kind in (FieldSearch, Erasure)]
        # Two of them fill the cache within the first round.
        self.clients += [Attachments(name, cluster, self.has_room) for name in "ab"]

    def has_room(self):
        """Returns whether the last sample shows a node that can take more data."""
        return not self.monitor.samples or self.monitor.samples[-1].fill < 0.9

    def sample(self):
        metrics = self.cluster.serving[0].metrics()
        return Sample(
            time.time(), metrics["topology_members"],
            max(100 * node.resident_bytes() / memory_limit(node) for node in self.cluster.serving),
            self.swift.child.resident_bytes() / 1e6,
            metrics["memory_used_bytes"] / metrics["memory_capacity_bytes"],
            metrics["compressed_values"])

    def fill(self):
        pass

    def rest(self):
        pass

    def stop(self, *nodes):
        self.cluster.drain(*nodes)
        for node in nodes:
            node.process.terminate()
        for node in nodes:
            if (code := node.wait()) or "leave-failed" in node.log():
                self.monitor.violate(f"{node} did not hand over its partitions; exit code {code}")
            node.disconnect()
            self.cluster.forget(node)

    def change(self, added, stopped=(), zone=None):
        self.moves.open()
        if added:
            self.cluster.serve(*self.cluster.add(added, zone=zone))
        self.stop(*stopped)

    def settle(self):
        self.cluster.await_members()
        self.moves.close()

    def redeploy(self):
        for node in self.cluster.members:
            self.change(1, [node], node.zone)
        self.settle()

    def redeploy_by_three(self):
        for _ in range(len(self.cluster.members) // 3):
            self.change(3, self.one_of_each_zone(self.cluster.members[::-1]))
        self.settle()

    def enlarge(self):
        self.redeploy_with("384m")

    def reduce(self):
        self.redeploy_with("256m")

    def redeploy_with(self, limit):
        flags = self.cluster.flags = list(self.cluster.flags)
        flags[flags.index("--max-memory") + 1] = limit
        self.redeploy()

    def grow(self):
        self.change(3)
        self.settle()

    def shrink(self):
        self.change(0, self.one_of_each_zone(self.cluster.members))
        self.settle()

    @staticmethod
    def one_of_each_zone(nodes):
        """Returns the last node of each zone."""
        return {node.zone: node for node in nodes}.values()

    def loss(self):
        """A machine falls silent. Its failure is noticed after 10 s, and then it is replaced."""
        node = self.cluster.members[len(self.cluster.members) // 2]
        self.move_followers(node)
        node.disconnect()
        node.process.send_signal(signal.SIGSTOP)
        self.pause_until(time.time() + 10)
        self.cluster.drain(node)
        self.cluster.forget(node)
        self.change(1, zone=node.zone)
        self.settle()
        node.kill()

    def buckets(self, application, number):
        """Returns the buckets from the start of a round's event to that of the next."""
        first = (number * self.options.round_time + EVENT_DELAY) // BUCKET_TIME
        return application.buckets[first:-1][:self.options.round_time // BUCKET_TIME]

    def cost(self, application, number, counts_early_misses=False):
        """Returns the points of hit ratio that the worst bucket lacks against the minute before.

        The changes of the reference cache's hit ratio are subtracted. That cache is filled at the
        moment of a miss, so it has no early misses.
        """
        def lead(bucket):
            excused = 0 if counts_early_misses else bucket.early_misses
            return bucket.percent(bucket.hits + excused - bucket.reference_hits)

        if number == 0:
            return 0
        before = self.buckets(application, number - 1)[-60 // BUCKET_TIME:]
        worst = min(map(lead, self.buckets(application, number)))
        return statistics.mean(map(lead, before)) - worst

    def round_at(self, moment):
        """Returns the number of the round whose event was the last to begin."""
        return max(0, int((moment - self.start - EVENT_DELAY) // self.options.round_time))

    def errors(self, application, number):
        return [error for bucket in self.buckets(application, number) for error in bucket.errors]

    def report(self, goals):
        rows = []
        for number, (event, seconds, samples) in enumerate(self.rounds):
            row = {"round": f"{number} {event}", "event s": round(seconds)}
            for each in self.applications:
                row[f"{each.label} cost"] = round(self.cost(each, number), 1)
                row[f"{each.label} dip"] = round(self.cost(each, number, True), 1)
                row[f"{each.label} errors"] = len(self.errors(each, number))
            rows.append(row | {
                "full %": round(100 * samples[-1].fill),
                "compressed": int(statistics.median(each.compressed for each in samples)),
                "node %": round(max(each.node for each in samples), 1),
                "swift MB": round(max(each.swift for each in samples), 1)})
        print_table(
            f"Rounds; a dip is the points of hit ratio lost in the worst {BUCKET_TIME} s, and a cost"
            " is the same without the misses of keys that were being written after a miss",
            list(rows[0]), [list(row.values()) for row in rows])
        planned = [n for n, (event, *_) in enumerate(self.rounds) if event not in ("fill", "loss")]
        super().report(goals, REQUIRED)
        for each in self.applications:
            for error in [error for bucket in each.buckets for error in bucket.errors][:20]:
                print(f"{each.label} failed at {error}")
            goals.at_most(f"failed requests of {each.label.title()} in planned changes",
                          sum(len(self.errors(each, number)) for number in planned), 0)
        incomplete = [grep for client in self.clients for grep in client.incomplete_greps]
        for started, summary in incomplete[:20]:
            print(f"a grep in round {self.round_at(started)} was incomplete: {str(summary):.300}")
        # A grep that begins just before the loss of a machine can be running when it happens.
        goals.at_most("incomplete greps in planned changes", sum(
            self.round_at(started) in planned and self.round_at(started + EVENT_DELAY) in planned
            for started, _ in incomplete), 0)
        goals.at_most("points of hit ratio lost in a planned change", max(
            self.cost(each, number) for each in self.applications for number in planned), 5)
        # After a round that adds memory, the cache is as full as the clients had time to make it.
        goals.at_least("least full after a round that adds no memory, %", min(
            row["full %"] for row, (event, *_) in zip(rows, self.rounds)
            if event not in ("fill", "grow", "enlarge")), 85)
        goals.at_least("fewest compressed values", min(row["compressed"] for row in rows[1:]), 1)
        for name in MEMORY:
            expect_level(goals, name, [row[name] for row in rows])
        self.plot(self.options.plot)

    def plot(self, path):
        figure, (hits, latency, members) = pyplot.subplots(
            3, sharex=True, figsize=(11, 6.5), height_ratios=[3, 3, 1.6], layout="constrained")
        for application, colour in zip(self.applications, ["#4575b4", "#1b7837"]):
            buckets = [bucket for bucket in application.buckets[:-1] if bucket.seconds]
            minutes = [(index + 0.5) * BUCKET_TIME / 60 for index in range(len(buckets))]
            style = dict(color=colour, linewidth=1, label=application.label.title())
            hits.plot(minutes, [each.percent(each.hits) for each in buckets], **style)
            latency.plot(minutes, [
                1000 * statistics.quantiles(each.seconds, n=100)[-1] for each in buckets], **style)
        samples = self.monitor.samples
        members.step([(each.time - self.start) / 60 for each in samples],
                     [each.members for each in samples], where="post", color="#555555")
        for number, (event, seconds, _) in enumerate(self.rounds):
            if event in ("fill", "rest"):
                continue
            start = (number * self.options.round_time + EVENT_DELAY) / 60
            for axes in hits, latency, members:
                axes.axvspan(start, start + seconds / 60, linewidth=0,
                             color="#f4c7c3" if event == "loss" else "#e4e4e4")
            hits.annotate(event.split("_")[0], (start, 1.01), xycoords=("data", "axes fraction"),
                          fontsize=8, horizontalalignment="center")
        hits.set(ylabel="hit ratio, %", ylim=(40, 100))
        hits.legend(loc="lower right", ncols=2)
        latency.set(ylabel="p99, ms", yscale="log")
        latency.yaxis.set_major_formatter("{x:g}")
        members.set(ylabel="members", xlabel="minutes", xlim=(0, minutes[-1]))
        figure.savefig(path, dpi=100)
        print(f"the plot is {path}")
