#!/usr/bin/env python3
"""Measures the Swift library's near cache, embedded node, computed values and calls per CPU second.

Three nodes share one core and the client runs on another. The embedded nodes and their clients use
all cores. With --old, a previous binary's client calls the same nodes in alternating rounds. The
exit code is 1 if a call fails.
"""

import collections
import os
import resource
import statistics

from client import bench, loaded_cluster
from harness import BINARY, require
from support import comparison

PROGRAM = os.path.join(os.path.dirname(BINARY), "grepvine-bench-library")
CALLS = 200
SECONDS = 2
# The factors by which the first figure of a row must be better than the second.
HIT_GOAL, EMBEDDED_GOAL, RATE_GOAL = 300, 10, 2
INVALIDATION_GOAL_MILLISECONDS = 10
# The most that a tag may multiply the CPU time of a hit.
TAG_GOAL = 1.5
# The most CPU time that a hit of getOrCompute may take, as a multiple of a get's.
COMPUTE_GOAL = 1.5
# A call, its baseline, and the most CPU time that the nodes may spend on it for a single caller,
# as a multiple of the baseline's.
NODE_COSTS = [
    ("tagged-hit", "get", 2.3), ("sliding-read", "get", 1.3), ("tagged-sliding-read", "get", None),
    ("miss", "get-and-set", 3), ("tagged-miss", "get-and-set", None)]


def measure(*arguments):
    """Runs the Swift program, and returns its figures in nanoseconds by name."""
    output = require(PROGRAM, *arguments, timeout=900)
    return {name: float(time) for name, time in map(str.split, output.splitlines())}


def calls_per_cpu_second(cluster, binary, test, seed):
    """Runs `grepvine bench` once. The CPU time is that of its whole process."""
    def cpu_time():
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    before = cpu_time()
    result = bench(cluster, test, "direct", CALLS, "--skip-load", "--seed", seed, seconds=SECONDS,
                   binary=binary)
    return result["operations"] / (cpu_time() - before)


class Table:
    """Prints the rows, and counts the goals that are met."""

    def __init__(self):
        self.verdicts = []
        self.row("", "result", "baseline", "factor", "goal")

    def row(self, name, result, baseline="-", factor="-", goal="-", is_met=None):
        verdict = ""
        if is_met is not None:
            self.verdicts.append(is_met)
            verdict = " met" if is_met else " MISSED"
        print(f"{name:<50}{result:>11}{baseline:>11}{factor:>10}{goal:>9}{verdict}", flush=True)

    def comparison(self, name, result, baseline, factor, goal=None):
        verdict = (f">={goal}", factor >= goal) if goal else ()
        self.row(name, result, baseline, f"{factor:,.2f}", *verdict)

    def times(self, name, fast, slow, goal=None):
        self.comparison(name, f"{fast / 1e3:,.3f} µs", f"{slow / 1e3:,.1f} µs", slow / fast, goal)


def near_cache(table, cluster):
    ports = [node.rpc for node in cluster.members]
    times = measure("hit", *ports) | measure("invalidation", *ports)
    table.times("near-cache hit; direct QUORUM get", times["hit"], times["quorum-get"], HIT_GOAL)
    p50, p99 = times["invalidation-p50"] / 1e6, times["invalidation-p99"] / 1e6
    limit = INVALIDATION_GOAL_MILLISECONDS
    table.row("invalidation delay, p50", f"{p50:.2f} ms")
    table.row("invalidation delay, p99", f"{p99:.2f} ms", goal=f"<{limit} ms", is_met=p99 < limit)


def embedded_node(table):
    os.sched_setaffinity(0, comparison.CORES)
    times = measure("embedded")
    for test, goal in ("get", EMBEDDED_GOAL), ("set", None):
        table.times(f"embedded node's {test} at ONE; over loopback", times[f"embedded-{test}"],
                    times[f"loopback-{test}"], goal)


def tags(table):
    times = measure("tags")
    tagged, untagged = times["tagged-hit"], times["untagged-hit"]
    table.row("CPU time of a hit with a tag; without", f"{tagged / 1e3:.1f} µs",
              f"{untagged / 1e3:.1f} µs", f"{tagged / untagged:.2f}", f"<={TAG_GOAL}",
              tagged <= TAG_GOAL * untagged)


def compute(table, cluster):
    times = measure("compute", *[node.rpc for node in cluster.members])
    hit, get = times["compute-hit"], times["plain-get"]
    table.row("CPU time of a hit of getOrCompute; of a get", f"{hit / 1e3:.1f} µs",
              f"{get / 1e3:.1f} µs", f"{hit / get:.2f}", f"<={COMPUTE_GOAL}",
              hit <= COMPUTE_GOAL * get)


def node_cpu(table, cluster):
    """Prints the medians of the rounds, and the median of their ratios."""
    nodes = [f"{node.rpc}:{node.process.pid}" for node in cluster.members]
    for callers in 1, 50:
        rounds = collections.defaultdict(list)
        for label, time in measure("node-cpu", callers, *nodes).items():
            rounds[label.partition(".")[0]].append(time)
        for call, baseline, goal in NODE_COSTS:
            times = rounds[call], rounds[baseline]
            factor = statistics.median(a / b for a, b in zip(*times))
            verdict = (f"<={goal}", factor <= goal) if goal and callers == 1 else ()
            table.row(
                f"nodes' CPU, {callers} at once: {call}; {baseline}",
                *(f"{statistics.median(each) / 1e3:.1f} µs" for each in times), f"{factor:.2f}",
                *verdict)


def rate(table, cluster, binaries, rounds):
    for test in "get", "set":
        samples = [[] for _ in binaries]
        for number in range(rounds):
            for index, binary in list(enumerate(binaries))[::-1 if number % 2 else 1]:
                samples[index].append(calls_per_cpu_second(cluster, binary, test, number + 1))
        new, *old = map(statistics.median, samples)
        name = f"{CALLS} concurrent QUORUM {test}s per CPU second"
        if old:
            table.comparison(
                f"{name}; OLD", f"{new:,.0f}", f"{old[0]:,.0f}", new / old[0], RATE_GOAL)
        else:
            table.row(name, f"{new:,.0f}", "needs OLD")


def main(options, stack, _):
    table, cluster = Table(), loaded_cluster(stack, BINARY, 3)
    if "near-cache" in options.only:
        near_cache(table, cluster)
    if "compute" in options.only:
        compute(table, cluster)
    if "node-cpu" in options.only:
        node_cpu(table, cluster)
    if "rate" in options.only:
        rate(table, cluster, comparison.builds(options).values(), options.rounds)
    stack.close()
    if "embedded" in options.only:
        embedded_node(table)
        tags(table)
    print(f"{sum(table.verdicts)} of {len(table.verdicts)} goals met")


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, has_old=True, rounds=7)
    parts = ["near-cache", "compute", "node-cpu", "rate", "embedded"]
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    comparison.run(parser.parse_args(), main)
