"""Server processes on loopback, and bulk access to their keys, for the benchmark programs."""

import binascii
import collections
import datetime
import itertools
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request

HOST = "127.0.0.1"
SLOTS = 16384
DEFAULT_BINARY = os.environ.get("GREPVINE_BINARY", ".build/release/grepvine")

# Below the ephemeral ports, so that no client takes the port of a node that is restarting.
_ports = itertools.count(int(os.environ.get("BENCH_PORT", 19300)))


class Failure(Exception):
    """A step that did not complete, so that its scenario cannot continue."""


def free_ports(count):
    """Returns the first of `count` consecutive unused ports."""
    unused = 0
    for port in _ports:
        with socket.socket() as probe:
            try:
                probe.bind((HOST, port))
                unused += 1
            except OSError:
                unused = 0
        if unused == count:
            return port - count + 1


def wait_until(what, limit, condition, pause=0.1):
    """Polls until `condition` returns a true value, and returns that value."""
    deadline = time.monotonic() + limit
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise Failure(f"timed out after {limit} s waiting until {what}")
        time.sleep(pause)
    return value


def megabytes(count):
    return f"{count / 1e6:.1f} MB"


class Server:
    """A server process with a directory and a log. It can be started again after `kill`."""

    def __init__(self, name, scratch):
        self.name = name
        self.directory = f"{scratch}/{name}"
        self.log_path = f"{scratch}/{name}.log"
        self.command = self.process = None

    def start(self):
        with open(self.log_path, "a") as log:
            self.process = subprocess.Popen(
                self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def log(self):
        with open(self.log_path, errors="replace") as log:
            return log.read()

    def resident_bytes(self):
        with open(f"/proc/{self.process.pid}/status") as status:
            return int(re.search(r"VmRSS:\s+(\d+)", status.read()).group(1)) << 10

    def disk_bytes(self):
        # du fails, but still prints the total, if the server deletes a file meanwhile.
        usage = subprocess.run(["du", "-sk", self.directory], capture_output=True).stdout
        return int(usage.split()[0]) << 10

    def cpu_seconds(self):
        with open(f"/proc/{self.process.pid}/stat") as stat:
            fields = stat.read().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Cluster:
    """A set of servers. On exit it stops only the processes that it started."""

    def __init__(self):
        self.scratch = tempfile.mkdtemp(prefix="grepvine-bench-")
        self.members = []
        self.started = []
        self.keeps_logs = False

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        for server in self.started:
            if error and server.process.poll() is not None:
                print(f"{server.name} exited with {server.process.poll()}", file=sys.stderr)
            server.kill()
            shutil.rmtree(server.directory, ignore_errors=True)
        if error or self.keeps_logs:
            print(f"the logs are in {self.scratch}", file=sys.stderr)
        else:
            shutil.rmtree(self.scratch)

    def launch(self, server):
        server.start()
        self.started.append(server)
        self.members = self.members + [server]

    def forget(self, server):
        self.members = [each for each in self.members if each is not server]


class Node(Server):
    """A `grepvine serve` process. Its metrics are summed over its cores."""

    def __init__(self, name, scratch, cores):
        super().__init__(name, scratch)
        self.cores = cores
        self.rpc, self.resp, self.http = (free_ports(cores) for _ in range(3))

    def get(self, path, core=0):
        url = f"http://{HOST}:{self.http + core}{path}"
        with urllib.request.urlopen(url, timeout=10) as response:
            return response.read().decode()

    def is_ready(self):
        if self.process.poll() is not None:
            raise Failure(f"{self.name} exited with {self.process.poll()}: {self.log()[-1000:]}")
        try:
            return all(self.get("/readyz", core) for core in range(self.cores))
        except OSError:
            return False

    def metrics(self):
        totals = collections.Counter()
        for core in range(self.cores):
            text = self.get("/metrics", core)
            for name, value in re.findall(r"^grepvine_(\S+) (\S+)$", text, re.M):
                totals[name] += float(value)
        return dict(totals)

    def event_times(self, event):
        """Returns when the node logged this event, in seconds since 1970."""
        lines = re.findall(rf'^{{.*"event":"{event}".*}}$', self.log(), re.M)
        return [
            datetime.datetime.strptime(json.loads(line)["time"], "%Y-%m-%dT%H:%M:%S.%f%z")
            .timestamp()
            for line in lines]


class GrepvineCluster(Cluster):
    """Grepvine processes, which by default route Redis clients as Redis Cluster does."""

    def __init__(self, binary, *flags, cores=1, persistent=True, timeout=300, resp_mode="cluster"):
        super().__init__()
        self.binary, self.flags, self.cores = binary, flags, cores
        self.persistent, self.timeout, self.resp_mode = persistent, timeout, resp_mode

    def add(self, count):
        """Starts processes that join the cluster, or that form it if it has no members."""
        first = len(self.started) + 1
        nodes = [Node(f"n{first + n}", self.scratch, self.cores) for n in range(count)]
        joining = []
        if self.members:
            joining = ["--seeds", self.addresses()]
        elif count > 1:
            joining = ["--seeds", self.addresses(nodes), "--expect", str(count)]
        for node in nodes:
            node.command = [
                self.binary, "serve", "--name", node.name, "--port", str(node.rpc),
                "--resp-port", str(node.resp), "--http-port", str(node.http),
                "--resp-mode", self.resp_mode, "--cores", str(self.cores), "--log-format", "json",
                *(["--data", node.directory] if self.persistent else []), *joining, *self.flags]
            self.launch(node)
        return nodes

    def addresses(self, nodes=None):
        return ",".join(f"{HOST}:{node.rpc}" for node in nodes or self.members)

    def run(self, *args, via=None):
        """Runs a command of the binary against the members, or against those in `via`."""
        try:
            return subprocess.run(
                [self.binary, *map(str, args), "--server", self.addresses(via)],
                stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=self.timeout)
        except subprocess.TimeoutExpired as error:
            raise Failure(str(error)) from None

    def require(self, *args, via=None):
        done = self.run(*args, via=via)
        if done.returncode:
            raise Failure(
                f"grepvine {' '.join(map(str, args))} exited with {done.returncode}:"
                f" {done.stdout[-500:]}{done.stderr[-500:]}")
        return done.stdout

    def await_members(self):
        """Waits until all members are ready, know each other and have nothing left to move."""
        def is_settled(node):
            if not node.is_ready():
                return False
            metrics = node.metrics()
            return (metrics["topology_members"] == len(self.members) * self.cores**2
                    and metrics["rebalance_remaining_moves"] == 0)

        wait_until(
            f"the cluster has {len(self.members)} members and no moves", self.timeout,
            lambda: all(map(is_settled, self.members)), pause=0.25)
        self.require("topology", "--wait")

    def await_sync(self):
        self.require("await-sync", "--timeout", f"{self.timeout}s")


class ReplyError(str):
    """An error reply of the Redis protocol."""


def encode(*args):
    parts = [arg if isinstance(arg, bytes) else str(arg).encode() for arg in args]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(p), p) for p in parts)


