"""Clients find the nodes that can serve them."""

import json

from harness import BINARY, HOST, free_port, require, wait_until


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
