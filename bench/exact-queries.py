#!/usr/bin/env python3
"""Measures the CPU time of all nodes for a default query, against a query at ONE.

ONE runs on the binary that --old names, or else on the same binary. Three nodes hold JSON
documents, as a store and as a full cache. Six queries run at rest, beside steady writes whose own
cost is subtracted, and with one node down. Figures are medians of alternating rounds.
"""

import argparse
import contextlib
import functools
import itertools
import json
import math
import statistics
import time
from collections.abc import Callable, Iterator
from typing import Any

from support import comparison

from harness import BINARY, Cluster, Connection, Failure, repeating, wait_until

QUERIES = {
    "one hit": ["user-00000042"],
    "1 % of the documents": ["region-42"],
    "a pattern without index": ["[a-z]{14}[0-9]"],
    "keys of 25 %": ["-l", "shipped"],
    "--count-by": ["--count-by", "$.state"],
    "--total of all": ["--total"],
}
STATES = ["new", "paid", "shipped", "returned"]
# The limit on the ratio in each situation.
GOALS = {"at rest": 1.2, "beside writes": 1.6, "one node down": 2.0}
# The memory of one document in a cache, with its key and its part of the index.
DOCUMENT_BYTES = 300
WRITE_INTERVAL = 0.005


def set_command(number: int) -> tuple[str, str, str]:
    document = {
        "id": f"user-{number:08}", "region": f"region-{number % 100:02}",
        "state": STATES[number % 4], "text": f"{number * 2654435761 % 2**64:x} " * 8}
    return "SET", f"doc/{number:08}", json.dumps(document)


class Subject:
    """A loaded cluster, and the flags with which it is queried."""

    def __init__(self, stack: contextlib.ExitStack, binary: str, flags: list[str], documents: int,
                 is_cache: bool) -> None:
        memory = max(16 << 20, documents * DOCUMENT_BYTES)
        cache = ["--eviction", "s3fifo", "--max-memory", memory] if is_cache else []
        self.cluster: Cluster = comparison.start_nodes(
            stack, binary, 3, "--value-compression", "off", "--auto-remove-after", "never", *cache)
        self.flags = flags
        self.writer = stack.enter_context(Connection(self.cluster.members[1].resp))
        # A cache gets new keys, so that it evicts. A store overwrites its documents.
        self.numbers: Iterator[int] = (
            itertools.count() if is_cache else itertools.cycle(range(documents)))
        for _ in range(0, documents * 3 // 2 if is_cache else documents, 1000):
            self.write(1000)
        self.cluster.await_sync()
        # A cache builds its indexes only after a series of searches.
        for _ in range(12):
            self.query(QUERIES["one hit"])
        self.written, self.since, self.is_writing = 0, 0.0, False

    def write(self, count: int) -> None:
        commands = [set_command(number) for number in itertools.islice(self.numbers, count)]
        if errors := [reply for reply in self.writer.pipeline(commands) if reply != b"OK"]:
            raise Failure(f"a write failed: {errors[0]}")

    def query(self, arguments: list[str]) -> None:
        code, output = self.cluster.members[0].run("grep", *self.flags, *arguments)
        if code not in (0, 1):
            raise Failure(f"grep {' '.join(arguments)} exited with {code}: {output[-500:]}")

    def keep_rate(self, rate: int) -> None:
        """Catches up in batches of one size, because a larger one costs less for each write."""
        batch = round(rate * WRITE_INTERVAL)
        for _ in range((int((time.monotonic() - self.since) * rate) - self.written) // batch):
            self.write(batch)
            self.written += batch

    @contextlib.contextmanager
    def writing(self, rate: int) -> Iterator[None]:
        self.written, self.since = 0, time.monotonic()
        with repeating(functools.partial(self.keep_rate, rate), WRITE_INTERVAL):
            yield

    def repeat(self, arguments: list[str], seconds: float) -> int:
        count, end = 0, time.monotonic() + seconds
        while count == 0 or time.monotonic() < end:
            started = time.monotonic()
            self.query(arguments)
            count += 1
            if self.is_writing:
                # The nodes share a core, and must have time for the writes.
                time.sleep(time.monotonic() - started)
        return count

    def timed(self, function: Callable[..., object], *arguments: object) -> tuple[Any, int]:
        """Returns the timing of a call, and the number of writes meanwhile."""
        before = self.written
        return comparison.timed(self.cluster, function, *arguments), self.written - before

    def costs(self, seconds: float, rate: int) -> list[float]:
        """Returns the CPU time of each query, less what the nodes use meanwhile without queries."""
        self.is_writing = rate > 0
        with self.writing(rate) if rate else contextlib.nullcontext():
            pauses = [self.timed(time.sleep, seconds / 2)]
            timings = []
            for arguments in QUERIES.values():
                timings.append(self.timed(self.repeat, arguments, seconds))
                pauses.append(self.timed(time.sleep, seconds / 2))

        def work(timing: Any, writes: int) -> float:
            return writes if rate else float(timing.seconds)

        share = statistics.median(pause[0].cpu / max(work(*pause), 1e-9) for pause in pauses)
        return [(each[0].cpu - share * work(*each)) / each[0].result for each in timings]

    def lose_node(self) -> None:
        node = self.cluster.members[2]
        node.kill()
        self.cluster.forget(node)
        wait_until("the node is known to be down", lambda: all(
            member.metrics()['members{state="alive"}'] == 2 for member in self.cluster.members))


def measure(options: argparse.Namespace, stack: contextlib.ExitStack,
            goals: comparison.Goals) -> None:
    for kind in "store", "full cache":
        with contextlib.ExitStack() as clusters:
            subjects = {
                name: Subject(clusters, binary, flags, options.documents, kind != "store")
                for name, binary, flags in [
                    ("ONE", options.old or BINARY, ["--consistency", "one"]),
                    ("default", BINARY, [])]}
            for situation, limit in GOALS.items():
                rate = options.write_rate if situation == "beside writes" else 0
                for subject in subjects.values():
                    if situation == "one node down":
                        subject.lose_node()
                for subject in subjects.values():
                    comparison.await_indexes(subject.cluster)
                samples = comparison.alternate(options.rounds, {
                    name: functools.partial(subject.costs, options.milliseconds / 1000, rate)
                    for name, subject in subjects.items()})
                rows = []
                for index, query in enumerate(QUERIES):
                    one, default = (
                        statistics.median(sample[index] for sample in samples[name])
                        for name in subjects)
                    rows.append([query, f"{one * 1000:.2f}", f"{default * 1000:.2f}"])
                    # A cost below zero is noise, and meets no goal.
                    ratio = default / one if min(default, one) > 0 else math.inf
                    goals.at_most(f"{kind}, {situation}: {query}", ratio, limit)
                comparison.print_table(
                    f"CPU time of one query in ms: {kind}, {situation}", ["", *subjects], rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(
        __doc__, has_old=True, documents=200_000, write_rate=5000, rounds=14, milliseconds=150)
    comparison.run(parser.parse_args(), measure)
