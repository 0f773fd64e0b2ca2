"""The followers of the soak test, and the writer whose acknowledged changes they must receive."""

import collections
import itertools
import json
import time

from .soak_clients import CONNECTION_ERRORS, Client

Event = collections.namedtuple("Event", "key kind started acknowledged")


def value_of(key):
    return f"{'needle' if key[-1] in '02468' else 'hay'} of {key}"


class EventWriter(Client):
    """Writes each key once, so that no change hides a lost one, and deletes one key in ten."""

    def __init__(self, cluster, followers):
        super().__init__(cluster, rate=10)
        self.followers, self.numbers = followers, itertools.count()

    def step(self):
        key, kind, started = f"event:{next(self.numbers)}", "set", time.time()
        is_acknowledged = self.send(("SET", key, value_of(key), "EX", 300)) == b"OK"
        if is_acknowledged and key.endswith("1"):
            kind, is_acknowledged = "delete", self.send(("DEL", key)) == 1
        for follower in self.followers:
            if is_acknowledged and follower.selects(key):
                follower.expected.append(Event(key, kind, started, time.time()))


class Follower(Client):
    """Reads a stream over HTTP, and resumes it from its cursor at any node when it breaks.

    `evictions`, `moves` and `outages` are the windows in which keys may be evicted, partitions may
    move, and all journals of a partition may be lost.
    """

    # A stream that has caught up must have the events from this many seconds before it opened.
    MARGIN = 10

    def __init__(self, cluster, evictions, moves, outages):
        super().__init__(cluster, rate=1)
        self.evictions, self.moves, self.outages = evictions, moves, outages
        self.expected, self.received = collections.deque(), set()
        self.cursor, self.destination, self.is_broken = None, None, False
        # When the last move was requested, the last stream to catch up opened, and a gap arrived.
        self.moved_at = self.complete_at = self.gap_at = 0

    def move_to(self, node):
        self.destination, self.moved_at = node, time.time()

    def has_caught_up(self):
        return self.complete_at > self.moved_at

    def step(self):
        opened, node = time.time(), self.destination
        if node not in self.cluster.serving:
            node = self.live_node()
        start = f"cursor={self.cursor}" if self.cursor else "existing=false"
        try:
            with self.cluster.request(node, f"{self.target}&prefix=event:&{start}") as response:
                while (line := response.readline()).endswith(b"\n"):
                    self.receive(json.loads(line), opened)
                    if self.stopping.is_set() or self.moved_at > opened:
                        return
        except CONNECTION_ERRORS:
            pass
        self.is_broken = True

    def receive(self, record, opened):
        if record["type"] == "checkpoint":
            self.cursor = record["cursor"]
            if record["caught_up"] and not record["missing_partitions"]:
                self.audit(opened)
        elif record["type"] == "gap":
            self.judge_gap(record)
        elif record["type"] == "error":
            self.counts[f"{self.label} ended with {record['code']}"] += 1
        elif "key" in record:
            key, value = record["key"], record.get("value", record.get("text"))
            if not self.selects(key) or value not in (None, value_of(key)):
                self.violate(f"the {self.label} delivered {record}")
            kind = record.get("kind", "set")
            self.received.add((key, "evicted" if (kind, value) == ("set", None) else kind))

    def judge_gap(self, record):
        """Followers catch up before each change, so no journal may be trimmed unread."""
        self.gap_at = time.time()
        self.counts[f"{self.label} gaps"] += 1
        cause = {"unsearched": self.moves, "lost": self.outages}.get(record["reason"])
        if not (cause and cause.possible_since(self.complete_at)):
            self.violate(f"the {self.label} has a gap without a cause: {record}")

    def audit(self, opened):
        while self.expected and self.expected[0].acknowledged < opened - self.MARGIN:
            verdict = self.verdict(event := self.expected.popleft())
            self.counts[f"{self.label} {verdict}"] += 1
            if verdict == "missed":
                age = time.time() - event.started
                self.violate(f"the {self.label} missed {event.kind} {event.key}, {age:.1f} s ago")
        self.counts[f"{self.label} resumed"] += self.is_broken
        self.complete_at, self.is_broken = opened, False

    def verdict(self, event):
        if (event.key, event.kind) in self.received:
            return "delivered"
        if self.evictions.possible_since(event.started) and self.looks_evicted(event):
            return "evicted"
        return "in a gap" if event.started < self.gap_at else "missed"


class FeedFollower(Follower):
    label, target = "change feed", "/v1/changes?values"

    def selects(self, key):
        return True

    def looks_evicted(self, event):
        return event.kind == "set" and (event.key, "evicted") in self.received


class GrepFollower(Follower):
    label, target = "followed grep", "/v1/grep?pattern=needle&follow"

    def selects(self, key):
        return "needle" in value_of(key)

    def looks_evicted(self, event):
        """A grep has no record for a value that was evicted before it was searched."""
        return True
