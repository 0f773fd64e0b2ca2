#!/usr/bin/env python3
"""Runs `grepvine bench`, which compares direct and proxied calls, on a new local cluster.

The nodes have the default settings, and share all cores with the client. Other flags than those
below go to `grepvine bench`, whose help describes the method.
"""

import subprocess

from harness import Cluster, Failure
from support import comparison


def measure(options, stack, _):
    cluster = stack.enter_context(Cluster())
    cluster.start(options.nodes)
    cluster.await_sync()
    if code := subprocess.call([str(word) for word in cluster.cli("bench", *options.flags)]):
        raise Failure(f"grepvine bench exited with code {code}")


if __name__ == "__main__":
    options, flags = comparison.argument_parser(__doc__, nodes=5).parse_known_args()
    options.flags = flags
    comparison.run(options, measure)
