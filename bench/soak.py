#!/usr/bin/env python3
"""Runs a cluster in three zones, 2 ms apart, with TLS and tokens, under real clients and faults.

cache   For an hour, three nodes are always full, and compress their values.
        Django's cache and the Swift client each replay a real access trace, and check each value.
        Greps by field and erasures run throughout. Every three minutes, the cluster is redeployed
        with new names and addresses, and twice with another memory limit, or it grows, shrinks or
        loses a machine, without an administrative command.
store   For 16 minutes, BullMQ runs on three or four nodes with data directories. They are killed,
        alone and together, restarted, wiped, added and removed. Other clients stall, and the
        collector of traces is sometimes down.

In both parts, workers change, expire, delete and search keys of all types at QUORUM, and compare
every result with a model. A change feed and a followed grep resume across the faults.
The test passes if:

- No read or grep at QUORUM returns a stale or erased value. A failed write may appear at any time.
- Each acknowledged job has run two minutes after the last was added.
- A planned change fails no request of the Swift client or of Django, and leaves no grep incomplete.
  Only the three minutes after the loss of a machine may have errors.
- A planned change costs at most five points of hit ratio in its worst ten seconds. The changes of
  an LRU cache with the same requests are subtracted, and so are misses of keys being written.
- The cache is at least 85 % full after each round, except those that add memory.
- The peaks of memory and disk in the last third exceed the earlier ones by at most 10 %.

Requires unshare, ip and /dev/net/tun, but no root.
"""

import os
import shlex
import sys

from support import comparison, real_documents, soak_cache, soak_store
from support.soak_cluster import Collector, SecureCluster
from support.zones import Zones

ROUND_TRIP = 0.002
PARTS = {"cache": (soak_cache, 180), "store": (soak_store, 60)}


def start_cluster(stack, zones, size, *flags, **options):
    cluster = stack.enter_context(SecureCluster(zones, *flags, timeout=300, **options))
    cluster.serve(*cluster.add(size))
    cluster.await_members()
    cluster.create_tokens()
    return cluster


def measure(options, stack, goals):
    part, zones = PARTS[options.part][0], stack.enter_context(Zones(ROUND_TRIP))
    flags = [*part.FLAGS, "--check-invariants", *shlex.split(options.node_flags)]
    print(f"{options.part}: {' '.join(flags)}; rounds of {options.round_time} s")
    if part is soak_cache:
        cluster = start_cluster(stack, zones, options.nodes, *flags)
        run = soak_cache.CacheRun(cluster, options, *inputs())
    else:
        collector = stack.enter_context(Collector())
        stack.callback(collector.shutdown)
        cluster = start_cluster(
            stack, zones, 3, *flags, "--trace-endpoint", collector.url, persistent=True)
        run = soak_store.StoreRun(cluster, options, collector)
    goals.at_least("refusals without TLS or a token", cluster.count_refusals(cluster.members[0]), 4)
    try:
        run.play(options.events or part.EVENTS, part.EVENT_DELAY)
    finally:
        if len(run.rounds) > 1:
            run.report(goals)
        if any(result == "missed" for *_, result in goals.rows):
            cluster.is_temporary = False
            print(f"the logs are in {cluster.directory}", file=sys.stderr)


def inputs():
    """Returns the trace of the applications, and the rows of their documents."""
    return real_documents.access_trace(1_000_000), [value for _, value in real_documents.places()]


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, keys=2000, rate=100, seed=1)
    parser.add_argument("part", nargs="?", choices=PARTS, default="cache")
    parser.add_argument("--nodes", type=int, choices=[3, 6, 9], default=3, help="of the cache")
    parser.add_argument("--round-time", type=comparison.positive, help="seconds; a multiple of 10")
    parser.add_argument("--events", nargs="+", help="the rounds; a cache begins with `fill`")
    parser.add_argument("--node-flags", default="", help="more flags for `grepvine serve`")
    parser.add_argument("--plot", default=".build/soak.png")
    arguments = parser.parse_args()
    arguments.round_time = arguments.round_time or PARTS[arguments.part][1]
    if unknown := set(arguments.events or []) - set(PARTS[arguments.part][0].EVENTS):
        parser.error(f"the {arguments.part} has no event {' '.join(unknown)}")
    # The namespace has no network for the downloads.
    if arguments.part == "cache" and "IN_BENCH_NAMESPACE" not in os.environ:
        inputs()
    comparison.enter_network_namespace()
    comparison.run(arguments, measure)
