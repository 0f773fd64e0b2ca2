#!/usr/bin/env python3
"""Runs `grepvine bench`, which compares direct and proxied calls, on a new local cluster.

The nodes have the default settings, and share all cores with the client. Other flags than those
below go to `grepvine bench`, whose help describes the method. The run fails only if a call
fails or a reply is wrong.
"""

import subprocess

from harness import Cluster, Failure
from support import comparison


def measure(options, stack, goals):
    cluster = stack.enter_context(Cluster())
    cluster.start(options.nodes)
    cluster.await_sync()
    command = cluster.cli("bench", "--test", options.test, *options.flags)
    result = subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, text=True)
    print(result.stdout, end="")
    if result.returncode:
        raise Failure(f"grepvine bench exited with code {result.returncode}")


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, nodes=5)
    parser.add_argument("--test", default="get,set,delete,incr", help="default %(default)s")
    options, flags = parser.parse_known_args()
    options.flags = flags
    comparison.run(options, measure)
