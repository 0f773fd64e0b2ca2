"""Grows and shrinks clusters under load, and checks what their clients see.

Every test checks that no acknowledged write is lost, that counters are exact, and that grep returns
each hit once. KEYS sets the number of documents of the slow tests.
"""

import contextlib
import os
import time

import pytest

from harness import wait_until
from rebalancing_workload import SWIFT_REQUESTS, Workload

# With fewer keys, the balance depends on chance.
MIN_KEYS = 5000
KEYS = max(MIN_KEYS, int(os.environ.get("KEYS", 500_000)))
SIZE = 256
REPLICAS = 3
MAX_IMBALANCE = 0.05
MAX_TRANSFER_RATIO = 1.2
SENT, RECEIVED, FINGERPRINTS = (
    f'rebalance_bytes_total{{kind="{kind}"}}' for kind in ("sent", "received", "fingerprints"))
DROPPED = "rebalance_dropped_records_total"


class Scenario:
    """A loaded cluster, the changes that can be made to it, and the checks that follow them."""

    def __init__(self, new_cluster, count, *flags, keys=KEYS, swift_seconds=5, cores=1):
        self.cluster = new_cluster(
            "--max-memory", "4g", "--resp-mode", "cluster", *flags, cores=cores, persistent=True,
            timeout=300)
        self.workload = Workload(self.cluster, keys, SIZE, swift_seconds)
        self.resize(count)
        self.workload.load()

    def request_leave(self):
        """Starts to drain the oldest node, and returns it."""
        oldest, other, *_ = self.cluster.members
        other.require("leave", oldest.name, "--no-wait")
        return oldest

    def await_exit(self, node):
        assert node.wait(self.cluster.timeout) == 0
        self.cluster.forget(node)

    def resize(self, count):
        """Adds nodes, or drains the oldest one, and waits for the end of the plan."""
        if count > len(self.cluster.members):
            self.cluster.add(count - len(self.cluster.members))
        else:
            self.await_exit(self.request_leave())
        self.cluster.await_members()

    def check_clients(self, is_excused=lambda failure: False):
        self.workload.verify()
        calls, failures, violations = self.workload.take_results()
        print(f"calls: {dict(calls)}; failed: {failures[:5]}")
        assert violations == []
        assert [each for each in failures if not is_excused(each)] == []

    def check_copies(self):
        """Checks the number of copies and the balance, once the old owners have dropped theirs."""
        members = self.cluster.members
        expected = self.workload.key_count * min(REPLICAS, len(members))
        self.cluster.await_sync()
        wait_until(f"the nodes hold {expected:,} records",
                   lambda: sum(node.metrics()["keys"] for node in members) == expected)
        metrics = [node.metrics() for node in members]
        for name in ("keys", "memory_live_bytes"):
            values = [each[name] for each in metrics]
            ideal = [sum(values) / len(values)] * len(values)
            assert values == pytest.approx(ideal, rel=MAX_IMBALANCE), name
        return metrics


def test_join_leave_and_crash_keep_all_data(new_cluster, monkeypatch):
    @contextlib.contextmanager
    def under_load():
        with scenario.workload:
            yield
        end = time.monotonic()
        scenario.check_copies()
        # A busy machine can make calls fail during a change, so only the slow tests forbid that.
        scenario.check_clients(is_excused=lambda failure: failure.start < end)

    monkeypatch.setenv("GREPVINE_TIMEOUT", "60s")
    scenario = Scenario(new_cluster, 3, keys=MIN_KEYS, swift_seconds=1)
    with under_load():
        scenario.resize(4)
    with under_load():
        scenario.resize(3)
    with under_load():
        # At this rate the join would take about 20 seconds.
        [node] = scenario.cluster.add(1, "--rebalance-bandwidth", "64k")
        wait_until(f"{node} joins", lambda: "topology-adopted" in node.log())
        wait_until("records arrive", lambda: node.metrics()[RECEIVED])
        node.kill()
        node.command += ["--rebalance-bandwidth", "1g"]
        node.start()
        scenario.cluster.await_members()


def print_footprints(nodes):
    for node in nodes:
        print(f"{node} of {len(nodes)}: records {node.metrics()['memory_live_bytes'] / 1e6:.1f},"
              f" resident {node.resident_bytes() / 1e6:.1f}, disk {node.disk_bytes() / 1e6:.1f} MB")


@pytest.mark.slow
def test_resize_fails_no_call_and_moves_little(new_cluster):
    scenario = Scenario(new_cluster, 1)
    cluster = scenario.cluster
    # The size of one copy of all records, with their headers, as transfers also carry those.
    copy_bytes = cluster.members[0].metrics()["memory_live_bytes"]
    print_footprints(cluster.members)
    for count in (3, 5, 4, 3):
        before = {node: node.metrics() for node in cluster.members}
        with scenario.workload:
            scenario.resize(count)
            time.sleep(1)
        scenario.check_clients()
        moved = sum(
            metrics[kind] - before.get(node, {}).get(kind, 0)
            for node, metrics in zip(cluster.members, scenario.check_copies())
            for kind in (RECEIVED, FINGERPRINTS))
        # New nodes must receive their shares, and a leaving node must hand over its own.
        minimum = copy_bytes * REPLICAS * abs(count - len(before)) / max(count, len(before))
        print(f"transferred {moved / minimum:.2f} times the minimum")
        assert moved <= MAX_TRANSFER_RATIO * minimum
        print_footprints(cluster.members)


