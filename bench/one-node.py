#!/usr/bin/env python3
"""Compares one node with valkey-server if that is on PATH, and else with redis-server.

The servers share one core, and the load generator runs on another. Flags are passed to
`grepvine bench`.
"""

import shutil

from harness import BINARY, HOST, require
from support import comparison
from support.valkey import Valkey

PEER = "valkey-server" if shutil.which("valkey-server") else "redis-server"


def measure(options, stack, _):
    with comparison.on_server_core():
        redis = stack.enter_context(Valkey(PEER)).add()
    [node] = comparison.start_nodes(stack, BINARY, 1, "--replicas", 1, "--max-memory", "2g").members
    print(f"\n== one server: {PEER} on {redis.resp}, then grepvine on {node.resp}")
    print(require(
        BINARY, "bench", "--resp", f"{HOST}:{redis.resp},{HOST}:{node.resp}",
        "--server-pid", f"{redis.process.pid},{node.process.pid}", "--pipeline", "1,16,64",
        *options.flags, timeout=900))


if __name__ == "__main__":
    arguments, arguments.flags = comparison.argument_parser(__doc__).parse_known_args()
    comparison.run(arguments, measure, PEER)
