#!/usr/bin/env python3
"""Compares one persistent node with redis-server, or SERVER, using an append-only file.

It measures the rate of writes under each fsync policy, and the restart with five million keys. The
last part, for Grepvine only, has five times as much data as the memory limit.
"""

import contextlib
import functools
import itertools
import os
import pathlib
import re
import statistics
import time

from harness import Cluster, Failure, call, wait_until
from support import comparison
from support.valkey import Valkey, benchmark

SERVER = os.environ.get("SERVER", "redis-server")
SYSTEMS = ["grepvine", SERVER]
# Each fsync policy, and its name in Redis.
POLICIES = {"always": "always", "batch": "everysec"}
load = functools.partial(benchmark, program="redis-benchmark")


@contextlib.contextmanager
def serving(system, policy="batch", memory="2g"):
    if system == SERVER:
        with Valkey(SERVER) as group:
            yield group.add("--appendonly", "yes", "--appendfsync", POLICIES[policy])
    else:
        with Cluster("--fsync", policy, "--max-memory", memory, "--value-compression", "off",
                     persistent=True) as cluster:
            yield cluster.start(1)[0]


def report_writes(options):
    def rate(system):
        with serving(system, policy) as server:
            return load(server, depth, 100_000, depth * 300 * options.percent, "-t", "set")["rps"]

    rows = []
    for policy, depth in itertools.product(POLICIES, (1, 16)):
        ours, theirs = map(statistics.median, comparison.alternate(
            options.rounds, {each: functools.partial(rate, each) for each in SYSTEMS}).values())
        rows.append([policy, depth, f"{ours:,.0f}", f"{theirs:,.0f}", f"{ours / theirs:.2f}"])
    comparison.print_table(
        f"SET/s with 50 connections and 64-byte values, medians of {options.rounds} rounds",
        ["policy", "pipeline", *SYSTEMS, "ratio"], rows)


def restart_milliseconds(server):
    def is_serving():
        with contextlib.suppress(OSError, Failure):
            return call(server.resp, "GET", "no-such-key") is None

    server.kill()
    start = time.monotonic()
    server.start()
    wait_until(f"{server} serves", is_serving, 300, pause=0.01)
    return round((time.monotonic() - start) * 1000)


def report_restarts(options):
    count = 80_000 * options.percent
    print(f"\nRestart in ms after kill -9, with {count:,} writes to random keys\n")
    for system in SYSTEMS:
        with serving(system) as server:
            load(server, 64, count, count, "-t", "set")
            if system == SERVER:
                # The command fails if a rewrite is already running.
                with contextlib.suppress(Failure):
                    call(server.resp, "BGREWRITEAOF")
                wait_until("the file is rewritten",
                           lambda: b"aof_rewrite_in_progress:0" in call(server.resp, "INFO"), 300)
            print(f"{system}:", *(restart_milliseconds(server) for _ in range(options.rounds)))


def report_cold_values(options):
    def write(title):
        print(f"{title}: {load(node, 16, count, count, '-t', 'set', '-d', 1000)['rps']:,.0f} SET/s")
        time.sleep(5)
        for name in "keys", "disk_bytes", "disk_value_bytes", "disk_written_bytes_total":
            print(f"  {name}: {node.metrics()[name]:,.0f}")
        status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text()
        print("  anonymous resident memory:", re.search(r"RssAnon:\s+(.*)", status)[1])

    count = 16_000 * options.percent
    print(f"\n{10 * options.percent:,} MB of 1,000-byte values, --max-memory 256m\n")
    with serving("grepvine", memory="256m") as node:
        write("loading at pipeline 16")
        for path in filter(pathlib.Path.is_file, node.data.rglob("*")):
            with contextlib.suppress(FileNotFoundError), open(path) as file:
                os.fsync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        for source in "disk", "the page cache":
            print(f"GET mostly from {source}:", load(node, 1, count, count // 8, "-t", "get"))
        write("overwriting once")


def measure(options, *_):
    report_writes(options)
    report_restarts(options)
    report_cold_values(options)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, rounds=3)
    parser.add_argument("--percent", type=int, default=100, help="of the usual amounts of data")
    comparison.run(parser.parse_args(), measure, SERVER)
