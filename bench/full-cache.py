#!/usr/bin/env python3
"""Replays a real access trace on a full cache: three nodes at QUORUM, and Valkey with two replicas.

Each server has the same memory limit, except for a single Valkey with the memory of all three. The
client reads the keys in pipelines, and writes those that it has missed. The first third of the trace
fills the cache and is not counted. The servers share one core. valkey-server 9.1 must be on PATH.
"""

import contextlib
import functools
import itertools
import zlib

from harness import BINARY, Connection, Failure
from support import comparison, real_documents
from support.valkey import Valkey

PIPELINE, ROWS = 100, 24


def value_sets():
    places = [value for _, value in real_documents.places()]
    results = [b"[%s]" % b",".join(places[start:start + ROWS])
               for start in range(0, len(places), ROWS)]
    return {"JSON": results, "compressed JSON": list(map(zlib.compress, results))}


def replay(clients, trace, values):
    """Returns the number of hits. A key that occurs twice in a pipeline misses at most once."""
    misses = 0
    for client, start in zip(itertools.cycle(clients), range(0, len(trace), PIPELINE)):
        expected = {f"item:{n}": values[n % len(values)] for n in trace[start:start + PIPELINE]}
        found = dict(zip(expected, client.pipeline([("GET", key) for key in expected])))
        missed = [key for key in expected if found[key] != expected[key]]
        replies = client.pipeline([("SET", key, expected[key], "EX", 3600) for key in missed])
        if any(found[key] for key in missed) or set(replies) - {b"OK"}:
            raise Failure("a request failed or returned a wrong value")
        misses += len(missed)
    return len(trace) - misses


def run_once(options, policy, count, trace, values):
    """Returns the hit ratio in %, the CPU time of all servers per request in µs, and the keys."""
    limit, third = (options.mebibytes << 20) * 3 // count, len(trace) // 3
    with contextlib.ExitStack() as stack:
        if policy == "s3fifo":
            cluster = comparison.start_nodes(
                stack, BINARY, count, "--max-memory", limit, "--eviction", policy)
            servers = cluster.members
        else:
            cluster = stack.enter_context(Valkey())
            add = cluster.add if count == 1 else cluster.add_replicated
            with comparison.on_server_core():
                add("--maxmemory", limit, "--maxmemory-policy", policy)
            servers = cluster.members[:1]
        clients = [stack.enter_context(Connection(server.resp)) for server in servers]
        replay(clients, trace[:third], values)
        _, cpu, hits = comparison.timed(cluster, replay, clients, trace[third:], values)
        requests = len(trace) - third
        return 100 * hits / requests, cpu / requests * 1e6, clients[0].call("DBSIZE")


def measure(options, *_):
    trace, table = real_documents.access_trace(options.requests), []
    servers = {"grepvine": ("s3fifo", 3), "valkey LRU": ("allkeys-lru", 3),
               "valkey LFU": ("allkeys-lfu", 3), "one valkey LFU": ("allkeys-lfu", 1)}
    for kind, values in value_sets().items():
        samples = comparison.alternate(options.rounds, {
            name: functools.partial(run_once, options, *server, trace, values)
            for name, server in servers.items()})
        table += [
            [kind, name, *map(format, comparison.medians(rounds), [".1f", ".1f", ",.0f"]),
             comparison.with_range(comparison.ratios(samples["grepvine"], rounds, index=1))]
            for name, rounds in samples.items()]
    comparison.print_table(
        f"{options.requests:,} requests, three servers of {options.mebibytes} MiB,"
        f" {options.rounds} rounds",
        ["values", "server", "hits %", "CPU µs", "keys", "grepvine's CPU / this"], table)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, requests=450_000, mebibytes=32, rounds=3)
    comparison.run(parser.parse_args(), measure, "valkey-server")
