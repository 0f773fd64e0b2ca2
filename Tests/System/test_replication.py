"""The goals for outages, packet loss, divergence and stability, on three nodes at QUORUM.

The tests print their measurements. LONG=1 selects five-minute outages and thirty-minute soak tests.
"""

import collections
import concurrent.futures
import contextlib
import json
import os
import re
import signal
import statistics
import threading
import time

import pytest

from harness import Connection, wait_until

pytestmark = pytest.mark.slow

IS_LONG = bool(os.environ.get("LONG"))
FAULT_SECONDS, SOAK_SECONDS = (300, 1800) if IS_LONG else (30, 60)
# The default of --repair-interval, in seconds.
REPAIR_INTERVAL = 10
# Metrics that must not change on an idle cluster, where anti-entropy runs but finds no differences.
IDLE_METRICS = re.compile(
    r"topology_epoch|repairs_total|repair_exchanges|hints|recovering|request_errors"
    r"|outbox_dropped|tombstones|versions_reused|invalid_frames|members\{")


@pytest.fixture
def cluster(new_cluster):
    return new_cluster("--enable-chaos", timeout=300)


@contextlib.contextmanager
def writing(nodes, rate, keys):
    """Writes at a steady rate, with one connection and a share of the keys for each node.

    After a slow reply, the overdue writes are sent at once. Yields a function that returns the
    numbers of writes and of failures so far.
    """
    stop, lock, replies = threading.Event(), threading.Lock(), collections.Counter()

    def write(index, node):
        start, sent = time.monotonic(), 0
        with Connection(node.resp) as connection:
            while not stop.wait(0.002):
                due = min(int((time.monotonic() - start) * rate / len(nodes)), sent + 500)
                batch = connection.pipeline([
                    ("SET", f"k{(n * len(nodes) + index) % keys}", f"{n}{'x' * 100}")
                    for n in range(sent, due)])
                sent = due
                with lock:
                    replies.update(reply[:60] for reply in batch)

    def counts():
        with lock:
            return replies.total(), replies.total() - replies[b"OK"]

    with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
        writers = pool.map(write, range(len(nodes)), nodes)
        try:
            yield counts
        finally:
            stop.set()
        list(writers)
    print(f"replies to the writes: {dict(replies)}")


def write_keys(nodes, count):
    with writing(nodes, 5000, count) as counts:
        wait_until("the keys are written", lambda: counts()[0] >= count)


def chaos(nodes, *arguments):
    for node in nodes:
        node.require("chaos", *arguments, "--timeout", "30s")


def fault_counts(nodes, name):
    return [json.loads(node.require("chaos", "show", "--json"))["counts"][name] for node in nodes]


def metric(nodes, name):
    return [node.metrics()[name] for node in nodes]


def seconds_until(what, condition):
    start = time.monotonic()
    wait_until(what, condition, timeout=600)
    seconds = time.monotonic() - start
    print(f"{what} after {seconds:.1f} s")
    return seconds


def count_mismatches(cluster, keys):
    """Counts the keys whose values differ between n1 and n3, reading each local replica at ONE."""
    def values(node):
        with Connection(node.resp) as connection:
            connection.call("CONSISTENCY", "ONE")
            for start in range(0, keys, 500):
                yield from connection.pipeline([("GET", f"k{start + n}") for n in range(500)])

    return sum(one != other for one, other in zip(*map(values, cluster.members[::2])))


def memory(nodes):
    """Returns each node's resident memory in bytes, as the median of several samples."""
    samples = []
    for _ in range(5):
        samples.append([node.resident_bytes() for node in nodes])
        time.sleep(1)
    return [statistics.median(each) for each in zip(*samples)]


def growth(before, after):
    print(f"resident bytes: {before}, then {after}")
    return max(new / old - 1 for old, new in zip(before, after))


