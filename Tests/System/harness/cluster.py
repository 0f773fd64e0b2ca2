"""Grepvine nodes and clusters."""

import collections
import contextlib
import http.client
import itertools
import os
import pathlib
import re
import ssl

from .processes import (
    HOST, TIMEOUT, Failure, Pending, Process, ProcessGroup, every, free_port, require, run,
    wait_until)

ROOT = pathlib.Path(__file__).resolve().parents[3]
BINARY = os.path.abspath(os.environ.get("GREPVINE_BINARY", ROOT / ".build/release/grepvine"))


class Node(Process):
    """A `grepvine serve` process. `rpc`, `resp` and `http` are the ports of its first core.

    With `tls_dir`, the node requires TLS, and commands use the administrator's certificate.
    `host` is the address at which other nodes and commands reach it.
    """

    def __init__(self, name, directory, *flags, binary=BINARY, cores=1, persistent=False,
                 tls_dir=None, host=HOST, ports=None, **options):
        self.binary, self.cores = binary, cores
        self.rpc, self.resp, self.http = ports or (free_port(cores) for _ in range(3))
        self.address = f"{host}:{self.rpc}"
        self.url = f"{'https' if tls_dir else 'http'}://{HOST}:{self.http}"
        self.tls_flags = ["--tls-dir", os.path.abspath(tls_dir)] if tls_dir else []
        self.tls = tls_dir and ssl.create_default_context(cafile=f"{tls_dir}/ca.pem")
        super().__init__(name, directory, [
            binary, "serve", "--name", name, "--port", self.rpc, "--resp-port", self.resp,
            "--http-port", self.http, *self.tls_flags, *flags], **options)
        if cores > 1:
            self.command += ["--cores", cores]
        if persistent:
            self.command += ["--data", self.data]

    def cli(self, *arguments):
        """Returns the command line that runs `grepvine ARGUMENTS` against this node."""
        return [self.binary, *arguments, "--server", self.address, *self.tls_flags]

    def run(self, *arguments, **options):
        return run(*self.cli(*arguments), **options)

    def require(self, *arguments, **options):
        return require(*self.cli(*arguments), **options)

    def create_token(self, role, *flags):
        return self.require("token", "create", "--role", role, *flags).strip()

    def connect_http(self, core=0):
        port = self.http + core
        if self.tls:
            return http.client.HTTPSConnection(HOST, port, timeout=TIMEOUT, context=self.tls)
        return http.client.HTTPConnection(HOST, port, timeout=TIMEOUT)

    def request(self, method, target, body=None, headers=None, core=0):
        """Returns the status, the headers and the body of a response."""
        with contextlib.closing(self.connect_http(core)) as connection:
            connection.request(method, target, body, headers or {})
            response = connection.getresponse()
            return response.status, response.headers, response.read()

    def get(self, target, **options):
        """Returns the text of a response that must have status 200."""
        status, _, body = self.request("GET", target, **options)
        if status != 200:
            raise Failure(f"GET {target} from {self.name} returned {status}: {body[:1000]}")
        return body.decode()

    def metrics(self):
        """Returns the sums over all cores, by names such as `members{state="alive"}`."""
        totals = collections.Counter()
        for core in range(self.cores):
            text = self.get("/metrics", core=core)
            for name, value in re.findall(r"^grepvine_(\S+) (\S+)$", text, re.M):
                totals[name] += float(value)
        return dict(totals)

    def is_ready(self):
        """Returns True, or a `Pending` with the node's answer. Fails if the node has exited."""
        self.require_running()
        for core in range(self.cores):
            try:
                status, _, body = self.request("GET", "/readyz", core=core)
            except OSError as error:
                return Pending(f"{self.name} does not answer /readyz: {error}")
            if status != 200:
                return Pending(f"{self.name} answers /readyz with {status} {body.decode()}")
        return True

    def is_healthy(self, *flags):
        """Returns True, or a `Pending` with the node's status. Fails if the node has exited."""
        self.require_running()
        code, output = self.run("status", *flags)
        return code == 0 or Pending(f"the status of {self.name} exits with {code}:\n{output}")


