"""Valkey or Redis as a baseline, and their load generator."""

import csv

from harness import HOST, Connection, Failure, ProcessGroup, free_port, require, wait_until


class Valkey(ProcessGroup):
    """Servers that take no snapshots. Like nodes, they have the ports `resp` and `rpc`."""

    def __init__(self, program="valkey-server"):
        super().__init__()
        self.program, self.members = program, []

    def add(self, *flags, port_flag="--port"):
        name, port = f"v{len(self.started) + 1}", free_port()
        (self.directory / name).mkdir()
        server = self.spawn(name, self.program, "--bind", HOST, port_flag, port, "--save", "",
                            "--dir", self.directory / name, *flags)
        server.resp = server.rpc = port
        self.members.append(server)
        wait_until(f"{name} listens", lambda: "Ready to accept" in server.log(), 30)
        return server

    def add_replicated(self, *flags):
        """Starts a primary with `flags`, and two asynchronous replicas."""
        primary = self.add("--repl-diskless-sync-delay", 0, *flags)
        for _ in range(2):
            self.add("--replicaof", HOST, primary.resp)
        # The stream to a replica begins only after its first acknowledgement.
        with Connection(primary.resp) as client:
            wait_until("the replicas are online",
                       lambda: client.call("INFO", "replication").count(b"state=online") == 2)
            if client.pipeline([("SET", "ready", 1), ("WAIT", 2, 30_000)]) != [b"OK", 2]:
                raise Failure("Valkey's replicas do not acknowledge writes")
        return self


def fill(server, keys):
    """Sets each key that the tests `get` and `set` of `benchmark` use."""
    with Connection(server.resp) as client:
        for start in range(0, keys, 1000):
            replies = client.pipeline([
                ("SET", f"key:{number:012}", f"{number:v<64}")
                for number in range(start, min(start + 1000, keys))])
            if replies != [b"OK"] * len(replies):
                raise Failure(f"cannot load {keys} keys")


def benchmark(server, depth, keys, requests, *arguments, program="valkey-benchmark"):
    """Runs one test, and returns its figures by names such as `rps` and `p99_latency_ms`.

    There are 50 connections and 64-byte values unless `arguments` change that. The word
    __rand_int__ stands for a random number of 12 digits below `keys`.
    """
    output = require(program, "-p", server.resp, "-P", depth, "-r", keys, "-n", requests, "-d", 64,
                     "--csv", *arguments, timeout=900)
    names, values = csv.reader(output.splitlines()[-2:])
    return dict(zip(names[1:], map(float, values[1:])))
