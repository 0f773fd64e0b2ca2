"""The harness says why a wait for a cluster has failed."""

import signal

import pytest

from harness import Failure, wait_until


@pytest.mark.parametrize("wait", ["await_ready", "await_healthy", "await_members"])
def test_a_wait_ends_with_the_exit_status_of_any_member(new_cluster, wait):
    cluster = new_cluster()
    # The first member runs, but cannot become ready without the last.
    *_, last = nodes = cluster.create(3)
    last.command += ["--no-such-flag"]
    for node in nodes:
        cluster.launch(node)
    with pytest.raises(Failure, match=r"(?s)^n3 exited with 2:.*no-such-flag"):
        getattr(cluster, wait)()


def test_a_timeout_gives_the_last_answer_to_readyz(new_cluster):
    cluster = new_cluster("--expect", "3", "--seeds", "127.0.0.1:1", timeout=1)
    [node] = cluster.add(1)
    wait_until("the node answers", lambda: "503" in node.is_ready().reason)
    with pytest.raises(Failure, match="all members are ready: n1 answers /readyz with 503 "):
        cluster.await_healthy()


def test_a_timeout_gives_the_status_of_an_unhealthy_cluster(new_cluster):
    cluster = new_cluster("--gossip-preset", "local")
    first, _, third = cluster.start(3)
    third.process.send_signal(signal.SIGSTOP)
    wait_until("n3 is dead", lambda: first.metrics()['members{state="dead"}'])
    with pytest.raises(Failure, match=r"(?s)the status of n1 exits with 1:.*n3"):
        wait_until("n1 is healthy", first.is_healthy, timeout=0)
