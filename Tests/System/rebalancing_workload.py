"""The data and the clients of the rebalancing scenarios, and the record of what they were told."""

import collections
import json
import random
import subprocess
import threading
import time

import redis
import redis.cluster

from harness import HOST, Failure, wait_until
from harness.slots import fetch, store

COUNTERS = 256
REDIS_CLIENTS = 2
# The concurrent requests of each Swift client.
SWIFT_REQUESTS = 2

# `count` calls that failed between `start` and `end`. `ports` identifies the nodes that they were
# sent to, by Redis port.
FailedCalls = collections.namedtuple("FailedCalls", "client start end count ports reason")


class OutcomeUnknown(Exception):
    """The reply to an increment was lost. Unlike its own errors, redis-py does not retry this."""


class ObservedConnection(redis.Connection):
    """A connection that never lets redis-py repeat an increment that may have been applied.

    The retry settings cannot tell this case from a connection that was refused.
    """

    call = threading.local()
    is_incrementing = False

    def connect(self):
        self.call.ports.add(self.port)
        super().connect()

    def send_command(self, *args, **options):
        self.call.ports.add(self.port)
        super().send_command(*args, **options)
        self.is_incrementing = args[0] == "INCRBY"

    def read_response(self, *args, **options):
        try:
            return super().read_response(*args, **options)
        except redis.exceptions.MovedError:  # This is a subclass of AskError.
            raise
        except (redis.exceptions.AskError, redis.exceptions.TryAgainError) as error:
            raise Failure(f"forbidden redirection: {error!r}") from None
        except (redis.ConnectionError, redis.TimeoutError) as error:
            if self.is_incrementing:
                raise OutcomeUnknown(str(error)) from None
            raise
        finally:
            self.is_incrementing = False


