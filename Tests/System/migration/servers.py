"""Real Redis and Valkey servers on loopback, and the command that copies them."""

import os
import pathlib
import subprocess

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from harness import BINARY, HOST, Process, free_port, installing, wait_until

CONDA_FORGE = {
    "redis-6": ("redis-server", "6.2"), "redis": ("redis-server", "8.8"),
    "valkey": ("valkey-server", "9.1")}


def connect(port, **options):
    """Returns a client that returns replies as they are, and repeats no command."""
    client = redis.Redis(
        HOST, port, protocol=2, socket_timeout=120, retry=Retry(NoBackoff(), 0), **options)
    client.response_callbacks.clear()
    return client


def program(kind):
    if kind in CONDA_FORGE:
        return installing.conda_forge(*CONDA_FORGE[kind])
    # Debian's server is this program under another name. Its own package would start a service.
    installing.debian("redis-tools")
    return "redis-check-rdb"


class Server(Process):
    """A server of the kind "redis-debian", or of one in CONDA_FORGE."""

    def __init__(self, kind, *flags):
        self.port, self.bus = free_port(), free_port()
        self.url = f"redis://{HOST}:{self.port}"
        if "--cluster-enabled" in flags:
            flags += ("--cluster-port", self.bus)
        command = ["redis-server", "--port", self.port, "--dir", self.port, "--save", "", *flags]
        super().__init__(str(self.port), pathlib.Path.cwd(), command, executable=program(kind))
        self.client = connect(self.port)
        self.ask = self.client.execute_command

    def start(self):
        self.data.mkdir()
        super().start()
        wait_until("the source answers", self.answers)

    def answers(self):
        try:
            return self.ask("PING")
        except redis.ConnectionError:
            return False

    def info(self, name):
        lines = self.ask("INFO", "everything").decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line).get(name, "")


def source_cluster(group, kind):
    """Returns three primaries and a replica of the first."""
    flags = ["--cluster-enabled", "yes", "--cluster-require-full-coverage", "no",
             "--repl-diskless-sync-delay", 0, "--cluster-node-timeout", 60000]
    servers = [group.launch(Server(kind, *flags)) for _ in range(4)]
    for index, slots in enumerate([(0, 5460), (5461, 10922), (10923, 16383)]):
        servers[index].ask("CLUSTER", "SET-CONFIG-EPOCH", index + 1)
        servers[index].ask("CLUSTER", "ADDSLOTSRANGE", *slots)
    for server in servers:
        server.id = server.ask("CLUSTER", "MYID")
        for other in set(servers) - {server}:
            server.ask("CLUSTER", "MEET", HOST, other.port, other.bus)
    wait_until("the source cluster is formed", lambda: all(
        len(each.ask("CLUSTER", "SLOTS")) == 3 and b"state:ok" in each.ask("CLUSTER", "INFO")
        for each in servers))
    servers[3].ask("CLUSTER", "REPLICATE", servers[0].id)
    wait_until("the replica is in sync", lambda: servers[3].info("master_link_status") == "up")
    return servers


class Copy(Process):
    """A `grepvine import --from`."""

    def __init__(self, node, url, *flags, **variables):
        super().__init__(
            "copy", pathlib.Path.cwd(),
            [BINARY, "import", "--from", url, "--server", node.address, *flags],
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=os.environ | variables)

    def ends(self, code):
        """Waits for this exit code, and sets `output` and `errors`."""
        self.output, self.errors = self.process.communicate(timeout=600)
        assert self.wait() == code, f"exit code {self.wait()}\n{self.output}{self.errors[-3000:]}"
        return self
