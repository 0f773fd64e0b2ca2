#!/usr/bin/env python3
"""Compares the CPU time of loading the same documents from CSV and from NDJSON.

It measures `grepvine import` and POST /v1/ingest against one node, where the reader has its largest
share, and adds the CPU time of the importer to that of the node. The exit code is 1 if CSV takes
more than 1.5 times as long, or stores other documents.
"""

import argparse
import contextlib
import csv
import functools
import hashlib
import json
import pathlib
import resource
import statistics
import tempfile
from collections.abc import Callable

from support import comparison

from harness import BINARY, Cluster, Failure, call

FORMATS = ("csv", "json")


def row(number: int) -> dict[str, object]:
    """Returns an order with short cells, two numbers, and at times a cell that needs quotes."""
    note = 'call first, ask for "Zoë"' if number % 10 == 0 else "leave the parcel at the front desk"
    return {
        "id": f"{number:010d}", "time": f"2026-01-02T03:04:{number % 60:02d}Z",
        "customer": f"customer-{number % 9973}", "country": "DE", "status": "shipped",
        "count": number % 7, "total": number % 10_000 / 4, "note": note}


def write_files(folder: pathlib.Path, count: int) -> None:
    with open(folder / "csv", "w", encoding="utf-8", newline="") as table:
        writer = csv.DictWriter(table, list(row(0)))
        writer.writeheader()
        writer.writerows(map(row, range(count)))
    with open(folder / "json", "w", encoding="utf-8") as lines:
        for number in range(count):
            print(json.dumps(row(number), ensure_ascii=False, separators=(",", ":")), file=lines)


def by_import(cluster: Cluster, path: pathlib.Path) -> None:
    numeric = ["--numeric", "count,total"] if path.name == "csv" else []
    cluster.require("import", path, "--format", path.name, "--key", "id", *numeric)


def by_ingest(cluster: Cluster, path: pathlib.Path) -> None:
    numeric = "&numeric=count,total" if path.name == "csv" else ""
    target = f"/v1/ingest?format={path.name}&key=id{numeric}"
    status, _, reply = cluster.members[0].request("POST", target, path.read_bytes())
    if status != 200:
        raise Failure(f"ingest failed: {reply}")


def cpu_seconds(cluster: Cluster) -> float:
    """Returns the CPU time of the node, and of the commands that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return sum(comparison.cpu_times(cluster)) + usage.ru_utime + usage.ru_stime


def measure(
        cluster: Cluster, load: Callable[[Cluster, pathlib.Path], None], path: pathlib.Path,
) -> tuple[float]:
    """Returns the CPU time of loading a file into the empty node."""
    call(cluster.members[0].resp, "FLUSHALL")
    start = cpu_seconds(cluster)
    load(cluster, path)
    return (cpu_seconds(cluster) - start,)


def main(options: argparse.Namespace, stack: contextlib.ExitStack, goals: comparison.Goals) -> None:
    folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
    write_files(folder, options.documents)
    expected = hashlib.sha256((folder / "json").read_bytes()).digest()
    cluster = comparison.start_nodes(stack, BINARY, 1)
    rows = []
    for name, load in {"import": by_import, "HTTP ingest": by_ingest}.items():
        loads = {each: functools.partial(measure, cluster, load, folder / each) for each in FORMATS}
        samples = comparison.alternate(options.rounds, loads)
        loads["csv"]()
        cluster.require("export", folder / "stored", "--documents")
        if hashlib.sha256((folder / "stored").read_bytes()).digest() != expected:
            raise Failure(f"{name} of CSV has stored other documents than the NDJSON has")
        ratios = comparison.ratios(samples["csv"], samples["json"])
        costs = [comparison.medians(samples[each])[0] / options.documents * 1e6 for each in FORMATS]
        rows.append([name, *(f"{cost:.2f}" for cost in costs), comparison.with_range(ratios)])
        goals.at_most(f"{name}, CSV / NDJSON", statistics.median(ratios), 1.5)
    comparison.print_table(
        f"CPU µs for each of {options.documents:,} documents, medians of {options.rounds} rounds",
        ["", "CSV", "NDJSON", "CSV / NDJSON"], rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, documents=500_000, rounds=5)
    comparison.run(parser.parse_args(), main)
