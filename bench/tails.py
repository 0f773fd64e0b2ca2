#!/usr/bin/env python3
"""Measures p99 and p99.9 latency while three nodes do background work.

The load is 2,500 reads/s and 2,500 writes/s of 64 bytes at QUORUM, from the Swift client through
one node.
"""

import collections
import contextlib
import json
import subprocess
import time

from harness import Cluster, Connection, repeating, run, wait_until
from support import comparison


def write(node, count, *arguments):
    with Connection(node.resp) as connection:
        for start in range(0, count, 1000):
            connection.pipeline(
                [("SET", f"other:{start + n}", "value", *arguments) for n in range(1000)])


def run_round(options, cluster, samples):
    @contextlib.contextmanager
    def measuring(name):
        """Starts the load a second before the block, and waits for its end afterwards."""
        # A higher priority than the nodes' keeps the client's scheduling delay out of the latency.
        loads = [
            cluster.spawn(test, "nice", "-n", -10, *bench, "--test", test, "--skip-load", "--json",
                          "--rate", 2500, "--clients", 25, "--seconds", options.seconds,
                          stdout=subprocess.PIPE)
            for test in ("get", "set")]
        time.sleep(1)
        yield
        for load in loads:
            samples[name, load.name.upper()] += json.loads(load.process.communicate()[0])

    first, second, third = cluster.start(3)
    bench, count = comparison.proxy_bench(first, "--keys", options.keys), options.keys // 10
    comparison.result_of([*bench, "--test", "get", "--clients", 50, "--seconds", 1])
    comparison.await_indexes(cluster)
    with measuring("no background work"):
        pass
    # The pattern has no literal. The lowest priority approximates a remote client.
    grep = ["nice", "-n", 19, *first.cli("grep", "-c", "[0-9]v[a-f]*v+$")]
    with measuring("full-scan greps"), repeating(lambda: run(*grep), pause=0):
        time.sleep(options.seconds - 1)
    write(first, count, "PX", options.seconds * 500)
    with measuring(f"{count:,} keys expire"):
        pass
    third.stop()
    write(first, count)
    third.start()
    wait_until(f"{third} is ready", third.is_ready)
    with measuring(f"repair of {count:,} keys on one replica"):
        pass
    with measuring("a node is killed"):
        second.kill()


def measure(options, *_):
    samples, rows = collections.defaultdict(list), []
    for _ in range(options.rounds):
        with Cluster("--fsync", "off", "--hints-memory", "1m", persistent=True) as cluster:
            run_round(options, cluster, samples)
    for names, results in samples.items():
        tails = [(each["p99_nanoseconds"], each["p999_nanoseconds"]) for each in results]
        rows.append([*names, *(f"{tail / 1e6:.2f}" for tail in comparison.medians(tails)),
                     sum(each["errors"] for each in results)])
    comparison.print_table(
        f"{options.keys:,} keys, medians of {options.rounds} rounds of {options.seconds} s",
        ["", "", "p99 ms", "p99.9 ms", "all errors"], rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, seconds=10, keys=1_000_000, rounds=3)
    comparison.run(parser.parse_args(), measure)
