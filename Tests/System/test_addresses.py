"""Nodes find their peers, and clients the nodes that can serve them."""

import json
import signal
import socket

import pytest

from harness import BINARY, HOST, Node, every, free_port, require, wait_until


class Hosts:
    """The only source of host names for the commands that start with `prefix`."""

    NAME = "nodes.example"

    def __init__(self, directory):
        self.file = directory / "hosts"
        (directory / "nsswitch.conf").write_text("hosts: files\n")
        mounts = f'for f in hosts nsswitch.conf; do mount --bind "{directory}/$f" /etc/$f; done'
        self.prefix = ["unshare", "--mount", "sh", "-ec", mounts + '; exec "$@"', "sh"]

    def publish(self, *addresses):
        self.file.write_text("".join(f"{address} {self.NAME}\n" for address in addresses))

    def start(self, cluster, count):
        """Starts a cluster whose nodes know each other only by the name."""
        nodes = cluster.create(count, "--advertise", self.NAME, persistent=True)
        for node in nodes:
            seeds = node.command.index("--seeds") + 1
            node.command[seeds] = node.command[seeds].replace(HOST, self.NAME)
            node.command = self.prefix + node.command
            cluster.launch(node)
        wait_until("the nodes are ready", lambda: every(Node.is_ready, nodes))
        return nodes


@pytest.mark.root
def test_nodes_and_commands_try_every_address_of_a_name(new_cluster, tmp_path):
    hosts = Hosts(tmp_path)
    # The resolver prefers the address that shares the longest prefix with its source, 127.0.0.1.
    hosts.publish("::1", "127.0.0.2", "127.0.0.9")
    cluster = new_cluster("--listen", "127.0.0.9")
    nodes = cluster.create(3, "--advertise", Hosts.NAME)
    seeds = ",".join(f"{Hosts.NAME}:{node.rpc}" for node in nodes)
    # The first address refuses connections, and the second never answers.
    with socket.create_server(("127.0.0.2", nodes[0].rpc)):
        for node in nodes:
            node.command[node.command.index("--seeds") + 1] = seeds
            node.command = hosts.prefix + node.command
            cluster.launch(node)
        for node in nodes:
            require(*hosts.prefix, BINARY, "ready", "--listen", Hosts.NAME, "--wait", "30s",
                    "--http-port", node.http, "--insecure")
        require(*hosts.prefix, BINARY, "set", "key", "value", "--consistency", "all",
                "--server", f"{Hosts.NAME}:{nodes[0].rpc}")


@pytest.mark.root
def test_a_node_keeps_the_addresses_of_its_peers_while_names_do_not_resolve(new_cluster, tmp_path):
    hosts = Hosts(tmp_path)
    hosts.publish(HOST)
    first, *others = hosts.start(new_cluster(), 3)
    # A node without a log would have to recover from the other, whose address it cannot learn.
    require(*hosts.prefix, BINARY, "set", "key", "value", "--consistency", "all",
            "--server", f"{Hosts.NAME}:{first.rpc}")
    hosts.publish()
    for node in others:
        node.stop(signal.SIGKILL)
    wait_until("the first node has lost its quorum", lambda: not first.is_ready())
    # These learn where the first node is only from its packets.
    for node in others:
        node.start()
    wait_until("all nodes are ready", lambda: every(Node.is_ready, [first, *others]))


def test_clients_learn_the_new_address_of_a_restarted_member(new_cluster):
    cluster = new_cluster(persistent=True)
    first, _, moved = cluster.start(3)
    assert moved.stop() == 0
    moved.command[moved.command.index("--port") + 1] = port = free_port()
    moved.address = f"{HOST}:{port}"
    moved.start()
    cluster.await_healthy()
    for node in first, moved:
        for report in node.require("topology", "--json"), node.get("/v1/topology"):
            addresses = {member["address"] for member in json.loads(report)["members"]}
            assert addresses == {member.address for member in cluster.members}


def test_a_client_passes_over_any_number_of_seeds_that_are_not_ready(new_cluster):
    [ready], incomplete = new_cluster().start(1), new_cluster()
    waiting = [incomplete.launch(node) for node in incomplete.create(6)[:5]]
    wait_until("the nodes listen", lambda: all("listening" in node.log() for node in waiting))
    require(BINARY, "set", "key", "value", "--server", incomplete.addresses([*waiting, ready]))
