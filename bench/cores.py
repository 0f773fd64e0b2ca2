#!/usr/bin/env python3
"""Measures how one process scales from one node to one node per core, with cluster-aware clients.

The load generator runs on the same machine, so it competes with the server in the last rows.
"""

import functools

from harness import Cluster
from support import comparison
from support.valkey import benchmark


def run_round(cores, requests):
    """Returns the rate and the server's CPU time per command in µs, for SET and for GET."""
    def load(test):
        seconds, cpu, _ = comparison.timed(
            cluster, benchmark, node, 16, 100_000, requests, "--cluster", "-c", 48, "-t", test)
        return requests / seconds, cpu / requests * 1e6

    with Cluster("--resp-mode", "cluster", "--grep-index", "off", cores=cores) as cluster:
        [node] = cluster.start(1)
        load("set")
        return load("set") + load("get")


def measure(options, *_):
    samples = comparison.alternate(options.rounds, {
        cores: functools.partial(run_round, cores, options.requests)
        for cores in range(1, len(comparison.CORES) + 1)})
    comparison.print_table(
        f"48 connections, pipeline 16, 64-byte values, medians of {options.rounds} rounds",
        ["cores", "SET/s", "CPU µs", "GET/s", "CPU µs"],
        [[cores, *map(format, comparison.medians(rounds), [",.0f", ".2f"] * 2)]
         for cores, rounds in samples.items()])


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, rounds=3, requests=1_000_000)
    comparison.run(parser.parse_args(), measure, "valkey-benchmark")