class Cluster(ProcessGroup):
    """Nodes n1, n2, … with the same flags. `options` are those of `Node`.

    Call `forget` when a member is no longer expected to answer.
    """

    def __init__(self, *flags, directory=None, timeout=TIMEOUT, **options):
        super().__init__(directory)
        self.flags, self.timeout, self.options = flags, timeout, options
        self.members = []
        self.numbers = itertools.count(1)

    def create(self, count, *flags, **options):
        """Returns new members, which join or form the cluster once they are passed to `launch`."""
        nodes = [
            Node(f"n{next(self.numbers)}", self.directory, *self.flags, *flags,
                 **self.options | options)
            for _ in range(count)]
        for node in nodes:
            if self.members:
                node.command += ["--seeds", self.addresses()]
            elif count > 1:
                node.command += ["--seeds", self.addresses(nodes), "--expect", count]
        self.members = self.members + nodes
        return nodes

    def add(self, count, *flags, **options):
        """Starts nodes that join the cluster, or form it if it has no members. Does not wait."""
        return [self.launch(node) for node in self.create(count, *flags, **options)]

    def start(self, count, *flags, **options):
        """Adds nodes, waits until the cluster is healthy, and returns the new nodes."""
        nodes = self.add(count, *flags, **options)
        self.await_healthy()
        return nodes

    def forget(self, node):
        # The list is replaced, because other threads may be iterating over it.
        self.members = [each for each in self.members if each is not node]

    def addresses(self, nodes=None):
        return ",".join(node.address for node in nodes or self.members)

    def cli(self, *arguments):
        """Returns the command line that runs `grepvine ARGUMENTS` against any member."""
        first = self.members[0]
        return [first.binary, *arguments, "--server", self.addresses(), *first.tls_flags]

    def run(self, *arguments):
        return run(*self.cli(*arguments), timeout=self.timeout + 10)

    def require(self, *arguments):
        return require(*self.cli(*arguments), timeout=self.timeout + 10)

    def require_running(self):
        """Fails if a member has exited, which would keep the others from becoming healthy."""
        for node in self.members:
            node.require_running()

    def await_ready(self):
        """Waits until all members are ready."""
        def are_ready():
            self.require_running()
            return every(Node.is_ready, self.members)

        wait_until("all members are ready", are_ready, self.timeout)

    def await_healthy(self):
        """Waits until all members are ready, have no partitions to move and report no problem."""
        def is_healthy(node):
            self.require_running()
            return node.is_healthy()

        self.await_ready()
        for node in self.members:
            wait_until(f"{node} is healthy", lambda: is_healthy(node), self.timeout)
            # The command waits for seconds, even if nothing moves.
            if "nothing is moving" not in node.require("topology"):
                node.require("topology", "--wait", timeout=self.timeout)

    def await_members(self):
        """Waits until each member is ready, and has a topology of `members` without moves.

        Unlike `await_healthy`, this tolerates other problems, such as full memory.
        """
        def is_settled(node):
            if not (readiness := node.is_ready()):
                return readiness
            metrics = node.metrics()
            moves = metrics["rebalance_remaining_moves"]
            # Each core is a member, and each core reports all members.
            members = metrics["topology_members"] / node.cores**2
            return (not moves and members == len(self.members)) or Pending(
                f"{node} reports {members:g} members and {moves:g} moves")

        def are_settled():
            self.require_running()
            return every(is_settled, self.members)

        wait_until(f"the cluster has {len(self.members)} members and no moves", are_settled,
                   self.timeout, pause=0.25)

    def await_sync(self):
        """Waits until all earlier writes have reached all of their replicas."""
        self.require("await-sync", "--timeout", f"{self.timeout}s")
