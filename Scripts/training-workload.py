#!/usr/bin/env python3
"""Runs the workload by whose profile Scripts/lay-out.sh orders the code of a release.

    GREPVINE_BINARY=path/to/grepvine Scripts/training-workload.py

Each node is stopped with SIGTERM, because an instrumented binary writes its profile when it exits.
Code that is missing here still works, but stays scattered over the binary.
"""

import json
import pathlib
import random
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
sys.dont_write_bytecode = True
sys.path += [str(ROOT / "Tests/System"), str(ROOT / "bench")]

import mixes
from harness import Cluster, Connection, Failure

# What queues, leaderboards and locks send, in the notation of `mixes.MIXES`.
DATA_TYPES = {
    "INCR visits:{user}": 4,
    "SET lock:{unique} owner NX PX 30000": 2,
    "EXPIRE {item} 600": 2,
    "HSET profile:{user} name {value} | HGETALL profile:{user}": 2,
    "HSET directory {item} {user} | HGET directory {item}": 4,
    "ZADD ranking {user} {item} | ZSCORE ranking {item}": 4,
    "LPUSH jobs {value} | LPUSH jobs {value} | RPOP jobs": 2,
    "XADD events * payload {value}": 2,
}


def run_mixes(cluster, names, calls):
    workload = mixes.Workload(items=4000)
    mixes.play(cluster, workload.initial_steps())
    for mix in names:
        for clients, share in (1, 0.2), (48, 1):
            mixes.play(cluster, workload.steps(mix, clients, calls * share))


def run_full_cache(cluster):
    """Reads pages that do not all fit, writes each after a miss, and then searches them."""
    generator = random.Random(1)
    words = (ROOT / "README.md").read_text().split()

    def page(number):
        rows = [{"id": number + row, "text": " ".join(generator.choices(words, k=12))}
                for row in range(2 + number % 40)]
        return json.dumps(rows)

    connections = [Connection(node.resp) for node in cluster.members]
    for batch in range(600):
        connection = connections[batch % len(connections)]
        numbers = [int(60_000 * generator.random() ** 3) for _ in range(100)]
        replies = connection.pipeline([("GET", f"page:{number}") for number in numbers])
        missed = [number for number, reply in zip(numbers, replies) if reply is None]
        writes = [("SET", f"page:{number}", page(number), "EX", 3600) for number in missed]
        mixes.check(replies + connection.pipeline(writes))
    for pattern in "Merkle", r"\w+ing cache":
        cluster.require("grep", "--count", pattern)


def run_swift_client(cluster):
    cluster.require(
        "bench", "--test", "get,set,delete", "--keys", 2000, "--rounds", 1, "--seconds", 1)


def train(size, flags, *steps):
    with Cluster("--gossip-preset", "local", *flags) as cluster:
        cluster.start(size)
        for step in steps:
            step(cluster)
        for node in cluster.members:
            if status := node.stop():
                raise Failure(f"{node} exited with {status}:\n{node.log()[-2000:]}")


if __name__ == "__main__":
    cache = ["--eviction", "s3fifo"]
    frameworks = list(mixes.MIXES.values())
    train(3, cache, lambda cluster: run_mixes(cluster, frameworks, 5000))
    train(6, cache, lambda cluster: run_mixes(cluster, frameworks, 2000))
    train(3, [], lambda cluster: run_mixes(cluster, [DATA_TYPES], 30_000), run_swift_client)
    train(3, [*cache, "--max-memory", "16m"], run_full_cache)
