#!/usr/bin/env python3
"""Measures the delay of followed greps, and what they cost writers, on three nodes.

    make bench ONLY=changes OLD=/usr/local/bin/grepvine
    make bench ONLY=changes BENCH_FLAGS='--only delay'

The delay is the time from a write's acknowledgement to its hit, at 10,000 writes a second of which
a tenth match. One process writes and follows, so both times come from one clock. The delay is also
measured beside ordinary greps, and beside followers whose patterns keep the match threads busy.

The cost compares clusters that have 100 followers with one that has none, and that one with OLD, a
build without the change feed. The followers differ in the kind of their patterns and in the share
of the writes that match. valkey-benchmark, which must be on PATH, loads the clusters in turn, in
short rounds because the speed of a shared machine drifts. A second cluster without followers is
the control: its cost shows the error of the method.

All servers share one core, so the matching on all three owners counts against the writers. They
build no search index, because that work would fall into the rounds of other clusters.
"""

import collections
import contextlib
import itertools
import random
import re
import selectors
import socket
import statistics
import string
import subprocess
import sys
import time
import urllib.parse

from harness import BINARY, HOST, Connection, Failure, call, encode, repeating, wait_until
from support import comparison
from support.comparison import print_table

FOLLOWERS = 100
KEYS = 100_000
WRITES_PER_SECOND = 10_000
# The kind of a setup's patterns, the order that follower n matches, and the percentage of the
# writes that match. Orders from KEYS on occur only in probes.
Setup = collections.namedtuple("Setup", "pattern order percent")
SETUPS = {
    "regexes, no hits": Setup(
        lambda n: rf"(?i)\border-{KEYS + n:012} \w+=(paid|sent)", lambda n: KEYS + n, 0),
    "literals, 0.1 % hits": Setup(lambda n: f"order-{n * 10:012}", lambda n: n * 10, 0.1),
    "regexes, 1 % hits": Setup(
        lambda n: rf"(?i)\border-{n:011}\d \w+=(paid|sent)", lambda n: n * 10, 1),
    "no literals, 1 % hits": Setup(
        lambda n: r"\W[0a-e]{8}" + "".join(f"[{d}a-e]" for d in f"{n:03}") + r"\d\s",
        lambda n: n * 10, 1),
}
# A pattern with too many states for a DFA. It takes seconds for each megabyte of letters.
EXPENSIVE = "[a-m].{1000}.{1000}.{%d}[^a-m]{40}"
FILLER = "time=2026-12-27T10:15:00Z level=info service=checkout message=request finished, "
# The number of requests in a round, by pipeline depth. A round takes less than half a second.
REQUESTS = {16: 100_000, 1: 16_000}
# The number of writes that fill a journal of the default size. Until then it causes page faults.
JOURNAL_ENTRIES = 1_000_000


