#!/usr/bin/env python3
"""Measures joins on a slow link, and compares the speed of two binaries on loopback.

    bench/rebalance/links.py slow
    bench/rebalance/links.py loopback --baseline OLD_BINARY

slow      One node grows to two in a network namespace whose loopback device `tc tbf` limits to
          20 Mbit/s. The device must carry at most 1.2 times the keys and values that move,
          counting both directions and all packet headers. Requires unshare, ip and tc, but no root.
loopback  Three nodes grow to four, alternately with each binary. The median time of --binary must
          be at most 1.1 times that of --baseline.

The exit code is 1 if a check fails.
"""

import argparse
import json
import os
import random
import signal
import statistics
import subprocess
import sys

from cluster import DEFAULT_BINARY, Failure, GrepvineCluster, fetch, megabytes, store, wait_until
from compare import KEY_FORMAT, Grepvine, positive

MAX_TRANSFER_RATIO = 1.2
MAX_SLOWDOWN = 1.1
IN_NAMESPACE = "BENCH_IN_NAMESPACE"


def run(command):
    path = os.environ["PATH"] + ":/usr/sbin:/sbin"
    return subprocess.run(
        command.split(), check=True, stdout=subprocess.PIPE, env={"PATH": path}).stdout


def data(options, size):
    count = max(1, options.megabytes * 10**6 // (len(KEY_FORMAT % 0) + size))
    return [KEY_FORMAT % n for n in range(count)], random.Random(1).randbytes(size)


def check(holds, text):
    print(f"{'ok    ' if holds else 'FAILED'}  {text}")
    return holds


def slow(options, size):
    keys, value = data(options, size)
    with GrepvineCluster(options.binary, persistent=False, timeout=options.timeout) as cluster:
        first, = cluster.add(1)
        cluster.await_members()
        store(first.resp, keys, lambda _: value)
        run(f"tc qdisc add dev lo root tbf rate {options.mbits}mbit burst 32kb latency 50ms")
        try:
            second, = cluster.add(1)
            # The log is read instead of the metrics, which would share the link.
            end, = wait_until(
                "the join ends", options.timeout, lambda: second.event_times("rebalance-finished"))
            sent = json.loads(run("tc -s -j qdisc show dev lo"))[0]["bytes"]
        finally:
            run("tc qdisc del dev lo root")
        if second.metrics()["keys"] != len(keys) or any(
                reply != value for _, reply in fetch(second.resp, keys)):
            raise Failure("the new node lacks some of the data")
        seconds = end - first.event_times("rebalance-started")[0]
    moved = len(keys) * (len(keys[0]) + size)
    return check(
        sent <= moved * MAX_TRANSFER_RATIO,
        f"values of {size:,} bytes at {options.mbits} Mbit/s: {megabytes(sent)} sent for"
        f" {megabytes(moved)} ({sent / moved:.2f} times) in {seconds:.1f} s")


def loopback(options, size):
    keys, value = data(options, size)
    binaries, times = (options.baseline, options.binary), ([], [])
    for round in range(options.rounds):
        for side in (round % 2, 1 - round % 2):
            settings = argparse.Namespace(binary=binaries[side], megabytes=options.megabytes)
            with Grepvine(settings, replicas=3) as cluster:
                cluster.form()
                store(cluster.members[0].resp, keys, lambda _: value)
                cluster.await_sync()
                start, end = cluster.grow()
            times[side].append(end - start)
    old, new = map(statistics.median, times)
    ranges = " and ".join(f"{min(each):.2f} to {max(each):.2f}" for each in times)
    return check(
        new <= old * MAX_SLOWDOWN,
        f"values of {size:,} bytes: {old:.2f} s with the baseline, {new:.2f} s now"
        f" ({new / old:.2f} times; ranges {ranges})")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", choices=["slow", "loopback"])
    parser.add_argument("--binary", default=DEFAULT_BINARY, help="default: GREPVINE_BINARY")
    parser.add_argument("--baseline", help="loopback: the binary to compare with")
    parser.add_argument("--megabytes", type=positive, help="data size (default 43, loopback 256)")
    parser.add_argument("--sizes", type=positive, nargs="+", default=[1000, 7_000_000],
                        help="value sizes in bytes (default 1000 7000000)")
    parser.add_argument("--mbits", type=positive, default=20, help="slow: Mbit/s (default 20)")
    parser.add_argument("--rounds", type=positive, default=5, help="loopback: default 5")
    parser.add_argument("--timeout", type=positive, default=300, help="slow: seconds for a join")
    options = parser.parse_args()
    is_slow = options.part == "slow"
    options.megabytes = options.megabytes or (43 if is_slow else 256)
    if not is_slow and not options.baseline:
        parser.error("loopback needs --baseline")
    if is_slow and IN_NAMESPACE not in os.environ:
        os.execvpe("unshare", ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv],
                   {**os.environ, IN_NAMESPACE: "1"})
    if is_slow:
        run("ip link set lo mtu 1500 up")
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    measure = slow if is_slow else loopback
    return 0 if all([measure(options, size) for size in options.sizes]) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as failure:
        sys.exit(str(failure))
