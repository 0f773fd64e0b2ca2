#!/usr/bin/env python3
"""Measures what value compression saves and costs on one node, with real documents.

Memory and capacity are compared with Valkey. GET is compared with OLD, or else with
--value-compression off. Random values show the cost of trying to compress in vain.
"""

import contextlib
import functools
import itertools
import random
import statistics

from harness import BINARY, Connection, Failure
from support import comparison, real_documents
from support.valkey import Valkey


def start_node(stack, mode, *flags):
    return comparison.start_nodes(
        stack, BINARY, 1, "--replicas", 1, "--value-compression", mode, *flags)


def start_valkey(stack, *flags):
    cluster = stack.enter_context(Valkey())
    with comparison.on_server_core():
        cluster.add(*flags)
    return cluster


def batches(items, size):
    items = iter(items)
    while batch := list(itertools.islice(items, size)):
        yield batch


def fill(cluster, documents):
    """Returns the number of documents that are stored before memory is full."""
    count = 0
    with Connection(cluster.members[0].resp) as connection:
        for batch in batches(documents, 100):
            for reply in connection.pipeline([("SET", *each) for each in batch]):
                if "OOM" in str(reply):
                    return count
                if reply != b"OK":
                    raise Failure(f"SET failed: {reply}")
                count += 1
    return count


def load(cluster, documents, idle_seconds):
    """Stores all documents, and returns the growth of resident memory once the server is idle."""
    empty = cluster.members[0].resident_bytes()
    if fill(cluster, documents) < len(documents):
        raise Failure("the documents do not fit")
    comparison.await_idle(cluster, idle_seconds, share=0.03)
    return cluster.members[0].resident_bytes() - empty


def read(cluster, documents, depth):
    with Connection(cluster.members[0].resp) as connection:
        for batch in batches(documents, depth):
            keys, values = zip(*batch)
            if connection.pipeline([("GET", key) for key in keys]) != list(values):
                raise Failure(f"GET returned a wrong value for one of {keys}")


def compare_reads(options, clusters, documents):
    """Yields a pipeline depth, each cluster's CPU microseconds per GET, and the rounds' ratios."""
    for depth, count in (1, options.reads // 10), (64, options.reads):
        sample = random.choices(documents, k=count)
        timings = comparison.alternate(options.rounds, {
            index: functools.partial(comparison.timed, cluster, read, cluster, sample, depth)
            for index, cluster in enumerate(clusters)}).values()
        costs = [statistics.median(each.cpu for each in rounds) / count * 1e6 for rounds in timings]
        yield depth, costs, comparison.ratios(*timings, index=1)


def capacities(options, documents):
    """Returns how many documents fit into a node with the default setting, and into Valkey."""
    def endless():
        return ((f"{key}:{lap}", value) for lap in itertools.count() for key, value in documents)

    limit = options.limit_mib << 20
    with contextlib.ExitStack() as stack:
        return (fill(start_node(stack, "auto", "--max-memory", limit), endless()),
                fill(start_valkey(stack, "--maxmemory", limit), endless()))


def print_sizes(title, sizes):
    """Prints pairs of figures for Grepvine and Valkey, and returns their mean ratio."""
    comparison.print_table(title, ["", "grepvine", "valkey", "ratio"], [
        [name, f"{ours:,.0f}", f"{theirs:,.0f}", f"{ours / theirs:.2f}"]
        for name, (ours, theirs) in sizes.items()])
    return statistics.geometric_mean(ours / theirs for ours, theirs in sizes.values())


def measure_documents(options, goals):
    memory, capacity, rows = {}, {}, []
    for name in "places", "shapes", "pages":
        documents = getattr(real_documents, name)()
        capacity[name] = capacities(options, documents)
        with contextlib.ExitStack() as stack:
            node = start_node(stack, "always")
            memory[name] = (
                load(node, documents, 7) / 1e6, load(start_valkey(stack), documents, 0.2) / 1e6)
            if name == "pages":
                continue
            baseline = (comparison.start_nodes(stack, options.old, 1, "--replicas", 1)
                        if options.old else start_node(stack, "off"))
            load(baseline, documents, 3)
            for depth, costs, ratios in compare_reads(options, [node, baseline], documents):
                label = f"{name}, pipeline of {depth}"
                rows.append(
                    [label, *(f"{cost:.2f}" for cost in costs), comparison.with_range(ratios)])
                goals.at_most(f"CPU time of GET: {label}", statistics.median(ratios), 1.3)
    comparison.print_table(
        "CPU microseconds per GET", ["", "always", "old" if options.old else "off", "ratio"], rows)
    goals.at_most("memory against Valkey", print_sizes("Added MB with always", memory), 0.5)
    title = f"Documents that fit into {options.limit_mib} MiB with auto"
    goals.at_least("capacity against Valkey", print_sizes(title, capacity), 1.8)


def measure_random_values(options, goals):
    documents = [(f"key:{number}", random.randbytes(300)) for number in range(options.keys)]

    def cost(mode):
        with contextlib.ExitStack() as stack:
            # Indexing would hide the cost of compression.
            node = start_node(stack, mode, "--grep-index", "off")
            timing = comparison.timed(node, load, node, documents, 1.5)
            return timing.cpu * 1e3, timing.result / 1e6

    costs = comparison.alternate(
        options.rounds, {mode: functools.partial(cost, mode) for mode in ("always", "off")})
    rows = []
    for index, name in enumerate(["CPU ms", "resident MB"]):
        ratios = comparison.ratios(*costs.values(), index=index)
        rows.append([name, *(f"{comparison.medians(each)[index]:.1f}" for each in costs.values()),
                     comparison.with_range(ratios)])
        goals.at_most(f"random values: ratio of {name}", statistics.median(ratios), 1.03)
    comparison.print_table(f"Loading {options.keys:,} random values", ["", *costs, "ratio"], rows)


def measure(options, _, goals):
    random.seed(1)
    measure_documents(options, goals)
    measure_random_values(options, goals)


if __name__ == "__main__":
    parser = comparison.argument_parser(
        __doc__, has_old=True, rounds=5, reads=100_000, keys=200_000, limit_mib=32)
    comparison.run(parser.parse_args(), measure, "valkey-server")
