#!/usr/bin/env python3
"""Compares the CPU time of everyday commands on three nodes with Valkey and two replicas.

    make bench ONLY=commands OLD=/usr/local/bin/grepvine
    make bench ONLY=commands BENCH_FLAGS='--only HSET --rounds 1'

Grepvine runs at QUORUM, and Valkey does not wait for its replicas. The servers share one core, and
valkey-benchmark runs on another. valkey-server and valkey-benchmark 9.1 must be on PATH;
conda-forge's valkey-server package provides both.
"""

import collections
import contextlib
import functools
import hashlib
import re
import statistics

from harness import Connection, Failure, ReplyError, call, encode, require, wait_until
from support import comparison
from support.comparison import alternate, medians, print_table
from support.valkey import Valkey, benchmark

DEPTHS = (1, 16)
# valkey-benchmark replaces this word with a random number of 12 digits below the row's `keys`.
RANDOM = "__rand_int__"
VALUE = "v" * 64
LARGE = 50_000
RATE_LIMITER = (
    "local n=redis.call('INCR',KEYS[1]) if n==1 then redis.call('EXPIRE',KEYS[1],60) end return n")
JOB_QUEUE = (
    "redis.call('HSET',KEYS[1],'s',ARGV[1]) redis.call('LPUSH',KEYS[2],KEYS[1])"
    " return redis.call('RPOP',KEYS[2])")

Row = collections.namedtuple("Row", "name keys requests command")
SET = Row("SET 64 B", 100_000, 60_000, ["SET", "a" + RANDOM, VALUE])
# Reads use the keys that earlier rows have written.
ROWS = [
    SET,
    Row("SET 64 B EX", 100_000, 60_000, ["SET", "b" + RANDOM, VALUE, "EX", "600"]),
    Row("GET 64 B", 100_000, 60_000, ["GET", "a" + RANDOM]),
    Row("SET 4 KB", 5000, 20_000, ["SET", "c" + RANDOM, "word " * 800]),
    Row("GET 4 KB", 5000, 20_000, ["GET", "c" + RANDOM]),
    Row("MGET 10", 100_000, 10_000, ["MGET", *["a" + RANDOM] * 10]),
    Row("EXPIRE", 100_000, 20_000, ["EXPIRE", "b" + RANDOM, "500"]),
    Row("DEL", 100_000, 20_000, ["DEL", "b" + RANDOM]),
    Row("INCR", 10_000, 20_000, ["INCR", "n" + RANDOM]),
    Row("SET NX PX", 10**8, 20_000, ["SET", "l" + RANDOM, "me", "NX", "PX", "30000"]),
    Row("HSET small", 10_000, 20_000, ["HSET", "h" + RANDOM, "f", RANDOM]),
    Row("HGETALL small", 10_000, 20_000, ["HGETALL", "h" + RANDOM]),
    Row("HSET in 50,000", LARGE, 6000, ["HSET", "big", RANDOM, RANDOM]),
    Row("HGET in 50,000", LARGE, 6000, ["HGET", "big", RANDOM]),
    Row("ZADD in 50,000", LARGE, 4000, ["ZADD", "rank", RANDOM, RANDOM]),
    Row("LPUSH one list", 10, 10_000, ["LPUSH", "q", VALUE]),
    Row("XADD one stream", 10, 10_000, ["XADD", "s", "*", "f", VALUE]),
    Row("script, 1 key", 10_000, 8000, ["EVAL", RATE_LIMITER, "1", "r" + RANDOM]),
    Row("script, 2 keys", 10_000, 2000, ["EVAL", JOB_QUEUE, "2", "j" + RANDOM, "jobs", RANDOM]),
]
NODE_DOWN = SET._replace(name="SET, a node down", requests=40_000)

# For each type, the command that adds an element.
ADDITIONS = {
    "hash": lambda key, n, text: ["HSET", key, f"field:{n}", text],
    "list": lambda key, n, text: ["RPUSH", key, text],
    "set": lambda key, n, text: ["SADD", key, text],
    "sorted set": lambda key, n, text: ["ZADD", key, n * 7919 % 1000, text],
    "stream": lambda key, n, text: ["XADD", key, "*", "field", text],
}


def kill_last(cluster):
    cluster.members.pop().kill()


def await_failure_detection(cluster):
    def has_noticed():
        if isinstance(cluster, Valkey):
            return call(cluster.members[0].resp, "INFO", "replication").count(b"state=online") == 1
        return all(node.metrics()['members{state="dead"}'] for node in cluster.members)

    wait_until("the servers notice the failure", has_noticed, pause=0.25)


def load(cluster, row, depth, scale):
    """Returns the servers' CPU time per command in µs, and the commands per second."""
    # Valkey would finish the short rows too quickly to be measured.
    requests = max(row.requests, 20_000) if isinstance(cluster, Valkey) else row.requests
    requests = max(1, round(requests * scale))
    elapsed, cpu, _ = comparison.timed(
        cluster, benchmark, cluster.members[0], depth, row.keys, requests, *row.command)
    return cpu / requests * 1e6, requests / elapsed


def compare(options, clusters, row, depth):
    return alternate(options.rounds, {
        name: functools.partial(load, cluster, row, depth, options.scale)
        for name, cluster in clusters.items()})


def median_ratio(left, right, index):
    return statistics.median(comparison.ratios(left, right, index))


