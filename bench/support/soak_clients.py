"""The base of the soak test's clients, and workers that compare every read with a model."""

import collections
import http.client
import itertools
import json
import math
import random
import sys
import threading
import time
import traceback

from harness import Failure, ReplyError

from .soak_cluster import GREP_TIMEOUT
from .soak_model import EXPIRY_MARGIN, TYPES, Key

CONNECTION_ERRORS = (OSError, Failure, http.client.HTTPException)


class Window:
    """The times at which something may happen, such as an eviction."""

    def __init__(self):
        self.end = 0

    def open(self):
        self.end = math.inf

    def close(self):
        self.end = time.time()

    def possible_since(self, moment):
        return moment < self.end


class Client(threading.Thread):
    """Calls `step` at a fixed rate until `stopping` is set."""

    def __init__(self, cluster, rate):
        super().__init__(daemon=True)
        self.cluster, self.rate, self.stopping = cluster, rate, threading.Event()
        self.counts, self.violations = collections.Counter(), []
        self.random, self.connections = random.Random(0), {}
        # The start time and the summary, or the error, of each grep that was not complete.
        self.incomplete_greps = []

    def run(self):
        self.guarded(self.repeat)

    def repeat(self):
        due = time.monotonic()
        while not self.stopping.wait(max(0, due - time.monotonic())):
            due = max(due + 1 / self.rate, time.monotonic() - 1)
            self.step()

    def guarded(self, body):
        try:
            body()
        except Exception:
            self.violate(traceback.format_exc())

    def violate(self, description):
        self.violations.append(f"{time.strftime('%T')} {description}")
        print(self.violations[-1], file=sys.stderr)

    def live_node(self):
        return self.random.choice(self.cluster.serving or self.cluster.members)

    def send(self, *commands):
        """Returns the reply to the last command, or a `ReplyError`."""
        process = (node := self.live_node()).process
        try:
            if self.connections.get(node, (None,))[0] is not process:
                self.connections = {
                    each: kept for each, kept in self.connections.items() if each.is_running()}
                self.connections[node] = (process, self.cluster.connect(node))
            reply = self.connections[node][1].pipeline(commands)[-1]
        except CONNECTION_ERRORS:
            self.connections.pop(node, None)
            reply = ReplyError("DISCONNECTED")
        if isinstance(reply, list):
            reply = next((each for each in reply if isinstance(each, ReplyError)), reply)
        if isinstance(reply, ReplyError):
            self.counts[f"failed with {reply.split()[0]}"] += 1
        return reply

    def search(self, query, kind):
        """Returns the hits of a grep over HTTP, and whether it was complete."""
        started = time.time()
        try:
            with self.cluster.request(self.live_node(), f"/v1/grep?{query}", GREP_TIMEOUT) as reply:
                *hits, summary = map(json.loads, reply.read().splitlines())
        except (*CONNECTION_ERRORS, ValueError) as error:
            hits = []
            summary = {"error": repr(error)}
        is_complete = summary.get("complete", False)
        self.counts[f"{'complete' if is_complete else 'incomplete'} {kind}"] += 1
        if not is_complete:
            self.incomplete_greps.append((started, summary))
        return hits, is_complete


