#!/usr/bin/env python3
"""Measures grep at QUORUM against ONE on three nodes, and fails if a result at QUORUM is wrong.

First the replicas agree, and then one has missed a new version of every document.
"""

from harness import Cluster, Failure
from support import comparison


def measure(options, stack, goals):
    def write(*states):
        lines = "".join(
            f'{{"id":"{n:08}","state":"{states[n % len(states)]}","text":"{0:0150}"}}\n'
            for n in range(options.documents))
        writer.require("import", "-", "--prefix", "doc/", "--key", "id", input=lines, timeout=900)

    def expect(pattern, count):
        code, keys = reader.run(
            "grep", "-l", "--consistency", "quorum", "--timeout", "5m", pattern, timeout=310)
        if (found := keys.count("doc/")) != count or code not in (0, 1):
            raise Failure(f"'{pattern}' found {found} of {count} documents, with exit code {code}")

    def compare(title, pattern):
        for level in "one", "quorum":
            print(f"== {title}, at {level}")
            print(reader.require(
                "bench", "--seconds", 2, "--consistency", level, "--grep", "absent",
                "--grep", '"id":"0000000', "--grep", pattern, timeout=900))

    # Without hints, repair and failure detection, a replica that has missed writes stays behind.
    reader, stale, writer = stack.enter_context(Cluster(
        "--enable-chaos", "--hints-memory", 0, "--repair-interval", "10m",
        "--gossip-probe-interval", "60s")).start(3)
    write("old")
    expect("old", options.documents)
    compare("replicas agree", "old")
    stale.require("chaos", "partition", "--peer", writer.name)
    write("new", "gone")
    expect("old", 0)
    expect("new", (options.documents + 1) // 2)
    compare("one replica is behind", "old|new")
    disputed = sum(node.metrics()["grep_disputed_hits_total"] for node in (reader, stale, writer))
    goals.at_least("disputed keys, as a replica was behind", disputed, 1)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, documents=1_000_000)
    comparison.run(parser.parse_args(), measure)
