#!/usr/bin/env python3
"""Compares grep on one node, with and without the trigram index, with ripgrep and csearch.

ripgrep reads separate files, and their concatenation, which is its best case. csearch is optional.
The last part measures what indexing costs writers.
"""

import functools
import os
import pathlib
import shutil
import subprocess
import timeit

from harness import Cluster, require
from support import comparison
from support.valkey import benchmark

PATTERNS = [
    "no such text at all", "pthread_atfork", "math/bits", "(?i)out of memory", "func.*Reader",
    "foo|bar|needle", r"^func main\(", "привет", "E0[0-9]{3}7", r"\w+_init\w*\(void\)", "qz",
    "return", "[0-9]{3}-[0-9]{4}", "[A-Za-z]{50}", "[a-q][^u-z]{13}x", r"\b.{200,400}\bfoo"]


def start_node(stack, index):
    cluster = stack.enter_context(Cluster("--replicas", 1, "--max-memory", "4g", timeout=900))
    cluster.start(1, "--grep-index", index)
    return cluster


def report_index(node):
    nanoseconds = sum(
        int((task / "schedstat").read_text().split()[0])
        for task in pathlib.Path(f"/proc/{node.process.pid}/task").iterdir()
        if (task / "comm").read_text() == f"{node.name}-index\n")
    built, covered, size = map(
        node.metrics().get, ["indexed_bytes_total", "grep_indexed_bytes", "grep_index_bytes"])
    print(f"index: {covered / 1e6:.0f} MB covered by {size / 1e6:.0f} MB ({size / covered:.1%});"
          f" built at {built / nanoseconds * 1e3:.0f} MB/s per core\n")


def report_peers(tree, scratch):
    def best_of_three(*command):
        return round(1e6 * min(timeit.repeat(
            lambda: subprocess.run(command, stdout=subprocess.DEVNULL), number=1, repeat=3)))

    with open(scratch / "packed", "wb") as packed:
        packed.writelines(path.read_bytes() for path in sorted(pathlib.Path(tree).rglob("*"))
                          if path.is_file() and not path.is_symlink())
    ripgrep = ["rg", "--no-config", "-a", "-uuu", "-c"]
    peers = {"rg packed": [*ripgrep, packed.name, "-e"], "rg files": [*ripgrep, tree, "-e"]}
    if shutil.which("cindex"):
        os.environ["CSEARCHINDEX"] = str(scratch / "csearchindex")
        require("cindex", tree, timeout=900)
        peers["csearch"] = ["csearch", "-c"]
    comparison.print_table("Best of three in µs", ["", *peers], [
        [each, *(best_of_three(*peer, each) for peer in peers.values())] for each in PATTERNS])


def measure(options, stack, _):
    for index in "on", "off":
        print(f"== --grep-index {index}")
        cluster = start_node(stack, index)
        comparison.load_tree(cluster, options.tree)
        if index == "on":
            comparison.await_indexes(cluster)
            report_index(*cluster.members)
        print(cluster.require("bench", "--seconds", 1, *(f"--grep={each}" for each in PATTERNS)))
    report_peers(options.tree, cluster.directory)
    stack.close()
    nodes, rows = {index: start_node(stack, index).members[0] for index in ("on", "off")}, []

    def rate(node, depth):
        return [benchmark(node, depth, options.keys, 200_000 * min(depth, 8), "-t", "set",
                          program="redis-benchmark")["rps"]]

    for depth in 1, 16, 64:
        on, off = comparison.alternate(options.rounds, {
            index: functools.partial(rate, node, depth) for index, node in nodes.items()}).values()
        rows.append([depth, *map(round, comparison.medians(on) + comparison.medians(off)),
                     comparison.with_range(comparison.ratios(on, off))])
    comparison.print_table("SET per second", ["pipeline", "indexing", "without", "ratio"], rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, keys=1_000_000, rounds=5)
    parser.add_argument("--tree", default=f"{os.environ.get('CORPUS', 'corpus')}/tree")
    comparison.run(parser.parse_args(), measure, "rg", "redis-benchmark")
