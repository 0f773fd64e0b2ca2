#!/usr/bin/env python3
"""Measures resident memory per key after loading and overwriting, with and without the index.

Keys have 16 bytes and values 64. valkey-server is measured too if it is on PATH.
"""

import shutil
import time

from harness import Cluster
from support import comparison
from support.comparison import resp_bench, result_of
from support.valkey import Valkey


def bytes_per_key(options, cluster):
    """Yields the resident bytes per key above the empty server's, after each workload."""
    [server] = cluster.members
    time.sleep(1)
    empty = server.resident_bytes()
    for test in ["get", "--seconds", 1], ["set", "--seconds", options.seconds, "--skip-load"]:
        result_of(resp_bench(server, "--keys", options.keys, "--pipeline", 64, "--test", *test))
        # Compaction and indexing must finish first.
        comparison.await_idle(cluster, 6, share=0.017)
        if not isinstance(cluster, Valkey):
            comparison.await_indexes(cluster)
        yield (server.resident_bytes() - empty) // options.keys


def measure(options, *_):
    rows = []
    for index in "on", "off":
        with Cluster("--max-memory", "8g", "--grep-index", index) as cluster:
            cluster.start(1)
            rows.append([f"grepvine --grep-index {index}", *bytes_per_key(options, cluster)])
    if shutil.which("valkey-server"):
        with Valkey() as cluster:
            cluster.add()
            rows.append(["valkey", *bytes_per_key(options, cluster)])
    comparison.print_table(
        f"Resident bytes per key with {options.keys:,} keys; overwritten for {options.seconds} s",
        ["", "loaded", "overwritten"], rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, keys=1_000_000, seconds=20)
    comparison.run(parser.parse_args(), measure, *filter(shutil.which, ["valkey-server"]))