def document(order, size):
    return (FILLER * (size // len(FILLER) + 1))[:max(0, size - 31)] + f" order-{order} state=paid"


class Followers:
    """Followed greps over HTTP, spread over the nodes of a cluster."""

    def __init__(self, stack, cluster, patterns):
        self.selector = stack.enter_context(selectors.DefaultSelector())
        self.unparsed = {}
        # The time at which each key's hit arrived, for the keys that begin with "probe".
        self.arrivals = {}
        self.hits = 0
        self.ready = set()
        for number, pattern in enumerate(patterns):
            node = cluster.members[-1 - number % len(cluster.members)]
            stream = stack.enter_context(socket.create_connection((HOST, node.http), timeout=10))
            query = urllib.parse.urlencode(
                {"pattern": pattern, "follow": "true", "existing": "false"},
                quote_via=urllib.parse.quote)
            stream.sendall(f"GET /v1/grep?{query} HTTP/1.1\r\nHost: {HOST}\r\n\r\n".encode())
            self.unparsed[stream] = b""
            self.selector.register(stream, selectors.EVENT_READ, self.receive)
        wait_until(
            "the followers have started",
            lambda: self.poll(0.01) or len(self.ready) == len(self.unparsed), pause=0)

    def poll(self, timeout):
        for key, _ in self.selector.select(timeout):
            key.data(key.fileobj)

    def receive(self, stream):
        data, now = stream.recv(1 << 16), time.perf_counter()
        lines, _, self.unparsed[stream] = (self.unparsed[stream] + data).rpartition(b"\n")
        if not data or re.search(rb'"type":"(gap|error)"|^HTTP/1.1 [45]', lines):
            raise Failure(f"a followed grep failed: {data[-500:].decode(errors='replace')}")
        if b'"type":"checkpoint"' in lines:
            self.ready.add(stream)
        self.hits += lines.count(b'"type":"match"')
        for key in re.findall(rb'"key":"(probe[^"]*)"', lines):
            self.arrivals.setdefault(key, now)

    def await_hits(self, keys):
        wait_until(
            f"the followers have the hits of {len(keys)} writes",
            lambda: self.poll(0.002) or all(key in self.arrivals for key in keys), pause=0)


class PacedWriter:
    """Sends writes at a fixed rate on one connection, and notes when each is acknowledged."""

    probes = itertools.count()

    def __init__(self, stack, port, followers):
        self.socket = stack.enter_context(socket.create_connection((HOST, port), timeout=10))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.followers = followers
        self.pending, self.sent, self.acknowledged = collections.deque(), {}, {}
        followers.selector.register(self.socket, selectors.EVENT_READ, self.receive)

    def receive(self, _):
        data, now = self.socket.recv(1 << 16), time.perf_counter()
        if not data or b"-" in data:
            raise Failure(f"a write failed: {data[-300:]}")
        for _ in range(data.count(b"\n")):
            if key := self.pending.popleft():
                self.acknowledged[key] = now

    def delays(self, seconds):
        """Writes ten documents at a time, of which one matches. Returns its latency and the delay
        of its hit, in milliseconds."""
        steps = []
        for step in range(int(seconds * WRITES_PER_SECOND / 10)):
            key = b"probe%d" % next(self.probes)
            order = step % len(self.followers.unparsed) * 10
            writes = [encode("SET", key, document(f"{order:012}", 100))]
            for number in range(step * 9, step * 9 + 9):
                writes.append(encode("SET", f"k{number}", document(f"{KEYS + number:012}", 100)))
            steps.append((key, b"".join(writes)))
        start = time.perf_counter()
        for step, (key, writes) in enumerate(steps):
            while (wait := start + step * 10 / WRITES_PER_SECOND - time.perf_counter()) > 0:
                self.followers.poll(wait)
            self.pending.extend([key] + [None] * 9)
            self.sent[key] = time.perf_counter()
            self.socket.sendall(writes)
            self.followers.poll(0)
        wait_until(
            "all writes are acknowledged",
            lambda: self.followers.poll(0.002) or not self.pending, pause=0)
        if time.perf_counter() - start > seconds * 1.1 + 0.1:
            print(f"a round fell behind {WRITES_PER_SECOND:,} writes a second", file=sys.stderr)
        keys = [key for key, _ in steps]
        self.followers.await_hits(keys)
        return [
            (1000 * (self.acknowledged[key] - self.sent[key]),
             1000 * (self.followers.arrivals[key] - self.acknowledged[key]))
            for key in keys]


def grepping(cluster):
    """Keeps the search threads busy with greps that have to scan every document."""
    load(cluster, 16, 3 * KEYS, 1000)
    return repeating(lambda: cluster.run("grep", "-c", r"\w+\s+\w+\s+[^a-z]{20}"), pause=0)


@contextlib.contextmanager
def following_expensively(cluster):
    """Keeps the match threads busy with ten followers and twenty large documents."""
    letters = "".join(random.Random(1).choices(string.ascii_lowercase, k=1 << 20))
    with contextlib.ExitStack() as stack:
        Followers(stack, cluster, [EXPENSIVE % (number + 1) for number in range(10)])
        for number in range(20):
            call(cluster.members[0].resp, "SET", f"large{number}", letters)
        yield


def start_nodes(stack, binary):
    return comparison.start_nodes(stack, binary, 3, "--grep-index", "off")


def p99(values):
    return statistics.quantiles(values, n=100)[98]


def measure_delay(options, goals):
    rows, pattern = [], SETUPS["regexes, 1 % hits"].pattern
    for name, count, background in [
            ("1 follower", 1, None), (f"{FOLLOWERS} followers", FOLLOWERS, None),
            ("  beside full scans", FOLLOWERS, grepping),
            ("  beside expensive patterns", FOLLOWERS, following_expensively)]:
        with contextlib.ExitStack() as stack:
            cluster = start_nodes(stack, BINARY)
            if background:
                stack.enter_context(background(cluster))
            followers = Followers(stack, cluster, map(pattern, range(count)))
            writer = PacedWriter(stack, cluster.members[0].resp, followers)
            writer.delays(1.5)
            rounds = [writer.delays(1) for _ in range(options.delay_rounds)]
        latencies, delays = zip(*itertools.chain(*rounds))
        values = [statistics.median(delays), p99(delays), max(delays), p99(latencies)]
        rows.append([name, len(delays), *(f"{value:.1f}" for value in values)])
        if not background:
            goals.at_most(f"p99 delay in ms: {name}", p99(delays), 10)
    print_table(
        f"Milliseconds from acknowledgement to hit at {WRITES_PER_SECOND:,} writes a second",
        ["", "hits", "p50", "p99", "max", "p99 of the writes"], rows)


def load(cluster, depth, requests, size, followers=None):
    """Runs SETs while the followers read, and returns their rate per second."""
    command = [
        "valkey-benchmark", "-p", str(cluster.members[0].resp), "-c", "50", "-P", str(depth),
        "-r", str(KEYS), "-n", str(requests), "--csv", "SET", "k__rand_int__",
        document("__rand_int__", size)]
    deadline = time.monotonic() + 120
    with subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as client:
        try:
            while client.poll() is None and time.monotonic() < deadline:
                time.sleep(0.002)
                if followers:
                    followers.poll(0)
        finally:
            client.kill()
        output = client.stdout.read()
    if client.returncode:
        raise Failure(f"valkey-benchmark failed: {output[-300:]}")
    return float(output.splitlines()[-1].rsplit('","', 7)[1])


def probe(cluster, followers, orders, size):
    """Writes documents and waits for their hits, which follow those of all earlier writes."""
    keys = [b"probe%d" % next(PacedWriter.probes) for _ in orders]
    with Connection(cluster.members[0].resp) as connection:
        connection.socket.sendall(b"".join(
            encode("SET", key, document(f"{order:012}", size)) for key, order in zip(keys, orders)))
        if any(connection.reply() != b"OK" for _ in keys):
            raise Failure("a write failed")
    if followers:
        followers.await_hits(keys)


def run_round(cluster, followers, setup, depth, size):
    """Returns the writes per second, and the writes per second of the servers' CPU time."""
    orders = [setup.order(number) if setup else 0 for number in range(FOLLOWERS)]
    if followers:
        followers.poll(0)
    start, hits = sum(comparison.cpu_times(cluster)), followers and followers.hits
    rate = load(cluster, depth, REQUESTS[depth], size, followers)
    # The CPU time includes the work that the writes have left, but not a probe of every follower.
    probe(cluster, followers, orders[:1], size)
    used = sum(comparison.cpu_times(cluster)) - start
    probe(cluster, followers, orders[1:], size)
    if followers and followers.hits - hits < FOLLOWERS + REQUESTS[depth] * setup.percent // 1000:
        raise Failure(f"only {followers.hits - hits} hits arrived in a round")
    return rate, REQUESTS[depth] / used


def measure_cost(options, stack, goals):
    builds = {"old": options.old} if options.old else {}
    builds.update(dict.fromkeys(["none", "control", *SETUPS], BINARY))
    clusters = {}
    for name, binary in builds.items():
        cluster, setup, followers = start_nodes(stack, binary), SETUPS.get(name), None
        if setup:
            followers = Followers(stack, cluster, map(setup.pattern, range(FOLLOWERS)))
        load(cluster, 16, JOURNAL_ENTRIES if setup else 3 * KEYS, options.size, followers)
        clusters[name] = (cluster, followers, setup)
    for depth in REQUESTS:
        samples = comparison.alternate(options.rounds + 1, {
            name: lambda cluster=cluster: run_round(*cluster, depth, options.size)
            for name, cluster in clusters.items()})
        report_cost(depth, {name: rounds[1:] for name, rounds in samples.items()}, goals)


def report_cost(depth, samples, goals):
    rows = []
    for name, rounds in samples.items():
        rate, per_cpu = comparison.medians(rounds)
        row = [name, f"{rate:,.0f}", f"{1e6 / per_cpu:.2f}", "", "", ""]
        base = "old" if name == "none" else "none"
        if name != "old" and base in samples:
            (loss, margin), (cpu_loss, cpu_margin) = (
                comparison.mean_with_margin([
                    100 * (1 - own[column] / other[column])
                    for own, other in zip(rounds, samples[base])])
                for column in (0, 1))
            row[3:] = [base, f"{loss:+.1f} ± {margin:.1f}", f"{cpu_loss:+.1f} ± {cpu_margin:.1f}"]
            if name in SETUPS:
                goals.at_most(f"loss in %: {name}, pipeline {depth}", max(loss, cpu_loss), 15)
            elif name == "none":
                goals.at_most(f"loss in % without followers, pipeline {depth}", loss, margin)
        rows.append(row)
    print_table(
        f"Pipeline {depth}: the rate, and its loss in % with the 95 % interval over"
        f" {len(rounds)} rounds",
        ["followers", "writes/s", "CPU µs/write", "against", "loss", "loss per CPU second"], rows)


def measure(options, stack, goals):
    if options.only != "cost":
        measure_delay(options, goals)
    if options.only != "delay":
        measure_cost(options, stack, goals)


def main():
    parser = comparison.argument_parser(__doc__, has_old=True)
    parser.add_argument("--only", choices=["delay", "cost"])
    parser.add_argument("--rounds", type=int, default=10, help="the rounds of each cluster")
    parser.add_argument("--delay-rounds", type=int, default=8, help="the seconds of each case")
    parser.add_argument("--size", type=int, default=100, help="the bytes of a value, for the cost")
    options = parser.parse_args()
    comparison.run(options, measure, "valkey-benchmark")


if __name__ == "__main__":
    main()