def report_costs(options, clusters, goals):
    for cluster in clusters.values():
        for start in range(0, LARGE, 1000):
            pairs = [f"{n:012d}" for n in range(start, start + 1000) for _ in range(2)]
            call(cluster.members[0].resp, "HSET", "big", *pairs)
            call(cluster.members[0].resp, "ZADD", "rank", *pairs)
    ratios, table = {name: [] for name in comparison.builds(options)}, []
    for row in (row for row in ROWS + [NODE_DOWN] if options.only in row.name):
        if row is NODE_DOWN:
            for step in (kill_last, await_failure_detection):
                for cluster in clusters.values():
                    step(cluster)
        for depth in DEPTHS:
            samples = compare(options, clusters, row, depth)
            for name, values in ratios.items():
                values.append(median_ratio(samples[name], samples["valkey"], 0))
            costs, rates = zip(*map(medians, samples.values()))
            table.append([
                row.name, depth, *(f"{cost:.1f}" for cost in costs),
                *(f"{values[-1]:.1f}" for values in ratios.values()),
                *(f"{rate:,.0f}" for rate in rates)])
    if not table:
        return
    blank = [""] * len(clusters)
    for title, summary in (("geometric mean", statistics.geometric_mean), ("worst row", max)):
        table.append(
            [title, "", *blank, *(f"{summary(values):.2f}" for values in ratios.values()), *blank])
    print_table(
        "CPU time of all three servers per command, its multiple of Valkey's, and commands/s",
        ["", "pipeline", *(f"{name} us" for name in clusters), *(f"{name} x" for name in ratios),
         *(f"{name} /s" for name in clusters)], table)
    goals.at_most("geometric mean of the cost", statistics.geometric_mean(ratios["grepvine"]), 1.5)
    goals.at_most("cost of the worst row", max(ratios["grepvine"]), 5)


def bytes_between_servers(cluster, client):
    """Returns the TCP payload so far of the connections to the servers' ports for their peers."""
    ports = " or ".join(f"sport = :{server.rpc}" for server in cluster.members)
    selection = f"( {ports} ) and dport != :{client.socket.getsockname()[1]}"
    sockets = require("ss", "-tinH", "state", "established", selection)
    return sum(map(int, re.findall(r"bytes_(?:sent|received):(\d+)", sockets)))


def bytes_per_change(cluster, kind, changes=100):
    """Fills a collection with 1,000 elements of 32 bytes, and measures further additions."""
    with Connection(cluster.members[0].resp) as client:
        def add(numbers):
            for n in numbers:
                text = hashlib.sha256(b"%d" % n).hexdigest()[:32]
                client.socket.sendall(encode(*ADDITIONS[kind](f"traffic:{kind}", n, text)))
            for _ in numbers:
                if isinstance(reply := client.reply(), ReplyError):
                    raise Failure(f"adding to a {kind} failed: {reply}")

        add(range(999))
        add([999])
        before = bytes_between_servers(cluster, client)
        for n in range(1000, 1000 + changes):
            add([n])
        return (bytes_between_servers(cluster, client) - before) / changes


def report_traffic(clusters, goals):
    table = []
    for kind in ADDITIONS:
        sizes = [bytes_per_change(cluster, kind) / 1000 for cluster in clusters.values()]
        table.append([kind, *(f"{size:.2f}" for size in sizes)])
        goals.at_most(f"KB for one change to a {kind}", sizes[0], 5)
    print_table(
        "KB between the servers for adding one element to 1,000", ["", *clusters], table)


def report_outage(options, goals):
    """Compares two new clusters of each build, of which one has lost a node."""
    table, builds = [], comparison.builds(options)
    with contextlib.ExitStack() as stack:
        pairs = {
            name: {state: comparison.start_nodes(stack, binary, 3) for state in ("healthy", "down")}
            for name, binary in builds.items()}
        for pair in pairs.values():
            for cluster in pair.values():
                load(cluster, SET._replace(requests=2 * SET.keys), 16, options.scale)
            kill_last(pair["down"])
        for name, pair in pairs.items():
            await_failure_detection(pair["down"])
            for depth, requests in zip(DEPTHS, (30_000, 100_000)):
                samples = compare(options, pair, SET._replace(requests=requests), depth)
                share = 100 * median_ratio(samples["down"], samples["healthy"], 1)
                rates = [f"{medians(values)[1]:,.0f}" for values in samples.values()]
                table.append([name, depth, *rates, f"{share:.0f}"])
                if name == "grepvine":
                    goals.at_least(f"SET with a node down, pipeline {depth} (%)", share, 90)
    print_table("SET/s with a node down", ["", "pipeline", "healthy", "down", "%"], table)


def measure(options, stack, goals):
    print(f"50 connections, medians of {options.rounds} alternating rounds")
    clusters = {
        name: comparison.start_nodes(stack, binary, 3)
        for name, binary in comparison.builds(options).items()}
    with comparison.on_server_core():
        clusters["valkey"] = stack.enter_context(Valkey()).add_replicated()
    if options.only in "traffic":
        report_traffic(clusters, goals)
    report_costs(options, clusters, goals)
    stack.close()
    if options.only in NODE_DOWN.name:
        report_outage(options, goals)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, has_old=True)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1, help="a factor for the request counts")
    parser.add_argument("--only", default="", help="a part of the names of rows, or `traffic`")
    comparison.run(parser.parse_args(), measure, "valkey-server", "valkey-benchmark")