class Worker(Client):
    """Changes, reads, deletes and searches keys of its own at QUORUM, through random nodes."""

    def __init__(self, number, cluster, evictions, key_count, rate, seed):
        super().__init__(cluster, rate)
        self.prefix, self.evictions = f"w{number}:", evictions
        self.random, self.numbers = random.Random(f"{seed}/{number}"), itertools.count(1)
        kinds = self.random.choices(list(TYPES), TYPES.values(), k=key_count)
        self.keys = [self.new_key(kind) for kind in kinds]
        self.deleted = collections.deque(maxlen=key_count)

    def new_key(self, kind):
        return Key(f"{self.prefix}{kind.name}:{next(self.numbers)}", kind, self.evictions)

    def step(self):
        choice = self.random.random()
        if choice < 0.002:
            self.grep()
        elif choice < 0.05 and self.deleted:
            self.read(self.random.choice(self.deleted))
        elif choice < 0.65:
            self.read(self.random.choice(self.keys))
        else:
            # Writes are skewed, so that some values stay unchanged for many minutes.
            self.write(int(len(self.keys) * self.random.random() ** 3))

    def read(self, key):
        """Checks a key, and returns whether the read succeeded."""
        started = time.time()
        reply = self.send((key.kind.read[0], key.name, *key.kind.read[1:]))
        if isinstance(reply, ReplyError):
            return False
        self.judge("read", key, key.kind.parse(reply), started)
        return True

    def judge(self, operation, key, state, started):
        verdict = key.observe(state, started)
        self.counts[f"{operation} {verdict}"] += 1
        if verdict in ("lost", "stale"):
            self.violate(
                f"{operation} of {key.name} is {verdict}: {state!r:.200} instead of"
                f" {key.states!r:.400}, last seen {started - key.seen:.1f} s before")
            key.states = {state}

    def write(self, index):
        key, choice = self.keys[index], self.random.random()
        if key.unsettled_until:
            if self.read(key) and time.time() > key.unsettled_until:
                self.delete(index)
        elif key.expiry:
            if self.read(key) and time.time() > key.expiry + 5 * EXPIRY_MARGIN:
                self.replace(index)
        elif choice < 0.05 or len(key.states) > 4:
            self.delete(index)
        elif choice < 0.08:
            self.expire(key)
        else:
            other = self.random.choice(self.keys)
            is_pair = choice < 0.15 and not (other is key or other.expiry or other.unsettled_until)
            self.change([key, other] if is_pair else [key])

    def change(self, keys):
        changes = [key.kind.change(self.random, next(self.numbers)) for key in keys]
        commands = [(name, key.name, *rest) for key, ((name, *rest), _) in zip(keys, changes)]
        if len(keys) > 1:
            commands = [("MULTI",), *commands, ("EXEC",)]
        started = time.time()
        is_acknowledged = not isinstance(self.send(*commands), ReplyError)
        self.counts["transactions" if len(keys) > 1 else "writes"] += is_acknowledged
        for key, (_, transition) in zip(keys, changes):
            key.apply(transition, started, is_acknowledged)
            self.read(key)

    def expire(self, key):
        started = time.time()
        expiry = int(started) + self.random.randrange(3, 30)
        reply = self.send(("EXPIREAT", key.name, expiry))
        if isinstance(reply, ReplyError):
            key.apply(lambda old: None, started, is_acknowledged=False)
        elif reply == 1:
            key.expiry = expiry
            self.counts["expiries"] += 1

    def delete(self, index):
        key, started = self.keys[index], time.time()
        is_acknowledged = not isinstance(self.send(("DEL", key.name)), ReplyError)
        key.apply(lambda old: None, started, is_acknowledged)
        if is_acknowledged:
            self.counts["deletes"] += 1
            if key.unsettled_until or self.random.random() < 0.5:
                self.replace(index)

    def replace(self, index):
        """Stops writing a missing key, which is still read, so that tombstones accumulate."""
        self.deleted.append(self.keys[index])
        self.keys[index] = self.new_key(self.keys[index].kind)

    def grep(self):
        """Checks that a search returns the current values of the strings, and no others."""
        started = time.time()
        query = f"pattern=seq%3D%5Cd%2B&prefix={self.prefix}string:&consistency=quorum"
        hits, is_complete = self.search(query, "greps")
        found = {hit["key"]: hit["text"].encode() for hit in hits}
        for key in itertools.chain(self.keys, self.deleted):
            if key.kind.name == "string" and (key.name in found or is_complete):
                self.judge("grep", key, found.pop(key.name, None), started)
        for name in found:
            self.violate(f"a grep found {name}, which was deleted long ago")
