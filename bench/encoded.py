#!/usr/bin/env python3
"""Measures grep over real documents that a client has compressed with zlib, on one node.

The baselines are SCAN, MGET and decompression in Python from Valkey, and one core that only
inflates the values. With OLD, it also compares greps and indexing of plain documents in two builds.
"""

import contextlib
import functools
import pathlib
import random
import re
import statistics
import time
import zlib

import redis

from harness import BINARY, Connection, Failure
from support import comparison, real_documents
from support.valkey import Valkey

RARE = "Reykjavik"
# Wide classes give the index no trigrams.
UNSELECTIVE = "[A-Z]{6}[0-9]{6}"
PLAIN_PATTERNS = [RARE, "(?i)time ?out|springfield", UNSELECTIVE]


def load(stack, server, documents):
    """Stores the documents, and returns the connection."""
    connection = stack.enter_context(Connection(server.resp))
    for start in range(0, len(documents), 1000):
        replies = connection.pipeline([("SET", *each) for each in documents[start:start + 1000]])
        if set(replies) != {b"OK"}:
            raise Failure(f"{server} refused a document: {set(replies)}")
    return connection


def start(stack, binary, documents, index="on"):
    """Returns a cluster with the documents, and a function that lists a pattern's keys."""
    cluster = comparison.start_nodes(stack, binary, 1, "--replicas", 1, "--grep-index", index)
    connection = load(stack, cluster.members[0], documents)

    def grep(pattern):
        keys, summary = connection.call("GREP", pattern, "FILES")
        if not summary[summary.index(b"complete") + 1]:
            raise Failure(f"the grep for {pattern} is incomplete: {summary}")
        return keys

    return cluster, grep


def index_costs(cluster):
    """Returns the index thread's CPU time and the index's size, for each stored MB it indexed."""
    comparison.await_indexes(cluster)
    node = cluster.members[0]
    nanoseconds = sum(
        int((task / "schedstat").read_text().split()[0])
        for task in pathlib.Path(f"/proc/{node.process.pid}/task").iterdir()
        if (task / "comm").read_text() == f"{node.name}-index\n")
    built, covered, size = map(
        node.metrics().get, ["indexed_bytes_total", "grep_indexed_bytes", "grep_index_bytes"])
    return {"indexing, ms/MB": nanoseconds / built, "index, kB/MB": 1000 * size / covered}


def milliseconds(function):
    """Returns the mean duration of as many calls as fit in 50 ms, or that of one call."""
    began, calls = time.perf_counter(), 0
    while (elapsed := time.perf_counter() - began) < 0.05:
        function()
        calls += 1
    return 1000 * elapsed / calls


def median_times(rounds, functions):
    samples = comparison.alternate(
        rounds, {name: functools.partial(milliseconds, each) for name, each in functions.items()})
    return {name: statistics.median(values) for name, values in samples.items()}


def scan(client, literal):
    keys, cursor = set(), None
    while cursor != 0:
        cursor, batch = client.scan(cursor or 0, count=1000)
        keys.update(key for key, value in zip(batch, client.mget(batch))
                    if literal in zlib.decompress(value))
    return keys


def inflate(documents):
    for _, value in documents:
        zlib.decompress(value)


def measure_compressed(options, stack, goals, plain):
    documents = [(key, zlib.compress(value)) for key, value in plain]
    with comparison.on_server_core():
        valkey = stack.enter_context(Valkey()).add()
    load(stack, valkey, documents)
    client = stack.enter_context(redis.Redis(port=valkey.resp))
    cluster, grep = start(stack, BINARY, documents)
    costs = index_costs(cluster)
    for pattern in RARE, UNSELECTIVE:
        search = re.compile(pattern.encode()).search
        expected = sorted(key.encode() for key, value in plain if search(value))
        if (found := grep(pattern)) != expected:
            raise Failure(f"{pattern} matches {len(expected)} documents; grep found {len(found)}")
        print(f"{pattern} matches {len(found)} documents")
    times = median_times(options.rounds, {
        "grep for the rare literal, ms": lambda: grep(RARE),
        "SCAN, MGET and Python, ms": lambda: scan(client, RARE.encode()),
        "grep that the index cannot help, ms": lambda: grep(UNSELECTIVE),
        "inflating in Python, ms": lambda: inflate(documents)})
    before, after = (sum(len(value) for _, value in each) / 1e6 for each in (plain, documents))
    comparison.print_table(
        f"{len(plain):,} documents, compressed from {before:.0f} MB to {after:.0f} MB",
        ["", "measured"],
        [[name, f"{value:.2f}"] for name, value in (times | costs).items()])
    rare, scanning, unselective, inflating = times.values()
    goals.at_least("rare literal: Valkey and Python / grep", scanning / rare, 100)
    goals.at_most("unselective pattern: grep / inflating", unselective / inflating, 1.5)


def compare_builds(options, binaries, documents, index):
    """Returns rows of figures, each a dictionary by build."""
    rows, clusters, greps = {}, {}, {}
    with contextlib.ExitStack() as stack:
        for build, binary in binaries:
            clusters[build], greps[build] = start(stack, binary, documents, index)
        for build, cluster in clusters.items() if index == "on" else []:
            for name, cost in index_costs(cluster).items():
                rows.setdefault(name, {})[build] = cost
        for pattern in PLAIN_PATTERNS:
            rows[f"{pattern}, index {index}, ms"] = median_times(options.rounds, {
                build: functools.partial(grep, pattern) for build, grep in greps.items()})
    return rows


def measure_plain(options, goals, title, documents):
    binaries = list(comparison.builds(options).items())
    runs = [compare_builds(options, order, documents, "on")
            | compare_builds(options, order, documents, "off")
            for order in 2 * [binaries, binaries[::-1]]]
    rows = []
    for name in runs[0]:
        new, old = (statistics.median(run[name][build] for run in runs) for build, _ in binaries)
        rows.append([name, f"{new:.2f}", f"{old:.2f}", f"{new / old:.2f}"])
        if "kB" not in name:
            goals.at_most(f"{title}: {name} / old", new / old, 1.1)
    comparison.print_table(f"{len(documents):,} plain {title}, the median of four nodes",
                           ["", "grepvine", "old", "ratio"], rows)


def measure(options, stack, goals):
    places, shapes = real_documents.places(), real_documents.shapes()
    sample = random.Random(1).sample(places + shapes, options.documents)
    measure_compressed(options, stack, goals, sample)
    stack.close()
    if options.old:
        sets = {"places": places, "shapes": shapes, "pages": real_documents.pages()}
        for title, documents in sets.items():
            measure_plain(options, goals, title, documents[:options.documents // 2])


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, has_old=True, documents=200_000, rounds=5)
    comparison.run(parser.parse_args(), measure, "valkey-server")
