"""The parts of the soak test that both clusters have: model workers, followers and a report."""

import collections
import statistics
import sys
import time

from harness import Failure, wait_until

from .comparison import print_table
from .soak_clients import CONNECTION_ERRORS, Client, Window, Worker
from .soak_followers import EventWriter, FeedFollower, GrepFollower

# The counts that show that each client has done its work.
REQUIRED = (
    "read correct", "read expired", "complete greps", "change feed delivered",
    "followed grep delivered")


class Monitor(Client):
    """Appends the result of `sample` to `samples` every two seconds, unless a node is down."""

    def __init__(self, cluster, sample):
        super().__init__(cluster, rate=0.5)
        self.sample, self.samples = sample, []

    def step(self):
        try:
            self.samples.append(self.sample())
        # A process that has exited has no resident size.
        except (*CONNECTION_ERRORS, TypeError):
            pass


class Run:
    """Runs rounds, each with one event. `clients` may be extended before that."""

    def __init__(self, cluster, options, sample):
        self.cluster, self.options, self.monitor = cluster, options, Monitor(cluster, sample)
        self.evictions, self.moves, self.outages = Window(), Window(), Window()
        self.followers = [
            kind(cluster, self.evictions, self.moves, self.outages)
            for kind in (FeedFollower, GrepFollower)]
        self.clients = [EventWriter(cluster, self.followers)] + [
            Worker(number, cluster, self.evictions, options.keys // 2, options.rate / 2,
                   options.seed) for number in range(2)]
        self.sources, self.rounds = [], []

    def everything(self):
        return [self.monitor, *self.followers, *self.clients]

    def counts(self):
        sources = self.everything() + self.sources
        return sum((collections.Counter(dict(each.counts)) for each in sources),
                   collections.Counter())

    def violations(self):
        return [violation for client in self.everything() for violation in client.violations]

    def pause_until(self, moment):
        """Waits, and fails if a node exits meanwhile."""
        while time.time() < moment:
            for node in self.cluster.members:
                if node.process.poll() is not None:
                    raise Failure(f"{node.name} exited with {node.process.returncode}")
            time.sleep(0.5)

    def expect(self, what, condition, **options):
        """Waits for a condition. A timeout is a violation, after which the run continues."""
        try:
            wait_until(what, condition, pause=0.3, **options)
        except CONNECTION_ERRORS as error:
            self.monitor.violate(f"{what}: {error}")

    def move_followers(self, node):
        """Makes the followers resume at a node, and check what they have received."""
        for follower in self.followers:
            follower.move_to(node)
        for follower in self.followers:
            self.expect(f"the {follower.label} catches up at {node}", follower.has_caught_up)

    def play(self, events, delay):
        """Runs a round for each event, which is a method that is called after `delay` seconds."""
        for client in self.monitor, *self.followers:
            client.start()
        self.move_followers(self.cluster.members[-1])
        for client in self.clients:
            client.start()
        self.start = time.time()
        try:
            for number, event in enumerate(events):
                first_sample = len(self.monitor.samples)
                self.pause_until(self.start + number * self.options.round_time + delay)
                began = time.time()
                getattr(self, event)()
                seconds = time.time() - began
                self.move_followers(self.cluster.members[-1])
                self.pause_until(self.start + (number + 1) * self.options.round_time)
                self.rounds.append((event, seconds, self.monitor.samples[first_sample:]))
                print(f"{time.strftime('%T')} round {number}: {event} in {seconds:.0f} s;"
                      f" {len(self.violations())} violations", file=sys.stderr)
            self.finish()
        finally:
            for client in self.everything():
                client.stopping.set()
            for client in self.everything():
                client.join(timeout=30)

    def finish(self):
        """Checks the final state, while the clients still run."""

    def report(self, goals, required):
        counts = self.counts()
        print_table("Totals", ["", "count"], sorted(counts.items()))
        for violation in self.violations()[:50]:
            print(violation)
        goals.at_most("violations", len(self.violations()), 0)
        for name in REQUIRED + required:
            goals.at_least(name, counts[name], 1)


def expect_level(goals, name, peaks):
    """Compares the peaks of the last third of the rounds with the earlier ones."""
    third = max(1, len(peaks) // 3)
    # A leak raises every later peak, and a busy machine only some of them.
    goals.at_most(f"peak {name}, median of last third / earlier",
                  statistics.median(peaks[-third:]) / max(peaks[:-third]), 1.1)
