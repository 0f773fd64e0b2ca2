#!/usr/bin/env python3
"""Compares one node with valkey-server if that is on PATH, and else with redis-server.

The servers share one core, and the load generator runs on another.
"""

import functools
import shutil

from harness import BINARY
from support import comparison
from support.valkey import Valkey, benchmark, fill

PEER = "valkey-server" if shutil.which("valkey-server") else "redis-server"
GENERATOR = PEER.replace("server", "benchmark")


def measure(options, stack, _):
    def load(cluster, test, depth):
        requests = options.requests * min(depth, 8)
        _, cpu, result = comparison.timed(cluster, lambda: benchmark(
            cluster.members[0], depth, options.keys, requests, "-t", test, program=GENERATOR))
        latencies = [1000 * result[f"p{percent}_latency_ms"] for percent in (50, 95, 99)]
        return result["rps"], *latencies, cpu * 1e9 / requests

    peer, rows = stack.enter_context(Valkey(PEER)), []
    with comparison.on_server_core():
        peer.add()
    node = comparison.start_nodes(stack, BINARY, 1, "--replicas", 1, "--max-memory", "2g")
    servers = {PEER: peer, "grepvine": node}
    for cluster in servers.values():
        fill(cluster.members[0], options.keys)
    for test in "get", "set":
        for depth in 1, 16, 64:
            results = comparison.alternate(options.rounds, {
                name: functools.partial(load, cluster, test, depth)
                for name, cluster in servers.items()})
            rows += [[name, test, depth, *map(round, comparison.medians(samples))]
                     for name, samples in results.items()]
    comparison.print_table(
        f"one server: {PEER}, then grepvine; {options.keys:,} keys, {options.rounds} rounds",
        ["server", "test", "pipeline", "ops/s", "p50 µs", "p95 µs", "p99 µs", "server ns/op"], rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, keys=1_000_000, requests=200_000, rounds=5)
    comparison.run(parser.parse_args(), measure, PEER, GENERATOR)