class Workload:
    """Loads a cluster, runs clients against it inside a `with` block, and verifies its data.

    Documents never change, so every grep has one right answer. Each register has one writer, which
    numbers its writes. Counters are shared by the clients of one kind. Each Swift client is
    replaced after `swift_seconds`.
    """

    def __init__(self, cluster, keys, size, swift_seconds):
        self.cluster, self.size, self.swift_seconds = cluster, size, swift_seconds
        self.documents = [b"doc:%d" % n for n in range(keys)]
        self.hits = sorted(
            (key.decode(), line) for key in self.documents if self.is_hit(key) for line in (2, 3))
        self.swift_keys = max(COUNTERS, keys // 50)
        self.swift_counters = [b"grepvine-bench:counter:%d" % n for n in range(COUNTERS)]
        self.counters = [b"tally:%d" % n for n in range(COUNTERS)]
        # The values that each register may have: the last acknowledged one and those that failed.
        self.acknowledged = {b"register:%d" % n: 0 for n in range(self.swift_keys)}
        self.unconfirmed = collections.defaultdict(set)
        self.increments, self.failed_increments = collections.Counter(), collections.Counter()
        self.key_count = keys + 2 * (self.swift_keys + COUNTERS)
        self.lock = threading.Lock()
        self.calls = collections.Counter()
        self.failures, self.violations = [], []
        self.stopped = threading.Event()
        self.threads = []

    @staticmethod
    def is_hit(key):
        return key.endswith(b"00")

    def document(self, key):
        lines = b"needle one\nneedle two\n" if self.is_hit(key) else b""
        return (b"%s\n%s" % (key, lines)).ljust(self.size, b".")

    def load(self):
        port = self.cluster.members[0].resp
        store(port, self.documents, self.document)
        store(port, [*self.acknowledged, *self.counters, *self.swift_counters], lambda _: b"0")
        self.cluster.require(
            "bench", "--test", "get", "--mode", "direct", "--keys", self.swift_keys,
            "--size", self.size, "--clients", 1, "--seconds", 1, "--rounds", 1, "--keep-keys")
        self.cluster.await_sync()

    def __enter__(self):
        self.stopped.clear()
        clients = [(self.run_redis_client, n) for n in range(REDIS_CLIENTS)]
        clients += [(self.run_swift_client, test) for test in ("get", "set", "incr")]
        clients += [(self.run_greps, len(self.hits) // 7 | 1)]
        self.threads = [
            threading.Thread(target=self.guard, args=each, daemon=True) for each in clients]
        for thread in self.threads:
            thread.start()
        wait_until("the clients are running", lambda: self.calls["grep"] or self.violations)
        return self

    def __exit__(self, *_):
        self.stopped.set()
        for thread in self.threads:
            thread.join()

    def guard(self, client, argument):
        try:
            client(argument)
        except Exception as error:
            self.violations.append(f"{client.__name__} stopped: {error!r}")

    def record(self, client, calls, start, failed=0, reason="", ports=()):
        with self.lock:
            self.calls[client] += calls
        if failed:
            self.failures.append(
                FailedCalls(client, start, time.monotonic(), failed, set(ports), reason.strip()))

    def run(self, nodes, *arguments):
        """Runs the command line, and keeps its errors apart from its JSON output."""
        return subprocess.run(
            [nodes[0].binary, *map(str, arguments), "--server", self.cluster.addresses(nodes)],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=self.cluster.timeout)

    def run_redis_client(self, number):
        ObservedConnection.call.ports = set()
        client = redis.cluster.RedisCluster.from_url(
            f"redis://{HOST}:{self.cluster.members[0].resp}", connection_class=ObservedConnection,
            socket_timeout=30)
        registers = list(self.acknowledged)[number::REDIS_CLIENTS]
        while not self.stopped.is_set():
            for operation, keys in [
                (self.write, registers), (self.read, registers), (self.increment, self.counters),
                (self.read_document, self.documents),
            ]:
                start, ObservedConnection.call.ports = time.monotonic(), set()
                key = random.choice(keys)
                try:
                    operation(client, key)
                    self.record("redis-py", 1, start)
                except Failure as error:
                    self.violations.append(str(error))
                except (redis.RedisError, redis.exceptions.RedisClusterException,
                        OutcomeUnknown) as error:
                    reason = f"{operation.__name__} {key.decode()}: {error!r}: {error}"
                    self.record("redis-py", 1, start, 1, reason, ObservedConnection.call.ports)
        client.close()

    def write(self, client, key):
        value = max([self.acknowledged[key], *self.unconfirmed[key]]) + 1
        self.unconfirmed[key].add(value)
        client.set(key, value)
        self.unconfirmed[key].remove(value)
        self.acknowledged[key] = value

    def read(self, client, key):
        self.check_register(key, client.get(key))

    def read_document(self, client, key):
        self.check_document(key, client.get(key))

    def increment(self, client, key):
        with self.lock:
            self.failed_increments[key] += 1
        client.incrby(key, 1)
        with self.lock:
            self.failed_increments[key] -= 1
            self.increments[key] += 1

    def run_swift_client(self, test):
        while not self.stopped.is_set():
            start = time.monotonic()
            done = self.run(
                self.cluster.members,
                "bench", "--test", test, "--mode", "direct", "--consistency", "quorum",
                "--keys", COUNTERS if test == "incr" else self.swift_keys, "--size", self.size,
                "--clients", SWIFT_REQUESTS, "--seconds", self.swift_seconds, "--rounds", 1,
                "--seed", random.randrange(1 << 30), "--skip-load", "--keep-keys", "--json")
            if not done.stdout:
                # The client failed while it connected, before it wrote anything.
                self.record("Swift", 1, start, 1, f"{test}: {done.stderr}")
                self.stopped.wait(0.5)
                continue
            [result] = json.loads(done.stdout)
            self.record(
                "Swift", result["operations"], start, result["errors"], f"{test}: {done.stderr}")
            if result["misses"] or result["wrong"]:
                self.violations.append(
                    f"Swift {test}: {result['misses']} misses, {result['wrong']} wrong values")
            if test == "incr":
                with self.lock:
                    self.increments["Swift"] += result["operations"]
                    self.failed_increments["Swift"] += result["errors"]

    def run_greps(self, page_size):
        """Alternates between whole results and pages, which can end inside a document."""
        while not self.stopped.is_set():
            self.grep()
            self.grep("--limit", page_size)

    def grep(self, *flags):
        hits, cursor = [], []
        while True:
            start, members = time.monotonic(), self.cluster.members
            via = random.sample(members, len(members))
            done = self.run(via, "grep", "needle", "--json", *flags, *cursor)
            if done.returncode not in (0, 1):
                reason = f"exit {done.returncode} via {via[0].name}: {done.stderr}"
                return self.record("grep", 1, start, 1, reason, [via[0].resp])
            self.record("grep", 1, start)
            *events, summary = map(json.loads, done.stdout.splitlines())
            hits += [
                (event["data"]["path"]["text"], event["data"]["line_number"])
                for event in events if event["type"] == "match"]
            if not summary["data"].get("cursor"):
                break
            cursor = ["--cursor", summary["data"]["cursor"]]
        if hits != self.hits:
            self.violations.append(
                f"grep {'in pages ' if flags else ''}returned {len(hits)} of {len(self.hits)} hits:"
                f" {len(set(self.hits) - set(hits))} missing, {len(hits) - len(set(hits))} doubled")

    def check_document(self, key, value):
        if value != self.document(key):
            self.violations.append(f"{key.decode()} is {value!r:.80}")

    def check_register(self, key, value):
        if value not in {b"%d" % n for n in (self.acknowledged[key], *self.unconfirmed[key])}:
            self.violations.append(
                f"{key.decode()} is {value!r}, but {self.acknowledged[key]} was acknowledged")

    def check_counter(self, counter, values):
        least = self.increments[counter]
        most = least + self.failed_increments[counter]
        are_numbers = all(isinstance(value, bytes) for value in values)
        total = sum(map(int, values)) if are_numbers else None
        if total is None or not least <= total <= most:
            self.violations.append(f"the counter {counter!r} is {total}, not {least} to {most}")

    def verify(self):
        """Compares every document, register and counter with the record. Clients must be idle."""
        port = self.cluster.members[0].resp
        for key, value in fetch(port, self.documents):
            self.check_document(key, value)
        for key, value in fetch(port, self.acknowledged):
            self.check_register(key, value)
        for key, value in fetch(port, self.counters):
            self.check_counter(key, [value])
        self.check_counter("Swift", [value for _, value in fetch(port, self.swift_counters)])
        self.grep()

    def take_results(self):
        """Returns and resets the numbers of calls, the failed calls and the wrong results."""
        results = self.calls, self.failures, self.violations
        self.calls, self.failures, self.violations = collections.Counter(), [], []
        return results
