#!/usr/bin/env python3
"""Measures joins on a slow link, and compares the speed of two binaries on loopback.

    make bench ONLY=links
    make bench ONLY=links BENCH_FLAGS=loopback OLD=/usr/local/bin/grepvine

slow      One node grows to two in a network namespace whose loopback device `tc tbf` limits to
          20 Mbit/s. The device must carry at most 1.2 times the keys and values that move,
          counting both directions and all packet headers. Requires unshare, ip and tc, but no root.
loopback  Three nodes grow to four, alternately with each binary. The median time must be at most
          1.1 times that of OLD.
"""

import json
import random
import statistics

from harness import BINARY, Failure, require, wait_until
from harness.slots import fetch, store
from rebalance import KEY_FORMAT, GrepvineCluster, event_times
from support import comparison


def slow(options, keys, value, goals):
    require(*"ip link set lo mtu 1500".split())
    with GrepvineCluster(BINARY, options.megabytes, replicas=3) as cluster:
        [first] = cluster.start(1)
        store(first.resp, keys, lambda _: value)
        limit = f"tbf rate {options.mbits}mbit burst 32kb latency 50ms"
        require(*f"tc qdisc add dev lo root {limit}".split())
        [second] = cluster.add(1)
        # The log is read instead of the metrics, which would share the link.
        [end] = wait_until(
            "the join ends", lambda: event_times(second, "rebalance-finished"), options.timeout)
        sent = json.loads(require(*"tc -s -j qdisc show dev lo".split()))[0]["bytes"]
        require(*"tc qdisc del dev lo root".split())
        if second.metrics()["keys"] != len(keys) or any(
                reply != value for _, reply in fetch(second.resp, keys)):
            raise Failure("the new node lacks some of the data")
        seconds = end - event_times(first, "rebalance-started")[0]
    moved = len(keys) * (len(keys[0]) + len(value))
    print(f"{options.mbits} Mbit/s: {sent:,} bytes sent for {moved:,} in {seconds:.1f} s")
    goals.at_most(f"sent / moved, values of {len(value):,} bytes", sent / moved, 1.2)


def loopback(options, keys, value, goals):
    def join(binary):
        with GrepvineCluster(binary, options.megabytes, replicas=3) as cluster:
            store(cluster.start(3)[0].resp, keys, lambda _: value)
            cluster.await_sync()
            start, end = cluster.grow()
        return end - start

    new, old = comparison.alternate(
        options.rounds, {"new": lambda: join(BINARY), "old": lambda: join(options.old)}).values()
    print(f"seconds: {comparison.with_range(old)} with OLD, {comparison.with_range(new)} now")
    ratio = statistics.median(new) / statistics.median(old)
    goals.at_most(f"new / old time, values of {len(value):,} bytes", ratio, 1.1)


def measure(options, _, goals):
    part, megabytes = (slow, 43) if options.part == "slow" else (loopback, 256)
    options.megabytes = options.megabytes or megabytes
    for size in options.sizes:
        count = max(1, options.megabytes * 10**6 // (len(KEY_FORMAT % 0) + size))
        keys = [KEY_FORMAT % n for n in range(count)]
        part(options, keys, random.Random(1).randbytes(size), goals)


if __name__ == "__main__":
    parser = comparison.argument_parser(
        __doc__, has_old=True, sizes=[1000, 7_000_000], mbits=20, rounds=5, timeout=300)
    parser.add_argument("part", nargs="?", choices=["slow", "loopback"], default="slow")
    parser.add_argument("--megabytes", type=comparison.positive, help="default 43, loopback 256")
    arguments = parser.parse_args()
    if arguments.part == "slow":
        comparison.enter_network_namespace()
    elif not arguments.old:
        parser.error("loopback needs OLD")
    comparison.run(arguments, measure)
