#!/usr/bin/env python3
"""Compares grep over small JSON documents with ripgrep and ClickHouse, and times key listings.

    make bench ONLY=documents OLD=/usr/local/bin/grepvine
    make bench ONLY=documents BENCH_FLAGS='--documents 100000 --write-seconds 5'

Three nodes share one core and are asked over HTTP. This program and the peers use another core:
ripgrep reads one cached NDJSON file, and ClickHouse (the Python package chdb) a table in memory.
"""

import collections
import concurrent.futures
import contextlib
import functools
import http.client
import json
import os
import random
import statistics
import subprocess
import tempfile
import threading
import time
import urllib.parse

import chdb.session

from harness import HOST, Connection, Failure, call, encode
from support import comparison
from support.comparison import alternate, cpu_times, print_table

WRITES_PER_SECOND = 5000
WRITES_PER_BATCH = 100
FAILED = '"status":"failed"'
LISTED_PREFIX = "tenant7:order:77"
# This pattern has no literal and matches nothing, so a search has to read every document.
UNINDEXABLE = "[^a-z0-9]{6}"

Query = collections.namedtuple("Query", "name pattern parameters is_rare", defaults=[{}, False])


def key(number):
    return f"tenant{number % 100}:order:{number}"


def make_documents(count):
    """Returns orders of about 190 bytes, which are the same in every run."""
    rng = random.Random(7)
    words = ["".join(rng.choices("etaoinshrdlucmfwyp", k=rng.randint(4, 9))) for _ in range(20000)]

    def order(number):
        mail = f"{rng.choice(words)}.{number}@example.org"
        status, = rng.choices(["paid", "open", "failed"], [90, 9, 1])
        return (
            f'{{"id":{number},"mail":"{mail}","status":"{status}",'
            f'"trace":"{rng.getrandbits(128):032x}","cents":{rng.randint(1, 99999)},'
            f'"note":"{" ".join(rng.choices(words, k=8))}"}}')

    return [order(number) for number in range(count)]


