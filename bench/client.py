#!/usr/bin/env python3
"""Compares the p95 latency of the Swift client's direct and proxied calls in a closed loop.

The faster mode therefore carries more load; routing.py compares them at the same load.
It measures on loopback, where a single node is a second baseline, and with 1 ms of delay each way
on every link, including the client's. The nodes share one core and the client runs on another.
Every round measures each case for a second, in alternating order. With --old, a previous binary
runs the same cases as client and as nodes. The exit code is 1 if a call fails.
"""

import collections
import os
import statistics

from harness import BINARY, HOST
from support import comparison, delayed_link

KEYS = 100_000
DELAY = 0.001
TESTS = ["get", "set", "incr"]
# The fraction by which the direct p95 must be below the proxied one, for one call and for more.
PROXY_GOALS = {"loopback": (0.15, 0.25), "delayed": (0.40, 0.40)}
# The multiple of a single node's p95 below which the direct p95 must stay.
SINGLE_NODE_GOALS = {"get": 2, "set": 3}


def loaded_cluster(stack, binary, size, host=HOST):
    """Returns nodes of one binary that hold the benchmark's keys. `stack` stops them."""
    flags = [] if host == HOST else ["--listen", "0.0.0.0", "--advertise", host, "--insecure"]
    flags += ["--replicas", 1] if size == 1 else []
    cluster = comparison.start_nodes(stack, binary, size, *flags, host=host)
    bench(cluster, "get", "direct", 16)
    return cluster


def bench(cluster, test, mode, calls, *flags, seconds=1, binary=None):
    """Returns the result of one round, which loads the keys first unless `flags` forbid it."""
    return comparison.result_of([
        binary or cluster.members[0].binary, "bench", "--server", cluster.addresses(),
        "--keys", KEYS, "--keep-keys", "--test", test, "--mode", mode, "--clients", calls,
        "--rounds", 1, "--seconds", seconds, *flags])


def start(stack, link, binaries, size):
    """Returns the cluster and the routing mode of each case, by build and column."""
    host = HOST
    if link == "delayed":
        os.sched_setaffinity(0, comparison.CORES)
        stack.enter_context(delayed_link.delayed_link(DELAY))
        print(f"(measured delay each way: {delayed_link.one_way_delay() * 1000:.2f} ms)")
        host = delayed_link.MIRROR
    cases = {}
    for build, binary in binaries.items():
        cluster = loaded_cluster(stack, binary, size, host)
        cases |= {(build, mode): (cluster, mode) for mode in ("proxy", "direct")}
        if link == "loopback" and build == "new":
            cases[build, "single"] = loaded_cluster(stack, binary, 1, host), "direct"
    return cases


def measure(cases, test, options):
    """Returns the median p95 in µs of each case, by the number of concurrent calls."""
    samples = {calls: collections.defaultdict(list) for calls in options.calls}
    # A round covers all rows, so that a disturbance of a few seconds affects one sample of each.
    for number in range(options.rounds):
        for calls in options.calls:
            for name, (cluster, mode) in list(cases.items())[::-1 if number % 2 else 1]:
                result = bench(cluster, test, mode, calls, "--skip-load", "--seed", number + 1)
                samples[calls][name].append(result["p95_nanoseconds"] / 1000)
    return {calls: {name: statistics.median(values) for name, values in row.items()}
            for calls, row in samples.items()}


def columns(link, test, calls, p95):
    """Returns the cells of a row after its name, and whether each of its goals is met."""
    def compared(build):
        proxy, direct = p95[build, "proxy"], p95[build, "direct"]
        return [f"{proxy:,.0f}", f"{direct:,.0f}", f"{direct / proxy - 1:+.0%}"]

    def verdict(goal, is_met):
        verdicts.append(is_met)
        return f"{goal} {'met' if is_met else 'MISSED'}"

    goal = PROXY_GOALS[link][calls > 1]
    verdicts, direct = [], p95["new", "direct"]
    is_met = direct <= p95["new", "proxy"] * (1 - goal)
    # An owner runs the round of an increment in both modes, so it has no goal.
    cells = compared("new") + ["-" if test == "incr" else verdict(f"{-goal:.0%}", is_met)]
    if test in SINGLE_NODE_GOALS and (single := p95.get(("new", "single"))):
        limit = SINGLE_NODE_GOALS[test]
        cells += [f"{single:,.0f}", f"{direct / single:.2f}",
                  verdict(f"<{limit}", direct < single * limit)]
    else:
        cells += ["-"] * 3
    return cells + (compared("old") if ("old", "direct") in p95 else []), verdicts


def print_row(link, *cells):
    widths = [5, 6, 8, 8, 8, 13, 8, 7, 11, 11, 12, 8]
    print(f"{link:<8}" + "".join(f"{cell:>{width}}" for cell, width in zip(cells, widths)),
          flush=True)


def main(options, stack, _):
    binaries = {"new": BINARY} | ({"old": options.old} if options.old else {})
    print(f"p95 in µs on {options.nodes} nodes, {KEYS:,} keys of 64 bytes,"
          f" medians of {options.rounds} × 1 s")
    print_row("link", "test", "calls", "proxy", "direct", "change", "goal", "1 node", "ratio",
              "goal", *(["old proxy", "old direct", "change"] if options.old else []))
    verdicts = []
    for link in options.links:
        cases = start(stack, link, binaries, options.nodes)
        for test in options.tests:
            for calls, p95 in measure(cases, test, options).items():
                cells, met = columns(link, test, calls, p95)
                print_row(link, test, calls, *cells)
                verdicts += met
        stack.close()
    print(f"{sum(verdicts)} of {len(verdicts)} goals met")


if __name__ == "__main__":
    parser = comparison.argument_parser(
        __doc__, has_old=True, nodes=3, rounds=3, calls=[1, 4, 16, 50, 200])
    parser.add_argument("--tests", nargs="+", choices=TESTS, default=TESTS)
    parser.add_argument("--links", nargs="+", choices=list(PROXY_GOALS), default=list(PROXY_GOALS))
    comparison.enter_network_namespace()
    comparison.run(parser.parse_args(), main)
