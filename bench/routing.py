#!/usr/bin/env python3
"""Runs `grepvine bench`, which compares direct and proxied calls, on a new local cluster.

The nodes have the default settings, and share all cores with the client. Other flags than those
below go to `grepvine bench`, whose help describes the method. On five nodes, the p95 latency of
direct increments and deletes must be at least 25 % below that of proxied ones.
"""

import re
import subprocess

from harness import Cluster, Failure
from support import comparison

GOAL_NODES, GOAL_PERCENT = 5, -25
# The test, the concurrent calls and the change of the p95 in a row that compares both modes.
GOAL_ROW = re.compile(r"^(incr|delete) +(\d+) .* ([-+]?\d+)%$", re.M)


def measure(options, stack, goals):
    cluster = stack.enter_context(Cluster())
    cluster.start(options.nodes)
    cluster.await_sync()
    command = cluster.cli("bench", "--test", options.test, *options.flags)
    result = subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, text=True)
    print(result.stdout, end="")
    if result.returncode:
        raise Failure(f"grepvine bench exited with code {result.returncode}")
    if options.nodes == GOAL_NODES:
        for test, calls, change in GOAL_ROW.findall(result.stdout):
            goals.at_most(f"{test}, {calls} calls: change of p95 (%)", int(change), GOAL_PERCENT)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, nodes=GOAL_NODES)
    parser.add_argument("--test", default="get,set,incr,delete", help="default %(default)s")
    options, flags = parser.parse_known_args()
    options.flags = flags
    comparison.run(options, measure)
