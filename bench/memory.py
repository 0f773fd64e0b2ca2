#!/usr/bin/env python3
"""Measures resident memory per key after loading and overwriting, with and without the index.

Keys have 16 bytes and values 64. valkey-server is measured too if it is on PATH.
"""

import shutil
import time

from harness import Cluster
from support import comparison
from support.valkey import Valkey, benchmark, fill


def bytes_per_key(options, cluster):
    """Yields the resident bytes per key above the empty server's, after each workload."""
    def overwrite(server, keys):
        benchmark(server, 64, keys, options.writes, "-t", "set", program="redis-benchmark")

    [server] = cluster.members
    time.sleep(1)
    empty = server.resident_bytes()
    for workload in fill, overwrite:
        workload(server, options.keys)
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
        f"Resident bytes per key with {options.keys:,} keys; {options.writes:,} overwrites",
        ["", "loaded", "overwritten"], rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, keys=1_000_000, writes=10_000_000)
    comparison.run(
        parser.parse_args(), measure, "redis-benchmark", *filter(shutil.which, ["valkey-server"]))
