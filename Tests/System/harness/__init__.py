"""Clusters of real processes on loopback, for the system tests and the benchmarks.

    with Cluster("--max-memory", "1g") as cluster:
        first, second, third = cluster.start(3)
        first.require("set", "key", "value")
        third.kill()
        assert call(second.resp, "GET", "key") == b"value"

The harness uses only the standard library. GREPVINE_BINARY names the binary.
"""

from .cluster import BINARY, ROOT, Cluster, Node
from .processes import (
    HOST, TIMEOUT, Failure, Pending, Process, ProcessGroup, every, free_port, repeating, require,
    run, wait_until)
from .resp import Connection, ReplyError, call, encode
