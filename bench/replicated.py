#!/usr/bin/env python3
"""Compares three nodes at QUORUM with a Valkey primary and two replicas.

Each batch of writes to Valkey ends with WAIT 1, and only its primary serves GET. The servers share
one core, and valkey-benchmark 9.1 runs on another.
"""

import concurrent.futures
import contextlib
import functools

from support import comparison
from support.valkey import Valkey, benchmark

CLIENTS = 48
ARGUMENTS = {"SET": ["__data__"], "GET": [], "SETEX": [3600, "__data__"]}
ROWS = [(name, depth) for name in ("SET", "GET") for depth in (1, 16, 64)] + [("SETEX", 16)]


def load(cluster, keys, name, depth, count):
    """Returns the rate, the CPU time per operation in µs, and the highest p99 of a generator."""
    servers, requests = cluster.members, count
    command = [name, "key:__rand_int__", *ARGUMENTS[name]]
    if isinstance(cluster, Valkey):
        servers = servers[:1]
        if name != "GET":
            command = [depth, *command, ";", "WAIT", 1, 0]
            requests, depth = count + count // depth, 1

    def p99(server):
        return benchmark(server, depth, keys, requests // len(servers),
                         "-c", CLIENTS // len(servers), "--", *command)["p99_latency_ms"]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        seconds, cpu, worst = comparison.timed(cluster, lambda: max(pool.map(p99, servers)))
    return count / seconds, cpu / count * 1e6, worst


def run_round(options, binary):
    """Loads new servers, and runs each row for a time that a short trial calibrates."""
    with contextlib.ExitStack() as stack:
        if binary:
            cluster = comparison.start_nodes(stack, binary, 3)
        else:
            with comparison.on_server_core():
                cluster = stack.enter_context(Valkey()).add_replicated()
        run = functools.partial(load, cluster, options.keys)
        run("SET", 16, 3 * options.keys)
        return {row: run(*row, int(run(*row, 19_200)[0] * options.seconds)) for row in ROWS}


def measure(options, *_):
    samples = comparison.alternate(options.rounds, {
        name: functools.partial(run_round, options, binary)
        for name, binary in (comparison.builds(options) | {"valkey": None}).items()})
    table = []
    for row in ROWS:
        figures = {name: [each[row] for each in rounds] for name, rounds in samples.items()}
        table += [
            [*row, name, *map(format, comparison.medians(rounds), [",.0f", ".1f", ".1f"]),
             comparison.with_range(comparison.ratios(figures["grepvine"], rounds))]
            for name, rounds in figures.items()]
    comparison.print_table(
        f"{CLIENTS} connections, 64-byte values, {options.keys:,} keys, {options.rounds} rounds",
        ["", "pipeline", "server", "ops/s", "CPU µs", "p99 ms", "grepvine's rate / this"], table)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, has_old=True, rounds=3, keys=100_000, seconds=3)
    comparison.run(parser.parse_args(), measure, "valkey-server", "valkey-benchmark")
