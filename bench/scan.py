#!/usr/bin/env python3
"""Measures greps that read every document on one core and on two, and GET latency meanwhile.

    make bench ONLY=scan OLD=/usr/local/bin/grepvine

A node counts its cores at start-up, so each build runs twice with the same documents. This program
and ripgrep use the last core, which they share with a node if the machine has only two.
"""

import contextlib
import functools
import json
import statistics
import subprocess
import tempfile
import time

from documents import Nodes, Query, cells, compare, make_documents, write_commands
from harness import Failure, call
from support import comparison
from support.latency import FixedRateLoad

WITHOUT_INDEX = [Query("absent literal, index off", "zqxjkv", {"total": 1})]
# Neither regex has a trigram. A fixed repetition such as [^a-m]{60} would get a prefilter.
WITH_INDEX = [
    Query("regex with a prefilter", "[a-z]@[a-z]", {"total": 1}),
    Query("regex that needs the DFA", "([a-m]+[n-z]+){5}", {"total": 1}),
    Query("count by JSON path", "", {"countby": "$.status"})]
PERMILLES = {"p50": 500, "p99": 990, "p99.9": 999}
KEYS, VALUE = [b"probe:%d" % number for number in range(100)], b"0" * 64


def start_nodes(options, stack, commands, *flags):
    """Returns loaded and idle nodes, by build and number of cores."""
    nodes = {
        (name, cores): Nodes(stack, binary, 1, commands, flags, core_count=cores)
        for name, binary in comparison.builds(options).items() for cores in (1, 2)}
    for node in nodes.values():
        comparison.await_indexes(node.cluster)
    return nodes


def count(node, query):
    body = node.get("/v1/grep", pattern=query.pattern, **query.parameters)
    *records, summary = map(json.loads, body.splitlines())
    if not summary.get("complete"):
        raise Failure(f"the grep for {query.name} is incomplete: {summary}")
    return sum(record["count"] for record in records)


def ripgrep(path, query):
    # For the JSON path, ripgrep only counts the lines that have the member.
    command = ["rg", "-j1", "-c", "--include-zero", query.pattern or '"status":"[a-z]+"', path]
    return int(subprocess.run(command, stdout=subprocess.PIPE).stdout)


def measure_scan(options, nodes, path, query, goals):
    """Returns the row of a query."""
    functions = {setup: functools.partial(count, node) for setup, node in nodes.items()}
    functions["ripgrep"] = functools.partial(ripgrep, path)
    times, _ = compare(options.rounds, functions, query)
    speedup = times["grepvine", 1] / times["grepvine", 2]
    goals.at_least(f"speed-up on two cores: {query.name}", speedup, 1.6)
    return [query.name, *cells(functions, times), f"{speedup:.2f}"]


def measure_reads(options, node):
    """Returns the latencies of GET in ms while greps run back to back for at least a second."""
    port = node.members[0].resp
    for key in KEYS:
        call(port, "SET", key, VALUE)
    with FixedRateLoad(port, KEYS, VALUE, 2 * options.rate, is_routed=False) as load:
        end = time.monotonic() + 1
        while time.monotonic() < end:
            for query in WITH_INDEX:
                count(node, query)
    if errors := {each.error for each in load.samples} - {None}:
        raise Failure(f"requests failed during the greps: {errors}")
    return [1e3 * (each.finished - each.scheduled)
            for each in load.samples if each.command == "GET"]


def report_reads(options, nodes, goals):
    samples = comparison.alternate(options.rounds, {
        setup: functools.partial(measure_reads, options, node) for setup, node in nodes.items()})
    rows, latency = [], {}
    for setup, rounds in samples.items():
        cuts = statistics.quantiles(sum(rounds, []), n=1000, method="inclusive")
        latency[setup] = {name: cuts[rank - 1] for name, rank in PERMILLES.items()}
        rows.append([*setup, sum(map(len, rounds)), *(f"{v:.3f}" for v in latency[setup].values())])
    comparison.print_table(
        f"GET during greps in ms, at {options.rate:,} GET/s and as many SET/s",
        ["", "cores", "requests", *PERMILLES], rows)
    for cores in (1, 2) if options.old else ():
        for name in "p50", "p99":
            # The margin allows for variation between runs. Too few requests determine the p99.9.
            goals.at_most(f"GET {name} against old, {cores}-core node",
                          latency["grepvine", cores][name] / latency["old", cores][name], 1.1)


def write_documents(scratch, number):
    """Returns the paths of the SET commands and of ripgrep's file."""
    documents = make_documents(number)
    with open(f"{scratch}/all.ndjson", "w") as file:
        file.writelines(text + "\n" for text in documents)
    return write_commands(f"{scratch}/all.resp", documents), file.name


def measure(options, stack, goals):
    if len(comparison.CORES) < 2:
        raise Failure("this benchmark needs two cores")
    scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix="grepvine-scan-"))
    commands, path = write_documents(scratch, options.documents)
    with contextlib.ExitStack() as unindexed:
        nodes = start_nodes(options, unindexed, commands, "--grep-index", "off")
        rows = [measure_scan(options, nodes, path, query, goals) for query in WITHOUT_INDEX]
    nodes = start_nodes(options, stack, commands)
    rows += [measure_scan(options, nodes, path, query, goals) for query in WITH_INDEX]
    comparison.print_table(
        f"Scans of {options.documents:,} documents in ms, by build and cores,"
        f" medians of {options.rounds} rounds",
        ["", *(f"{name} {cores}" for name, cores in nodes), "ripgrep 1", "speed-up"], rows)
    report_reads(options, nodes, goals)


if __name__ == "__main__":
    parser = comparison.argument_parser(
        __doc__, has_old=True, documents=1_000_000, rounds=5, rate=2000)
    comparison.run(parser.parse_args(), measure, "rg", "redis-cli")
