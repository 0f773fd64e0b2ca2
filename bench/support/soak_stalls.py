"""Clients of the soak test that stop reading. Each is a context manager that disconnects it."""

import contextlib

PAYLOAD = b"v" * 100_000


@contextlib.contextmanager
def pipeline(cluster, node):
    with cluster.connect(node) as connection:
        connection.send([("SET", "stall", PAYLOAD, "EX", 60), *[("GET", "stall")] * 60])
        yield


@contextlib.contextmanager
def subscriber(cluster, node):
    with cluster.connect(node) as connection:
        connection.call("SUBSCRIBE", "stall")
        with cluster.connect(node) as publisher:
            publisher.pipeline([("PUBLISH", "stall", b"%d" % n + PAYLOAD) for n in range(60)])
        yield


@contextlib.contextmanager
def follower(cluster, node):
    with cluster.request(node, "/v1/changes?values&prefix=stall/"), cluster.connect(node) as writer:
        writer.pipeline([("SET", f"stall/{n}", PAYLOAD, "EX", 20) for n in range(60)])
        yield


STALLS = pipeline, subscriber, follower


def client_memory(node):
    return sum(size for name, size in node.metrics().items() if "client_memory_bytes{" in name)
