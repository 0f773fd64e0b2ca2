#!/usr/bin/env python3
"""Compares a grep through MCP with loading all documents from Valkey and matching them in Python.

    make bench ONLY=mcp-grep
    make bench ONLY=mcp-grep BENCH_FLAGS='--size 16384'

Both sides return the same keys, line numbers and lines. Grepvine is one node, or three nodes at
QUORUM, and is called through the official client. Valkey is one server, read by redis-py with
hiredis. The servers share one core, and the clients another. valkey-server must be on PATH.
"""

import asyncio
import collections
import contextlib
import itertools
import random
import re
import statistics
import string
import time

import mcp
import redis

from harness import BINARY, HOST, Failure
from support import comparison
from support.comparison import print_table
from support.valkey import Valkey

DOCUMENTS = 10_000
GOAL = 50
TRANSPORTS = ["stdio", "HTTP"]
WAYS = ["Valkey by line", "Valkey", *TRANSPORTS]
# A call without a pattern shows the cost of the client and the transport.
REFUSED = "refused call"
# Each query matches ten documents, with one line in each.
QUERIES = {
    "literal": "deadline exceeded", "regular expression": r"ticket-\d{4} (failed|timed out)",
    "ignoring case": "(?i)rollback plan"}


def make_documents(size):
    """Returns notes of about `size` bytes, whose words have the frequencies of Zipf's law."""
    generator = random.Random(1)
    words = [
        "".join(generator.choices(string.ascii_lowercase, k=generator.randint(2, 9)))
        for _ in range(20_000)]
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(words) + 1)))
    documents = {}
    for number in range(DOCUMENTS):
        chosen = generator.choices(words, cum_weights=weights, k=size * 10 // 65)
        lines = [" ".join(chosen[start:start + 10]) for start in range(0, len(chosen), 10)]
        planted = ["deadline exceeded", f"ticket-{number:04} failed", "Rollback Plan"]
        if number % 1000 < len(planted):
            lines[generator.randrange(len(lines))] += " " + planted[number % 1000]
        documents[f"notes/{number:05}.md"] = "\n".join(lines) + "\n"
    return documents


def load(port, documents):
    with redis.Redis(HOST, port) as client:
        items = list(documents.items())
        for start in range(0, len(items), 200):
            pipeline = client.pipeline(transaction=False)
            for key, value in items[start:start + 200]:
                pipeline.set(key, value)
            pipeline.execute()


def scan_and_match(client, pattern, splits_all=False):
    """Searches as quickly as plain Python can: only a matching document is split into lines.

    With `splits_all` it matches every line, which is the obvious way. The goals do not use that.
    """
    search, cursor, hits = re.compile(pattern.encode()).search, None, []
    while cursor != 0:
        cursor, keys = client.scan(cursor or 0, match="notes/*", count=1000)
        for key, value in zip(keys, client.mget(keys) if keys else []):
            if splits_all or search(value):
                hits += [
                    (key.decode(), number, line.decode())
                    for number, line in enumerate(value.split(b"\n"), 1) if search(line)]
    return sorted(hits)


async def grep(client, pattern):
    result = await client.call_tool("grep", {"pattern": pattern, "prefix": "notes/"})
    if result.is_error or not result.structured_content["complete"]:
        raise Failure(result.content[0].text)
    return [
        (document["key"], line["line"], line["text"])
        for document in result.structured_content["documents"] for line in document["lines"]]


async def compare(rounds, valkey, node):
    """Returns the median seconds of each query and of a refused call, by way of searching."""
    command = mcp.StdioServerParameters(command=BINARY, args=["mcp", "--server", node.address])
    times = collections.defaultdict(list)

    @contextlib.contextmanager
    def timed(*name):
        start = time.perf_counter()
        yield
        times[name].append(time.perf_counter() - start)

    async with mcp.Client(command) as stdio, mcp.Client(f"http://{HOST}:{node.http}/mcp") as http:
        for _, (name, pattern) in itertools.product(range(rounds), QUERIES.items()):
            with timed(name, "Valkey by line"):
                scan_and_match(valkey, pattern, splits_all=True)
            with timed(name, "Valkey"):
                expected = scan_and_match(valkey, pattern)
            for transport, client in zip(TRANSPORTS, (stdio, http)):
                for _ in range(5):
                    with timed(name, transport):
                        hits = await grep(client, pattern)
                    if hits != expected or not hits:
                        raise Failure(f"the results of {pattern} differ: {hits} and {expected}")
                with timed(REFUSED, transport):
                    await client.call_tool("grep", {})
    return {name: statistics.median(samples) for name, samples in times.items()}


def measure(options, stack, goals):
    documents = make_documents(options.size)
    megabytes = sum(map(len, documents.values())) / 1e6
    with comparison.on_server_core():
        port = stack.enter_context(Valkey()).add().resp
    load(port, documents)
    valkey = stack.enter_context(redis.Redis(HOST, port))
    for count, nodes in [(1, "one node"), (3, "three nodes")]:
        with contextlib.ExitStack() as servers:
            cluster = comparison.start_nodes(servers, BINARY, count)
            load(cluster.members[0].resp, documents)
            comparison.await_indexes(cluster)
            times = asyncio.run(compare(options.rounds, valkey, cluster.members[0]))
        print_table(
            f"Median milliseconds for {DOCUMENTS:,} documents ({megabytes:.0f} MB) on {nodes}",
            ["query", *WAYS],
            [[name, *(f"{times[name, way] * 1000:.2f}" if (name, way) in times else ""
                      for way in WAYS)] for name in [*QUERIES, REFUSED]])
        for transport, name in itertools.product(TRANSPORTS, QUERIES):
            ratio = times[name, "Valkey"] / times[name, transport]
            goals.at_least(f"times faster: {nodes}, {transport}, {name}", ratio, GOAL)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__)
    parser.add_argument("--size", type=int, default=4096, help="bytes in each document")
    parser.add_argument("--rounds", type=int, default=11)
    comparison.run(parser.parse_args(), measure, "valkey-server")