def await_phase(scenario, role, phase, subject):
    """Waits for a phase of the plan in which `subject` joins or leaves, and returns the victim."""
    members = scenario.cluster.members
    others = [node for node in members if node is not subject]
    candidates = [subject] if role in ("joining", "leaving") else others
    transferred = RECEIVED if role in ("joining", "receiving") else SENT
    has_begun = False

    def is_in_phase(node):
        nonlocal has_begun
        try:
            metrics = node.metrics()
        except OSError:
            return False  # The joining node is not listening yet.
        if not metrics["rebalance_remaining_moves"]:
            if has_begun and metrics[transferred]:
                pytest.fail(f"the plan ended before a {role} node was seen in the phase {phase}")
            return False
        has_begun = True
        if not metrics[transferred]:
            return False
        if phase != "dropping":
            return (metrics["rebalance_joint_partitions"] > 0) == (phase == "joint")
        # A node that receives has nothing to drop, so it is killed while an old owner does.
        owners = {"joining": others, "receiving": [subject]}.get(role, [node])
        return any(owner.metrics()[DROPPED] for owner in owners)

    return wait_until(
        f"a {role} node is in the phase {phase}",
        lambda: next(filter(is_in_phase, candidates), None), scenario.cluster.timeout, pause=0.02)


@pytest.mark.slow
@pytest.mark.parametrize("phase", ["copying", "joint", "dropping"])
@pytest.mark.parametrize("role", ["joining", "leaving", "sending", "receiving"])
def test_crash_fails_only_calls_to_that_node(new_cluster, role, phase):
    is_join = role in ("joining", "sending")
    # At this rate a join takes about fifteen seconds, so each phase can be seen.
    bandwidth = KEYS * (SIZE + 40) // 20
    scenario = Scenario(
        new_cluster, 3 if is_join else 4, "--rebalance-bandwidth", bandwidth, "--enable-chaos")
    cluster = scenario.cluster
    if not is_join:
        # The rate does not limit a leave, so its round trips must.
        cluster.require("config", "set", "rebalance-concurrency", 1)
        for node in cluster.members:
            node.require("chaos", "set", "--direction", "out", "--delay", "10ms")
    with scenario.workload:
        subject = cluster.add(1)[0] if is_join else scenario.request_leave()
        victim = await_phase(scenario, role, phase, subject)
        killed = time.monotonic()
        victim.kill()
        time.sleep(3)
        victim.start()
        wait_until(f"{victim} is back", lambda: victim.process.poll() == 0 or victim.is_ready())
        returned = time.monotonic()
        if not is_join:
            cluster.members[-1].require("config", "set", "rebalance-concurrency", 8)
            scenario.await_exit(subject)
        cluster.await_members()

    def needed_victim(failure):
        # Every partition still has a quorum. A call needs the dead node only if the client sent it
        # there, or if it was in flight, of which the Swift client has a known number.
        if victim.resp in failure.ports:
            return failure.start <= returned and killed <= failure.end
        return (failure.start <= killed + 0.1 and killed <= failure.end
                and failure.count <= SWIFT_REQUESTS)

    scenario.check_clients(needed_victim)
    scenario.check_copies()


@pytest.mark.slow
def test_lost_council_is_removed_by_force_and_replaced(new_cluster):
    scenario = Scenario(new_cluster, 3)
    cluster = scenario.cluster
    with scenario.workload:
        time.sleep(1)
    # Otherwise the survivor could lack writes that only the other two have acknowledged.
    cluster.await_sync()
    *lost, survivor = cluster.members
    for node in lost:
        node.kill()
        cluster.forget(node)
    wait_until("both are declared dead", lambda: survivor.metrics()['members{state="dead"}'] == 2)
    assert cluster.run("remove", *lost)[0] != 0
    assert survivor.metrics()["topology_members"] == 3
    cluster.require("remove", *lost, "--force")
    cluster.await_members()
    scenario.check_clients()
    with scenario.workload:
        scenario.resize(3)
    scenario.check_clients()
    scenario.check_copies()


@pytest.mark.slow
def test_processes_with_two_cores_each_get_every_key(new_cluster):
    scenario = Scenario(new_cluster, 1, cores=2)
    with scenario.workload:
        scenario.resize(3)
    scenario.check_clients()
    assert {metrics["keys"] for metrics in scenario.check_copies()} == {scenario.workload.key_count}


@pytest.mark.slow
def test_competing_proposers_decide_although_a_round_takes_seconds(new_cluster):
    cluster = new_cluster("--enable-chaos")
    nodes = cluster.start(5)
    epoch = nodes[0].metrics()["topology_epoch"]
    for node in nodes:
        node.require("chaos", "set", "--direction", "out", "--delay", "900ms", "--jitter", "300ms")
    for size, node in enumerate(nodes, 1):
        cluster.spawn(f"config-{size}", *node.cli("config", "set", "max-value-size", f"{size}MB"))
    wait_until("one change is decided",
               lambda: nodes[0].metrics()["topology_epoch"] > epoch, timeout=240, pause=1)
