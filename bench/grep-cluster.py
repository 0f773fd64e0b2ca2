#!/usr/bin/env python3
"""Measures grep latency during writes, and read latency during greps, on three nodes.

The tree is loaded several times, under different prefixes. Times are in microseconds.
"""

import os
import time

from harness import Cluster, repeating, require
from support import comparison

PATTERNS = ["--grep=pthread_atfork", "--grep=no such text at all", "--grep=func.*Reader"]
FULL_SCAN = "[0-9]{3}-[0-9]{4}"


def measure(options, stack, _):
    def load(test, *flags, rounds=1):
        return comparison.proxy_bench(
            node, "--test", test, "--keys", options.keys, "--size", 1024, *flags, rounds=rounds)

    def greps(title, *flags):
        print(f"== grep {title}")
        print(cluster.require("bench", "--seconds", options.seconds, *PATTERNS, *flags))

    def reads(title):
        print(f"== 5,000 reads/s {title}")
        time.sleep(1)
        print(require(*load(
            "get", "--skip-load", "--clients", 8, "--rate", 5000, "--seconds", 2,
            rounds=options.rounds)))

    cluster = stack.enter_context(
        Cluster("--max-memory", "5g", "--read-consistency", "one", timeout=900))
    node, *_ = cluster.start(3)
    for copy in range(options.copies):
        comparison.load_tree(cluster, options.tree, "--prefix", f"copy{copy}:")
    require(*load("get", "--clients", 50, "--seconds", 1))
    comparison.await_indexes(cluster)
    print("{keys:,.0f} keys, {memory_live_bytes:,.0f} bytes per node\n".format_map(node.metrics()))
    greps("on an idle cluster")
    greps("at QUORUM on an idle cluster", "--consistency", "quorum")
    writer = cluster.spawn("writer", *load(
        "set", "--skip-load", "--clients", 8, "--rate", 2000, "--seconds", 600))
    greps("during 2,000 QUORUM writes/s of 1 KiB values")
    writer.kill()
    reads("on an idle cluster")
    with repeating(lambda: cluster.run("grep", "-c", FULL_SCAN), pause=0):
        reads("during full-scan greps, one client process per grep")
    cluster.spawn("greps", *cluster.cli("bench", "--seconds", 15, "--grep", FULL_SCAN))
    reads("during full-scan greps from one long-running client")


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, copies=3, keys=100_000, seconds=5, rounds=5)
    parser.add_argument("--tree", default=f"{os.environ.get('CORPUS', 'corpus')}/tree")
    comparison.run(parser.parse_args(), measure)
