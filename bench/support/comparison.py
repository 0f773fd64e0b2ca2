"""Clusters on one core, alternating measurements and goals."""

import argparse
import collections
import contextlib
import json
import math
import os
import pathlib
import platform
import shutil
import signal
import statistics
import sys
import time

from harness import BINARY, Cluster, Failure, require, wait_until

CORES = sorted(os.sched_getaffinity(0))
# The two-sided 95 % quantiles of Student's t distribution, by degrees of freedom from 1.
T_QUANTILES = [12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23, 2.20, 2.18, 2.16, 2.14]

Timing = collections.namedtuple("Timing", "seconds cpu result")


def argument_parser(description, has_old=False, **numbers):
    """Returns a parser with an integer flag for each keyword, whose value is the default."""
    parser = argparse.ArgumentParser(
        description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.set_defaults(old=None)
    if has_old:
        parser.add_argument("--old", default=os.environ.get("OLD"), help="a previous binary (OLD)")
    for name, default in numbers.items():
        parser.add_argument(
            f"--{name.replace('_', '-')}", type=positive, default=default, metavar="N",
            nargs="+" if isinstance(default, list) else None, help=f"default {default}")
    return parser


def positive(text):
    if not text.isdigit() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text} is not a positive integer")
    return int(text)


def builds(options):
    """Returns the binaries to measure, by the name of their column."""
    return {"grepvine": BINARY, **({"old": options.old} if options.old else {})}


def print_versions(options, programs):
    for program in programs:
        if not shutil.which(program):
            hint = "; conda-forge's valkey-server package has it" if "valkey" in program else ""
            raise Failure(f"{program} must be on PATH{hint}")
    print(f"machine: {len(CORES)} cores, {platform.system()} {platform.release()}")
    for name, binary in builds(options).items():
        print(f"{name}: {require(binary, 'version').splitlines()[0]}")
    for program in programs:
        print(require(program, "--version").splitlines()[0])


@contextlib.contextmanager
def on_server_core(count=1):
    """Pins the processes that start in the block to the first cores, later ones to the last."""
    os.sched_setaffinity(0, CORES[:count])
    try:
        yield
    finally:
        os.sched_setaffinity(0, CORES[-1:])


def enter_network_namespace():
    """Restarts this program with its own mounts, and a network that has only a loopback device."""
    if "IN_BENCH_NAMESPACE" not in os.environ:
        os.environ["IN_BENCH_NAMESPACE"] = "1"
        user = ["--map-root-user"] if os.geteuid() else []
        os.execvp("unshare", ["unshare", "--net", "--mount", *user, sys.executable, *sys.argv])
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    require("ip", "link", "set", "lo", "up")


def start_nodes(stack, binary, count, *flags, core_count=1, **options):
    """Returns a healthy cluster on the servers' cores, which `stack` stops on exit."""
    cluster = stack.enter_context(Cluster(*flags, binary=binary, timeout=300, **options))
    with on_server_core(core_count):
        cluster.add(count)
    cluster.await_healthy()
    cluster.await_sync()
    return cluster


def proxy_bench(node, *flags, rounds=1):
    """Returns a `grepvine bench` command that sends all requests to one node and keeps its keys."""
    return node.cli("bench", "--mode", "proxy", "--rounds", rounds, "--keep-keys", *flags)


def result_of(command):
    """Runs a `grepvine bench` command, and returns its first result."""
    return json.loads(require(*command, "--json", timeout=900))[0]


def load_tree(cluster, tree, *flags):
    code, output = cluster.run("load", tree, "--timeout", "30s", *flags)
    # Exit code 3 means a partial load: some files exceed the value size limit.
    if code not in (0, 3):
        raise Failure(f"cannot load {tree}:\n{output[-1000:]}")


def await_idle(cluster, seconds, share):
    """Waits until the servers have used less than a share of a core for some seconds."""
    def is_idle():
        return timed(cluster, time.sleep, seconds).cpu < seconds * share

    wait_until("the servers are idle", is_idle, 600, pause=0)


def await_indexes(cluster):
    """Waits until no node has built an index for two seconds."""
    history = collections.deque(maxlen=5)

    def is_idle():
        metrics = [node.metrics() for node in cluster.members]
        history.append(tuple(
            sum(each[name] for each in metrics) for name in ("indexing", "indexed_bytes_total")))
        return history.count((0, history[-1][1])) == history.maxlen

    wait_until("indexing ends", is_idle, 300, pause=0.5)


def cpu_times(cluster):
    """Returns the CPU time of each server in seconds, with a resolution of nanoseconds."""
    return [
        sum(int(path.read_text().split()[0])
            for path in pathlib.Path(f"/proc/{server.process.pid}/task").glob("*/schedstat")) / 1e9
        for server in cluster.members]


def timed(cluster, function, *arguments):
    """Returns the duration of a call, the CPU time of the servers meanwhile, and its result."""
    cpu, start = sum(cpu_times(cluster)), time.perf_counter()
    result = function(*arguments)
    return Timing(time.perf_counter() - start, sum(cpu_times(cluster)) - cpu, result)


def alternate(rounds, measurements):
    """Calls the functions of a dictionary back and forth, and returns each one's results."""
    results = {name: [] for name in measurements}
    for number in range(rounds):
        for name, measure in list(measurements.items())[::-1 if number % 2 else 1]:
            results[name].append(measure())
    return results


def ratios(left, right, index=0):
    """Returns the ratio in each round of one element of two lists of samples."""
    return [a[index] / b[index] for a, b in zip(left, right)]


def with_range(values):
    return f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"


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


def run(options, measure, *programs):
    """Calls `measure(options, stack, goals)`, prints the goals, and fails if one is missed.

    `programs` must be on PATH.
    """
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    goals, start = Goals(), time.monotonic()
    try:
        print_versions(options, programs)
        with contextlib.ExitStack() as stack:
            measure(options, stack, goals)
    except Failure as failure:
        sys.exit(str(failure))
    if not goals.rows:
        return
    print_table("Goals", ["", "measured", "goal", "result"], goals.rows)
    missed = sum(row[-1] == "missed" for row in goals.rows)
    print(f"\n{missed} of {len(goals.rows)} goals missed, in {time.monotonic() - start:.0f} s")
    sys.exit(1 if missed else 0)