def slot_of(key):
    """The hash slot of a key that has no hash tag."""
    return binascii.crc_hqx(key, 0) % SLOTS


class Connection:
    """A blocking connection for the Redis protocol."""

    def __init__(self, port):
        self.socket = socket.create_connection((HOST, port), timeout=60)
        self.reader = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.reader.close()
        self.socket.close()

    def reply(self):
        line = self.reader.readline()
        if not line:
            raise Failure("a server closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind == b"$":
            return None if rest == b"-1" else self.reader.read(int(rest) + 2)[:-2]
        if kind == b"*":
            return [self.reply() for _ in range(int(rest))]
        return int(rest) if kind == b":" else ReplyError(rest.decode()) if kind == b"-" else rest


def call(port, *args):
    """Sends one command on a new connection and returns its reply."""
    with Connection(port) as connection:
        connection.socket.sendall(encode(*args))
        reply = connection.reply()
    if isinstance(reply, ReplyError):
        raise Failure(f"{' '.join(map(str, args))} failed: {reply}")
    return reply


def slot_ports(port):
    """Returns the port of the primary of each slot."""
    ports = [None] * SLOTS
    for first, last, primary, *_ in call(port, "CLUSTER", "SLOTS"):
        ports[first:last + 1] = [primary[1]] * (last - first + 1)
    if None in ports:
        raise Failure(f"CLUSTER SLOTS leaves out {ports.count(None)} slots")
    return ports


def for_each_key(port, keys, command, depth=200):
    """Sends `command(key)` for each key to a cluster at rest. Yields keys and replies."""
    ports, groups = slot_ports(port), collections.defaultdict(list)
    for key in keys:
        groups[ports[slot_of(key)]].append(key)
    for primary, group in groups.items():
        with Connection(primary) as connection:
            for start in range(0, len(group), depth):
                batch = group[start:start + depth]
                connection.socket.sendall(b"".join(encode(*command(key)) for key in batch))
                for key in batch:
                    yield key, connection.reply()


def store(port, keys, value_of):
    for key, reply in for_each_key(port, keys, lambda key: (b"SET", key, value_of(key))):
        if reply != b"OK":
            raise Failure(f"SET {key.decode()} failed: {reply}")


def fetch(port, keys):
    return for_each_key(port, keys, lambda key: (b"GET", key))
