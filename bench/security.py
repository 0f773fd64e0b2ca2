#!/usr/bin/env python3
"""Measures the cost of authorisation and of TLS. All servers run throughout, and share one core.

open, old      one node with security off; old is the binary OLD
user           one node that requires a login, and a user who may write only team/
plain3, old3   three nodes with security off, at QUORUM through one of them
tls3           the same with TLS on every connection, and the administrator's certificate
tls1, valkey   one node and Valkey, with TLS and a client certificate
"""

import functools

from harness import BINARY, require
from support import comparison
from support.comparison import medians, start_nodes
from support.valkey import Valkey, benchmark

TESTS = [("get", 1), ("set", 1), ("get", 16), ("set", 16)]
# The server, its baseline, and their commands with pipeline depths.
COMPARISONS = [
    ("user", "open", TESTS), ("tls3", "plain3", TESTS[3:]), ("tls1", "valkey", TESTS),
    ("open", "old", TESTS[2:]), ("plain3", "old3", TESTS[3:])]


def start_servers(stack, old):
    """Returns each cluster, followed by the flags of its client."""
    valkey = stack.enter_context(Valkey())
    tls, password = valkey.directory / "tls", valkey.directory / "password"
    require(BINARY, "certs", "create", tls)
    password.write_text("a password for the benchmark")
    with comparison.on_server_core():
        valkey.add(
            "--port", 0, "--tls-ca-cert-file", tls / "ca.pem", "--tls-cert-file", tls / "node.pem",
            "--tls-key-file", tls / "node-key.pem", port_flag="--tls-port")
    # This node's client uses no TLS; the certificate only serves to add the user.
    user = start_nodes(stack, BINARY, 1, "--tls", "accept", "--auth", "on", tls_dir=tls)
    user.require(
        "user", "add", "bench", "--role", "write", "--prefix", "team/", "--password-file", password)
    secure = ["--tls", "--cacert", tls / "ca.pem", "--cert", tls / "admin.pem",
              "--key", tls / "admin-key.pem"]
    servers = {
        "open": [start_nodes(stack, BINARY, 1)], "plain3": [start_nodes(stack, BINARY, 3)],
        "user": [user, "--user", "bench", "-a", password.read_text()],
        "tls1": [start_nodes(stack, BINARY, 1, tls_dir=tls), *secure],
        "tls3": [start_nodes(stack, BINARY, 3, tls_dir=tls), *secure],
        "valkey": [valkey, *secure]}
    if old:
        servers |= {"old": [start_nodes(stack, old, 1)], "old3": [start_nodes(stack, old, 3)]}
    return servers


def measure(options, stack, _):
    def load(test, depth, cluster, *flags, requests=None):
        requests = requests or options.requests * min(depth, 4)
        _, cpu, result = comparison.timed(
            cluster, benchmark, cluster.members[0], depth, options.keys, requests, "-c", 48, *flags,
            test, "team/__rand_int__", *["v" * 64] * (test == "set"))
        return result["rps"], cpu * 1e9 / requests

    print(f"\n{__doc__}", end="")
    servers, rows = start_servers(stack, options.old), []
    for server in servers.values():
        load("set", 16, *server, requests=10 * options.keys)
    for *pair, tests in COMPARISONS:
        for test in tests if pair[1] in servers else []:
            ours, theirs = comparison.alternate(options.rounds, {
                name: functools.partial(load, *test, *servers[name])
                for name in pair}).values()
            rows.append([*pair, *test, *map(round, medians(ours) + medians(theirs)),
                         comparison.with_range(comparison.ratios(ours, theirs))])
    comparison.print_table(
        f"48 connections, 64-byte values, {options.keys:,} keys, {options.rounds} rounds",
        ["server", "baseline", "", "pipeline", "ops/s", "CPU ns", "baseline", "CPU ns", "ratio"],
        rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(
        __doc__, has_old=True, rounds=7, keys=100_000, requests=100_000)
    comparison.run(parser.parse_args(), measure, "valkey-server", "valkey-benchmark")
