"""Clusters on one core, alternating measurements and goals, for documents.py and commands.py."""

import argparse
import collections
import contextlib
import math
import os
import pathlib
import platform
import signal
import statistics
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent / "rebalance"))
from cluster import (  # noqa: E402, F401
    DEFAULT_BINARY, HOST, Cluster, Connection, Failure, GrepvineCluster, ReplyError, Server, call,
    encode, free_ports, wait_until)

SERVER_CORE, CLIENT_CORE = 0, 1
# The two-sided 95 % quantiles of Student's t distribution, by degrees of freedom from 1.
T_QUANTILES = [12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23, 2.20, 2.18, 2.16, 2.14]


def argument_parser(description):
    parser = argparse.ArgumentParser(description=description.splitlines()[0])
    parser.add_argument("--old", default=os.environ.get("OLD"), help="a previous grepvine binary")
    return parser


def builds(options):
    """Returns the binaries to measure, by the name of their column."""
    return {"grepvine": DEFAULT_BINARY, **({"old": options.old} if options.old else {})}


def print_versions(options, *peers):
    print(f"machine: {os.cpu_count()} cores, {platform.system()} {platform.release()}")
    for name, binary in builds(options).items():
        print(f"{name}: {first_line(binary, 'version')}")
    print(*peers, sep="\n")


def first_line(*command):
    done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=30)
    return done.stdout.splitlines()[0]


@contextlib.contextmanager
def on_server_core():
    """Pins the processes that are started in the block to the servers' core."""
    os.sched_setaffinity(0, {SERVER_CORE})
    try:
        yield
    finally:
        os.sched_setaffinity(0, {CLIENT_CORE})


def start_nodes(stack, binary, count, *flags):
    """Returns a ready cluster without data directories, which `stack` stops on exit."""
    cluster = stack.enter_context(
        GrepvineCluster(binary, *flags, persistent=False, resp_mode="proxy"))
    with on_server_core():
        cluster.add(count)
    cluster.await_members()
    cluster.await_sync()
    return cluster


def await_indexes(cluster):
    """Waits until no node has built an index for two seconds."""
    history = collections.deque(maxlen=5)

    def is_idle():
        metrics = [node.metrics() for node in cluster.members]
        history.append(tuple(
            sum(each[name] for each in metrics) for name in ("indexing", "indexes_built_total")))
        return history.count((0, history[-1][1])) == history.maxlen

    wait_until("indexing ends", 300, is_idle, pause=0.5)


def cpu_times(cluster):
    """Returns the CPU time of each server in seconds, with a resolution of nanoseconds."""
    return [
        sum(int(path.read_text().split()[0])
            for path in pathlib.Path(f"/proc/{server.process.pid}/task").glob("*/schedstat")) / 1e9
        for server in cluster.members]


def alternate(rounds, measurements):
    """Calls the functions of a dictionary in turn, and returns the list of each one's results."""
    results = {name: [] for name in measurements}
    for _ in range(rounds):
        for name, measure in measurements.items():
            results[name].append(measure())
    return results


def medians(samples):
    """Returns the median of each element of tuples."""
    return [statistics.median(values) for values in zip(*samples)]


def mean_with_margin(samples):
    """Returns the mean, and the half-width of its 95 % confidence interval."""
    quantile = T_QUANTILES[min(len(samples) - 1, len(T_QUANTILES)) - 1]
    return statistics.mean(samples), quantile * statistics.stdev(samples) / math.sqrt(len(samples))


def print_table(title, header, rows):
    cells = [header] + [[str(cell) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells)]
    print(f"\n{title}\n")
    for first, *rest in cells:
        print("  ".join([first.ljust(widths[0]), *map(str.rjust, rest, widths[1:])]).rstrip())


class Goals:
    """The measured values that have a limit."""

    def __init__(self):
        self.rows = []

    def at_most(self, name, value, limit):
        self.add(name, value, f"<= {limit:.2f}", value <= limit)

    def at_least(self, name, value, limit):
        self.add(name, value, f">= {limit:.2f}", value >= limit)

    def add(self, name, value, limit, is_met):
        self.rows.append([name, f"{value:.2f}", limit, "met" if is_met else "missed"])


def run(options, measure):
    """Calls `measure(options, stack, goals)`, prints the goals, and fails if one is missed."""
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    os.sched_setaffinity(0, {CLIENT_CORE})
    goals, start = Goals(), time.monotonic()
    try:
        with contextlib.ExitStack() as stack:
            measure(options, stack, goals)
    except Failure as failure:
        sys.exit(str(failure))
    print_table("Goals", ["", "measured", "goal", "result"], goals.rows)
    missed = sum(row[-1] == "missed" for row in goals.rows)
    print(f"\n{missed} of {len(goals.rows)} goals missed, in {time.monotonic() - start:.0f} s")
    sys.exit(1 if missed else 0)
