#!/usr/bin/env python3
"""Compares GET, SET, Pub/Sub and grep with OLD, and fails if one costs over 3 % more CPU time.

The builds alternate in short rounds, because the speed of a shared machine drifts. Memory layout
makes processes differ too, so each trial restarts the nodes, and the intervals are over the trials.
"""

import collections
import contextlib
import functools
import random
import statistics

from harness import Connection, Failure, encode
from support import comparison
from support.valkey import benchmark

KEYS = 50_000


def load(test, depth, requests, cluster):
    benchmark(cluster.members[0], depth, KEYS, requests, "-t", test, program="redis-benchmark")


def publish(subscribers, size, batches, cluster):
    """Publishes pipelines of 64 messages on the first node, and reads them on all nodes."""
    requests = encode("PUBLISH", "news", bytes(size)) * 64
    messages = encode("message", "news", bytes(size)) * 64
    with contextlib.ExitStack() as stack:
        publisher, *readers = (
            stack.enter_context(Connection(cluster.members[n % len(cluster.members)].resp))
            for n in range(1 + subscribers))
        for reader in readers:
            reader.call("SUBSCRIBE", "news")
        for _ in range(batches):
            publisher.socket.sendall(requests)
            for _ in range(64):
                publisher.reply()
            if any(each.reader.read(len(messages)) != messages for each in readers):
                raise Failure("a subscriber did not get the published messages")


def grep(pattern, count, cluster):
    for _ in range(count):
        if '"complete":true' not in cluster.members[0].get(f"/v1/grep?pattern={pattern}"):
            raise Failure(f"the grep for {pattern} is incomplete")


def load_keys(cluster):
    load("set", 64, 4 * KEYS, cluster)


def load_documents(cluster):
    generator = random.Random(1)
    with Connection(cluster.members[0].resp) as connection:
        for batch in range(100):
            connection.pipeline([
                ("SET", f"{batch}/{n}", f"order-{n} " + generator.randbytes(200).hex(" ", 4))
                for n in range(KEYS // 100)])
    comparison.await_indexes(cluster)


# The nodes, their --grep-index, their data and the cases. Indexing after writes would fall into the
# rounds of the other build.
SETUPS = [
    (1, "off", load_keys, {
        "GET, one node": (load, "get", 16, 80_000), "SET, one node": (load, "set", 16, 80_000),
        "PUBLISH, one node": (publish, 9, 64, 300), "PUBLISH, 20 KB": (publish, 9, 20_000, 8)}),
    (3, "off", load_keys, {
        "GET, QUORUM": (load, "get", 16, 30_000), "SET, QUORUM": (load, "set", 16, 30_000),
        "PUBLISH, three nodes": (publish, 9, 64, 150)}),
    (3, "on", load_documents, {
        "grep, 100 hits": (grep, "order-123", 20), "grep, full scan": (grep, "%5CW%7B6%7D", 3)}),
]


def measure(options, _, goals):
    if not options.old or options.trials < 2:
        raise Failure("this benchmark needs OLD, and at least two trials")
    changes, rows = collections.defaultdict(list), []
    for count, index, fill, cases in SETUPS * options.trials:
        cases = {name: case for name, case in cases.items() if name.startswith(tuple(options.only))}
        if not cases:
            continue
        with contextlib.ExitStack() as stack:
            clusters = [comparison.start_nodes(stack, binary, count, "--grep-index", index)
                        for binary in comparison.builds(options).values()]
            for cluster in clusters:
                fill(cluster)
            for name, case in cases.items():
                new, old = comparison.alternate(options.rounds, {
                    each: functools.partial(comparison.timed, each, *case, each)
                    for each in clusters}).values()
                changes[name].append(
                    [100 * (statistics.median(comparison.ratios(new, old, n)) - 1) for n in (0, 1)])
    for name, trials in changes.items():
        elapsed, cpu = map(comparison.mean_with_margin, zip(*trials))
        rows.append([name, *(f"{mean:+.1f} ± {margin:.1f}" for mean, margin in (elapsed, cpu))])
        goals.at_most(f"{name}: more CPU time (%)", cpu[0], 3)
    comparison.print_table(
        "Change against OLD in %, with the 95 % interval", ["", "duration", "CPU time"], rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, has_old=True, trials=5, rounds=12)
    commands = ["GET", "SET", "PUBLISH", "grep"]
    parser.add_argument("--only", nargs="+", choices=commands, default=commands)
    comparison.run(parser.parse_args(), measure, "redis-benchmark")
