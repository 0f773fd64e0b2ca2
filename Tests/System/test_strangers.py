"""A node of another deployment, with the same cluster name, at a reused address."""

from harness import HOST, Node, free_port, wait_until


def test_an_empty_node_at_the_address_of_a_dead_member_does_not_join(new_cluster):
    cluster = new_cluster("--gossip-preset", "local")
    first, _, dead = cluster.start(3)
    dead.kill()
    # Its other seeds have not started yet, and the members keep connecting to its address.
    seeds = ",".join([dead.address, *(f"{HOST}:{free_port()}" for _ in range(2))])
    stranger = cluster.launch(Node(
        "staging", cluster.directory, "--gossip-preset", "local", "--seeds", seeds, "--expect", 3,
        ports=(dead.rpc, dead.resp, dead.http)))
    # A node follows a cluster after two probe intervals, and a suspicion lasts for at least four.
    wait_until("the old node is dead", lambda: first.metrics()['members{state="dead"}'])
    assert "member-joined" not in stranger.log()
    assert "staging" not in first.require("members")
