#!/usr/bin/env python3
"""Measures what the latency histograms and tracing at 1 % cost GET and SET.

    make bench ONLY=observability OLD=/usr/local/bin/grepvine
    make bench ONLY=observability OLD=/usr/local/bin/grepvine BENCH_FLAGS='--only one'

OLD is a build without histograms. It, this build, and this build with a local trace sink run side
by side on one core, and valkey-benchmark, which must be on PATH, runs on another. The result is
the rate per second of the servers' CPU time, because the client often limits the plain rate.

The speed of a shared machine changes by a tenth within seconds, so all builds get their load at
the same time. A second cluster of OLD is the control: its cost shows the error of the method.

Two processes of the same build can differ by a percent or two, depending on their memory layout.
The servers are therefore restarted for each trial, and the confidence interval is over the trials.
"""

import collections
import concurrent.futures
import contextlib
import http.server
import itertools
import statistics
import threading
import time

from harness import BINARY, HOST, Failure, wait_until
from support import comparison
from support.comparison import print_table
from support.valkey import benchmark

KEYS = 50_000
LIMIT = 2.0
# The traced build has a quarter of a core, so it gets a quarter of the default rate limit.
TRACES_PER_SECOND = 200 // 4
# `requests` is the size of one round, which takes each build about a tenth of a CPU second.
Case = collections.namedtuple("Case", "setup nodes depth requests")
CASES = [
    Case("one node", 1, 32, 160_000),
    Case("one node", 1, 1, 10_000),
    Case("three nodes", 3, 16, 40_000),
    Case("three nodes", 3, 1, 8000),
]
COMMANDS = {"SET": ["SET", "k__rand_int__", "v" * 64], "GET": ["GET", "k__rand_int__"]}
# Each cost compares the first build with the second.
COSTS = {"control": ("control", "old"), "histograms": ("new", "old"), "tracing": ("traced", "new")}


class Sink(http.server.BaseHTTPRequestHandler):
    """An OTLP receiver that accepts and discards every request."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("Content-Type", self.headers["Content-Type"])
        self.send_header("Content-Length", "0")
        self.end_headers()

    def handle(self):
        # The nodes are killed at the end of each trial.
        with contextlib.suppress(ConnectionError):
            super().handle()

    def log_message(self, *_):
        pass


def start_sink(stack):
    """Returns the URL of a sink that `stack` stops on exit."""
    sink = stack.enter_context(http.server.ThreadingHTTPServer((HOST, 0), Sink))
    threading.Thread(target=sink.serve_forever, daemon=True).start()
    stack.callback(sink.shutdown)
    return f"http://{HOST}:{sink.server_port}"


def load(cluster, command, depth, requests):
    """Runs the commands, and returns the CPU time that the servers used, in seconds."""
    return comparison.timed(
        cluster, benchmark, cluster.members[0], depth, KEYS, requests, *COMMANDS[command]).cpu


def run_case(clusters, case, command, rounds):
    """Loads all clusters at the same time, and returns each one's commands per CPU second."""
    requests = case.requests * rounds
    with concurrent.futures.ThreadPoolExecutor(len(clusters)) as pool:
        times = {
            name: pool.submit(load, cluster, command, case.depth, requests)
            for name, cluster in clusters.items()}
    return {name: requests / cpu.result() for name, cpu in times.items()}


def check_instruments(clusters):
    """Fails unless each build did the work whose cost is measured."""
    series = 'request_duration_seconds_count{frontend="redis",operation="get"}'
    for name, cluster in clusters.items():
        is_old = name in ("old", "control")
        if bool(cluster.members[0].metrics().get(series)) == is_old:
            raise Failure(f"the {name} build {'has' if is_old else 'lacks'} histograms")
    node = clusters["traced"].members[0]
    wait_until("spans are exported", lambda: node.metrics().get("trace_spans_exported_total"))


def run_trial(options, builds, cases, samples):
    """Starts the servers for cases with the same setup, and adds one sample for each."""
    with contextlib.ExitStack() as stack:
        clusters = {
            name: comparison.start_nodes(stack, binary, cases[0].nodes, *flags)
            for name, (binary, *flags) in builds}
        for cluster in clusters.values():
            load(cluster, "SET", 32, KEYS * 3)
        for case, command in itertools.product(cases, COMMANDS):
            samples[case, command].append(run_case(clusters, case, command, options.rounds))
        check_instruments(clusters)


def cost(trials, name, base):
    """Returns the loss of rate in percent, and the half-width of its 95 % confidence interval."""
    return comparison.mean_with_margin([100 * (1 - trial[name] / trial[base]) for trial in trials])


def report(samples, goals):
    names, table = ["old", "new", "traced"], []
    for (case, command), trials in samples.items():
        title = f"{case.setup}, {command}, pipeline {case.depth}"
        row = [title]
        for name in names:
            row.append(f"{statistics.median(trial[name] for trial in trials):,.0f}")
        for subject, columns in COSTS.items():
            mean, margin = cost(trials, *columns)
            row.append(f"{mean:+.1f} ± {margin:.1f}")
            if subject != "control":
                goals.at_most(f"{subject}: {title}", mean, LIMIT)
        table.append(row)
    print_table(
        f"Commands per CPU second, and the cost in % with its 95 % interval ({len(trials)} trials)",
        ["", *names, *COSTS], table)


def measure(options, stack, goals):
    tracing = [
        "--trace-endpoint", start_sink(stack), "--trace-sample", "1%",
        "--trace-max-rate", str(TRACES_PER_SECOND)]
    builds = collections.deque([
        ("old", [options.old]), ("control", [options.old]), ("new", [BINARY]),
        ("traced", [BINARY, *tracing])])
    cases = [case for case in CASES if options.only in case.setup]
    samples, start = collections.defaultdict(list), time.monotonic()
    for trials in itertools.count(1):
        for _, group in itertools.groupby(cases, lambda case: case.setup):
            run_trial(options, builds, list(group), samples)
        builds.rotate()
        if trials > 1 and (time.monotonic() - start) * (trials + 1) / trials > options.seconds:
            break
    report(samples, goals)


def main():
    parser = comparison.argument_parser(__doc__, has_old=True)
    parser.add_argument("--seconds", type=int, default=290, help="the time for all trials")
    parser.add_argument("--rounds", type=int, default=3, help="the length of a case, in rounds")
    parser.add_argument("--only", default="", choices=["one", "three"], help="number of nodes")
    options = parser.parse_args()
    if not options.old:
        parser.error("a build without histograms is required (OLD or --old)")
    comparison.run(options, measure, "valkey-benchmark")


if __name__ == "__main__":
    main()