def make_queries(documents):
    sample = json.loads(documents[len(documents) // 2])
    return [
        Query("one trace id", sample["trace"], is_rare=True),
        Query("one mail address", sample["mail"], is_rare=True),
        Query("an absent word", "zqxjkv", is_rare=True),
        Query("a literal in 1 %", FAILED),
        Query("a regex in 0.1 %", '"cents":999[0-9]{2},'),
        Query("the first 20 of 90 %", '"status":"paid"', {"limit": 20}),
        Query("1 % within a prefix of 1 %", FAILED, {"prefix": "tenant7:"}),
        Query("JSON path, 1 %", "", {"jsonpath": '$.status == "failed"'}),
    ]


def timed(function, *arguments):
    """Returns the milliseconds that a call took, and its result."""
    start = time.perf_counter()
    result = function(*arguments)
    return (time.perf_counter() - start) * 1e3, result


def compare(rounds, functions, *arguments):
    """Returns the median time of each function, and the count on which they must all agree."""
    samples = alternate(rounds, {
        name: functools.partial(timed, function, *arguments)
        for name, function in functions.items()})
    counts = {name: {count for _, count in values} for name, values in samples.items()}
    count, *others = set().union(*counts.values())
    if others:
        raise Failure(f"the numbers of results differ for {arguments}: {counts}")
    return {name: comparison.medians(values)[0] for name, values in samples.items()}, count


class Nodes:
    """A cluster of one build that holds the documents."""

    def __init__(self, stack, binary, count, commands, flags=("--max-memory", "2g"), core_count=1):
        self.cluster = comparison.start_nodes(stack, binary, count, *flags, core_count=core_count)
        self.members = self.cluster.members
        self.link = http.client.HTTPConnection(HOST, self.members[1 % count].http, timeout=300)
        stack.callback(self.link.close)
        self.load(commands)

    def load(self, commands):
        with open(commands) as file:
            subprocess.run(
                ["redis-cli", "-p", str(self.members[0].resp), "--pipe"], stdin=file,
                stdout=subprocess.DEVNULL, check=True, timeout=300)

    def get(self, path, **parameters):
        target = f"{path}?{urllib.parse.urlencode(parameters)}"
        try:
            self.link.request("GET", target)
            return self.link.getresponse().read()
        except ConnectionError:
            # A node closes idle connections.
            self.link.close()
            self.link.request("GET", target)
            return self.link.getresponse().read()

    def grep(self, query):
        body = self.get("/v1/grep", pattern=query.pattern, **query.parameters)
        *hits, summary = body.splitlines()
        if b'"complete":true' not in summary:
            raise Failure(f"the grep for {query.name} is incomplete: {summary[:300]}")
        return len(hits)

    def total(self, metric):
        return sum(node.metrics()[metric] for node in self.members)

    def keys(self):
        return len(call(self.members[0].resp, "KEYS", LISTED_PREFIX + "*"))

    def scan(self):
        cursor, found = 0, set()
        with Connection(self.members[0].resp) as connection:
            while cursor != b"0":
                connection.socket.sendall(
                    encode("SCAN", cursor, "MATCH", LISTED_PREFIX + "*", "COUNT", 1000))
                cursor, keys = connection.reply()
                found.update(keys)
        return len(found)

    def list_over_http(self):
        return len(json.loads(self.get("/v1/keys", prefix=LISTED_PREFIX))["keys"])

    def list_with_tool(self):
        return len(self.cluster.run("keys", "--prefix", LISTED_PREFIX)[1].splitlines())


LISTINGS = {
    "KEYS": Nodes.keys, "SCAN, COUNT 1000": Nodes.scan, "GET /v1/keys": Nodes.list_over_http,
    "grepvine keys": Nodes.list_with_tool}


class Peers:
    """ripgrep and ClickHouse, each with one thread and without an index."""

    def __init__(self, stack, path):
        self.path = path
        self.session = stack.enter_context(chdb.session.Session())
        # With the cache, a repeated query would skip the blocks that had no match.
        self.session.query("SET max_threads = 1, use_query_condition_cache = 0")
        self.session.query(
            f"CREATE TABLE orders ENGINE = Memory AS SELECT line FROM file('{path}', LineAsString)")

    def answering(self, query):
        if "prefix" in query.parameters:
            return {}
        ripgrep = {"ripgrep": self.ripgrep} if query.pattern else {}
        return {**ripgrep, "ClickHouse": self.clickhouse}

    def ripgrep(self, query):
        limit = [f"-m{query.parameters['limit']}"] if "limit" in query.parameters else []
        # Waiting with a timeout would poll, and add up to a millisecond.
        done = subprocess.run(["rg", "-j1", *limit, query.pattern, self.path], capture_output=True)
        return done.stdout.count(b"\n")

    def clickhouse(self, query):
        condition = (
            f"match(line, '{query.pattern}')" if query.pattern
            else "JSONExtractString(line, 'status') = 'failed'")
        limit = f"LIMIT {query.parameters['limit']}" if "limit" in query.parameters else ""
        result = self.session.query(f"SELECT line FROM orders WHERE {condition} {limit}", "TSV")
        return result.bytes().count(b"\n")


@contextlib.contextmanager
def overwriting(node, documents):
    """Overwrites random documents at a fixed rate while the block runs."""
    stop, rng = threading.Event(), random.Random(8)

    def write():
        due = time.monotonic()
        with Connection(node.resp) as connection:
            while not stop.wait(due - time.monotonic()):
                due += WRITES_PER_BATCH / WRITES_PER_SECOND
                batch = rng.sample(range(len(documents)), WRITES_PER_BATCH)
                connection.socket.sendall(
                    b"".join(encode("SET", key(n), documents[n]) for n in batch))
                if errors := {connection.reply() for _ in batch} - {b"OK"}:
                    raise Failure(f"SET failed: {errors}")

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
        writer.result()


def write_commands(path, documents):
    with open(path, "wb") as file:
        file.writelines(encode("SET", key(n), text) for n, text in enumerate(documents))
    return path


def cells(columns, times):
    return [f"{times[column]:.1f}" if column in times else "-" for column in columns]


def measure_greps(options, stack, scratch, documents):
    """Returns the times by query name and column, the hits, the listings and the index's share."""
    queries, commands = make_queries(documents), write_commands(f"{scratch}/all.resp", documents)
    with open(f"{scratch}/all.ndjson", "w") as file:
        file.writelines(text + "\n" for text in documents)
    peers = Peers(stack, file.name)
    times, hits = collections.defaultdict(dict), {}
    clusters, shares, listings = {}, {}, collections.defaultdict(dict)
    for name, binary in comparison.builds(options).items():
        nodes = clusters[name] = Nodes(stack, binary, 3, commands)
        for query in queries[:-1]:
            times[query.name] |= compare(3, {f"{name} loaded": nodes.grep}, query)[0]
        comparison.await_indexes(nodes.cluster)
        data = nodes.total("memory_live_bytes")
        shares[name] = [
            100 * nodes.total(f"grep_{part}_bytes") / data for part in ("index", "indexed")]
    for query in queries:
        greps = {name: nodes.grep for name, nodes in clusters.items()}
        medians, hits[query.name] = compare(options.rounds, greps | peers.answering(query), query)
        times[query.name] |= medians
    # Only one cluster is written to at a time, because they share their core.
    for name, nodes in clusters.items():
        with overwriting(nodes.members[2], documents):
            time.sleep(options.write_seconds)
            for query in queries if name == "grepvine" else queries[:-1]:
                medians, _ = compare(options.rounds, {f"{name} writes": nodes.grep}, query)
                times[query.name] |= medians
        for title, listing in LISTINGS.items():
            medians, hits[title] = compare(3, {name: listing}, nodes)
            listings[title] |= medians
    return times, hits, listings, shares


def report_greps(names, queries, times, hits, goals):
    columns = [name + state for name in names for state in (" loaded", "", " writes")]
    columns += ["ripgrep", "ClickHouse"]
    print_table(
        "Grep in ms: just loaded, at rest, and under 5,000 writes/s", ["", "hits", *columns],
        [[query.name, hits[query.name], *cells(columns, times[query.name])] for query in queries])
    for query in queries:
        row = times[query.name]
        if "ClickHouse" not in row:
            continue
        limit = max(row["ripgrep"], 7.5) if "ripgrep" in row else row["ClickHouse"]
        goals.at_most(f"{query.name}, at rest (ms)", row["grepvine"], limit)
        goals.at_most(f"{query.name}, under writes (ms)", row["grepvine writes"], limit)
        if query.is_rare and "old" in row:
            # The margin covers the variation between runs of one build.
            goals.at_most(f"{query.name}, against old (ms)", row["grepvine"], 1.1 * row["old"])


def report_listings(names, listings, hits, goals):
    print_table(
        f"Listing {LISTED_PREFIX}* right after the writes, in ms", ["", "keys", *names],
        [[title, hits[title], *cells(names, times)] for title, times in listings.items()])
    times = listings["KEYS"]
    goals.at_most("KEYS by prefix (ms)", times["grepvine"], 10)
    if "old" in times:
        goals.at_least("KEYS by prefix, old / grepvine", times["old"] / times["grepvine"], 30)


def measure_scan(nodes):
    """Returns the busiest node's CPU time in ms for one grep, and the bytes that all searched."""
    searched, before = nodes.total("searched_bytes_total"), cpu_times(nodes.cluster)
    nodes.grep(Query("a pattern without literals", UNINDEXABLE))
    busiest = max(end - start for start, end in zip(before, cpu_times(nodes.cluster)))
    return busiest * 1e3, nodes.total("searched_bytes_total") - searched


def report_scaling(options, commands, goals):
    rows, busiest = [], []
    for count in (1, 3, 5):
        with contextlib.ExitStack() as stack:
            clusters = {
                name: Nodes(stack, binary, count, commands)
                for name, binary in comparison.builds(options).items()}
            for nodes in clusters.values():
                comparison.await_indexes(nodes.cluster)
            samples = alternate(options.rounds, {
                name: functools.partial(measure_scan, nodes) for name, nodes in clusters.items()})
            for name, nodes in clusters.items():
                cpu, searched = comparison.medians(samples[name])
                stored = nodes.total("memory_live_bytes") / min(count, 3)
                rows.append([
                    name, count, f"{stored / 1e6:.1f}", f"{searched / 1e6:.1f}",
                    f"{searched / stored:.2f}", f"{cpu:.1f}"])
                if name == "grepvine":
                    busiest.append(cpu)
                    goals.at_most(f"searched / stored, cluster of {count}", searched / stored, 1.05)
    print_table(
        f"Grep for {UNINDEXABLE}, which no index can narrow; stored is the size of one replica",
        ["", "nodes", "stored MB", "searched MB", "ratio", "busiest node's CPU ms"], sorted(rows))
    goals.at_most("busiest node's CPU time, 3 nodes / 1", busiest[1] / busiest[0], 0.9)
    goals.at_most("busiest node's CPU time, 5 nodes / 3", busiest[2] / busiest[1], 0.9)


def measure(options, stack, goals):
    print(f"ClickHouse {chdb.engine_version}")
    os.sched_setaffinity(0, comparison.CORES[-1:])
    scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix="grepvine-documents-"))
    documents, names = make_documents(options.documents), list(comparison.builds(options))
    print(f"{len(documents):,} documents of {statistics.fmean(map(len, documents)):.0f} bytes,"
          f" medians of {options.rounds} rounds")
    with contextlib.ExitStack() as clusters:
        times, hits, listings, shares = measure_greps(options, clusters, scratch, documents)
    report_greps(names, make_queries(documents), times, hits, goals)
    report_listings(names, listings, hits, goals)
    print_table(
        "Grep indexes at rest, in % of the memory of the records", ["", "size", "coverage"],
        [[name, *(f"{share:.1f}" for share in values)] for name, values in shares.items()])
    goals.at_most("size of the indexes (%)", shares["grepvine"][0], 20)
    subset = documents[:len(documents) // 5]
    report_scaling(options, write_commands(f"{scratch}/subset.resp", subset), goals)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, has_old=True)
    parser.add_argument("--documents", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--write-seconds", type=float, default=30,
                        help="how long the writes run before the greps begin (default 30)")
    comparison.run(parser.parse_args(), measure, "rg")
