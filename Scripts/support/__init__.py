"""Nodes on loopback, checks and deadlines for the test programs in Scripts."""

import contextlib
import http.client
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import traceback

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
BINARY = os.path.abspath(os.environ.get("GREPVINE_BINARY", ".build/release/grepvine"))
failures = []


def check(condition, claim, detail=""):
    print(f"ok  {claim}" if condition else f"FAILED: {claim}\n{detail}", flush=True)
    if not condition:
        failures.append(claim)


def run_checks(name, body):
    """Calls `body` in an empty directory, which is kept if a check fails or `body` raises."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    directory, earlier = tempfile.mkdtemp(prefix=f"grepvine-{name}-"), len(failures)
    os.chdir(directory)
    try:
        body()
    except Exception:
        check(False, f"{name} runs to its end", traceback.format_exc())
    os.chdir("/")
    if len(failures) == earlier:
        shutil.rmtree(directory)
    else:
        print(f"the logs are in {directory}")


def finish():
    """Exits with code 1 if a check has failed, and otherwise with 0."""
    sys.exit(f"{len(failures)} checks failed" if failures else 0)


def wait_until(what, condition, timeout=60):
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {what}")
        time.sleep(0.1)


def run(*command, timeout=60, **options):
    """Returns the exit code of a command, and its output followed by its errors if it failed."""
    done = subprocess.run(
        [str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True,
        timeout=timeout, **options)
    return done.returncode, done.stdout + (done.stderr if done.returncode else "")


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def free_port_pairs(count):
    """Returns free ports whose successors are free too, for a process with two cores."""
    def is_free(port):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return True

    ports = free_ports(count + 20)
    return [port for port in ports if port + 1 not in ports and is_free(port + 1)][:count]


class Node:
    """One `grepvine serve` process. It logs to NAME.log in the current directory.

    With `tls_dir`, the node requires TLS, and `tool` uses the administrator's certificate.
    """

    def __init__(self, name, ports, flags, tls_dir=None):
        self.name, (self.rpc, self.resp, self.http), self.flags = name, ports, flags
        self.url = f"{'https' if tls_dir else 'http'}://127.0.0.1:{self.http}"
        self.tls_flags = ["--tls-dir", tls_dir] if tls_dir else []
        self.tls = tls_dir and ssl.create_default_context(cafile=f"{tls_dir}/ca.pem")
        self.process = None

    def start(self):
        """Starts the node, or starts it again after `kill`."""
        with open(f"{self.name}.log", "a") as log:
            self.process = subprocess.Popen(
                [BINARY, "serve", "--name", self.name, "--port", str(self.rpc),
                 "--resp-port", str(self.resp), "--http-port", str(self.http), *self.flags,
                 *self.tls_flags],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait(timeout=30)

    def is_ready(self):
        try:
            return self.request("GET", "/readyz")[0] == 200
        except OSError:
            return False

    def tool(self, *arguments, **options):
        """Runs the command line against this node; returns the exit code and the output."""
        return run(
            BINARY, *arguments, "--server", f"127.0.0.1:{self.rpc}", *self.tls_flags, **options)

    def request(self, method, target, body=None, headers=None):
        """Returns the status, the headers and the body of a response."""
        connection = (
            http.client.HTTPSConnection("127.0.0.1", self.http, timeout=60, context=self.tls)
            if self.tls else http.client.HTTPConnection("127.0.0.1", self.http, timeout=60))
        try:
            connection.request(method, target, body, headers or {})
            response = connection.getresponse()
            return response.status, response.headers, response.read()
        finally:
            connection.close()


class Redis:
    """A connection to the Redis port of a node."""

    def __init__(self, node):
        self.socket = socket.create_connection(("127.0.0.1", node.resp), timeout=60)
        self.replies = self.socket.makefile("rb")

    def pipeline(self, commands):
        """Sends commands whose replies are single lines, and returns those."""
        self.socket.sendall("".join(f"{command}\r\n" for command in commands).encode())
        return [self.replies.readline().strip().decode() for _ in commands]


class Cluster:
    """Three ready nodes, as a context manager: `with Cluster("--max-memory", "1GB") as nodes`."""

    def __init__(self, *flags, tls_dir=None):
        ports = free_ports(9)
        seeds = ",".join(f"127.0.0.1:{port}" for port in ports[::3])
        flags = ["--seeds", seeds, "--expect", "3", "--gossip-preset", "local", *flags]
        self.nodes = [Node(f"n{i + 1}", ports[3 * i:3 * i + 3], flags, tls_dir) for i in range(3)]

    def __enter__(self):
        try:
            for node in self.nodes:
                node.start()
            wait_until("the nodes are ready", lambda: all(map(Node.is_ready, self.nodes)))
            wait_until("the cluster is healthy", lambda: self.nodes[0].tool("status")[0] == 0)
        except BaseException:
            self.__exit__()
            raise
        return self.nodes

    def __exit__(self, *_):
        for node in self.nodes:
            node.kill()