@pytest.mark.parametrize("fault", [signal.SIGSTOP, signal.SIGKILL], ids=["pause", "crash"])
def test_outage_fails_few_writes_and_hints_drain(cluster, fault):
    *others, victim = cluster.start(3, "--gossip-preset", "local")
    # Both lengths of the outage have the same number of writes.
    with writing(others, 300_000 / FAULT_SECONDS, 300_000) as counts:
        time.sleep(3)
        before = counts()
        victim.process.send_signal(fault)
        time.sleep(FAULT_SECONDS)
        done, failed = (new - old for old, new in zip(before, counts()))
        assert failed / done < 0.001
        hints = sum(metric(others, "hints"))
        if victim.is_running():
            victim.process.send_signal(signal.SIGCONT)
        else:
            victim.start()
        assert seconds_until(
            f"{hints:,.0f} hints are drained", lambda: not any(metric(others, "hints"))) < 120
    cluster.await_sync()
    assert count_mismatches(cluster, 40_000) == 0


def test_packet_loss_fails_few_writes(cluster):
    nodes = cluster.start(3, "--gossip-preset", "local")
    chaos(nodes, "set", "--drop", "10%", "--direction", "out")
    with writing(nodes * 4, 2000, 12_000) as counts:
        time.sleep(FAULT_SECONDS)
    done, failed = counts()
    assert failed / done < 0.005
    assert all(fault_counts(nodes, "dropped"))
    chaos(nodes, "heal")
    cluster.await_sync()


def test_divergence_ends_within_one_repair_interval(cluster):
    *others, victim = nodes = cluster.start(
        3, "--gossip-preset", "local", "--hints-memory", 0, "--hints-memory-per-node", 0)
    cluster.await_sync()
    chaos([victim], "partition")
    wait_until("n3 is declared dead", lambda: metric(others, 'members{state="alive"}') == [2, 2])
    write_keys(others, 10_000)
    chaos([victim], "heal")
    assert seconds_until(
        "membership converges", lambda: metric(nodes, 'members{state="alive"}') == [3] * 3) < 60
    assert seconds_until(
        "the replicas agree", lambda: len(set(metric(nodes, "keys"))) == 1) < REPAIR_INTERVAL
    assert count_mismatches(cluster, 10_000) == 0


def test_idle_cluster_does_not_change(cluster):
    def state():
        members = re.findall(
            r'"name":"(\w+)".*?"incarnation":(\d+),"boot_epoch":(\d+)',
            cluster.require("members", "--json"))
        assert len(members) == 3
        return {"members": members} | {
            (node, name): value for node in nodes
            for name, value in node.metrics().items() if IDLE_METRICS.match(name)}

    nodes = cluster.start(3)
    write_keys(nodes[:1], 20_000)
    cluster.await_sync()
    time.sleep(60 if IS_LONG else 20)
    before, resident = state(), memory(nodes)
    time.sleep(SOAK_SECONDS)
    assert state() == before
    assert growth(resident, memory(nodes)) < 0.05
    for node in nodes:
        assert not re.search("member-suspected|member-died", node.log())


def test_memory_is_stable_under_writes_and_faults(cluster):
    def memory_after_faults(seconds):
        """Repeats a cycle of 20 s: packet loss, a partition, a pause, then no faults."""
        for _ in range(seconds // 20):
            chaos(nodes, "set", "--drop", "10%", "--delay", "2ms", "--jitter", "1ms",
                  "--duplicate", "1%", "--for", "5s")
            time.sleep(6)
            chaos([victim], "partition", "--direction", "in", "--for", "4s")
            time.sleep(6)
            victim.process.send_signal(signal.SIGSTOP)
            time.sleep(3)
            victim.process.send_signal(signal.SIGCONT)
            time.sleep(5)
        cluster.await_sync()
        time.sleep(3)
        return memory(nodes)

    *others, victim = nodes = cluster.start(3, "--repair-purge", "5s")
    with writing(others, 1000 if IS_LONG else 2000, 20_000):
        warm = memory_after_faults(60 if IS_LONG else 40)
        assert growth(warm, memory_after_faults(SOAK_SECONDS)) < 0.05
    cluster.await_sync()
    for name in ("hints", "pending_writes", "pending_reads"):
        assert not any(metric(nodes, name)), name
    assert not any(fault_counts(nodes, "queued_bytes"))
    assert count_mismatches(cluster, 20_000) == 0
