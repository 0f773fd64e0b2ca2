"""A cluster of 25 nodes, and one of ten million keys. Durations are printed, not asserted.

SCALE_KEYS sets the number of keys of the second test, a multiple of 1,000.
"""

import contextlib
import os
import pathlib
import time

import pytest

from harness import BINARY, Connection, require
from test_rebalancing import REPLICAS, Scenario

pytestmark = pytest.mark.slow

KEYS = int(os.environ.get("SCALE_KEYS", 10_000_000))
BATCH = 1000
# Less than the names of ten million keys, so no command can hold them all.
MAX_COMMAND_MEMORY = 128 << 20
STEP_TIMEOUT = 1200


@contextlib.contextmanager
def timed(step):
    start = time.monotonic()
    yield
    print(f"{step}: {time.monotonic() - start:.1f} s", flush=True)


def is_undecided(failure):
    """Whether an increment's outcome is unknown, as a removal allows (docs/design/topology.md)."""
    is_increment = failure.reason.startswith("incr")
    return is_increment and "conflict with a concurrent write" in failure.reason


def test_25_nodes_keep_all_data_through_joins_and_a_removal(new_cluster):
    scenario = Scenario(new_cluster, 3, keys=100_000)
    cluster = scenario.cluster
    cluster.timeout = STEP_TIMEOUT
    for count in (12, 24, 25):
        with scenario.workload, timed(f"growing to {count} nodes"):
            scenario.resize(count)
        scenario.check_clients()
        scenario.check_copies()
    cluster.await_healthy()

    victim = cluster.members[0]
    with scenario.workload, timed("removing a killed node"):
        killed = time.monotonic()
        victim.kill()
        cluster.forget(victim)
        cluster.require("remove", victim)
        cluster.await_members()
    scenario.check_clients(is_excused=lambda failure: killed <= failure.end and (
        victim.resp in failure.ports or failure.start <= killed + 0.1 or is_undecided(failure)))
    scenario.check_copies()
    cluster.await_healthy()


def batches(lasting, expiring):
    """Formats all keys in order, a batch at a time. Every tenth key has an expiry time of its own.

    In the formats, # stands for the eight digits of a key's number.
    """
    template = b"".join(
        (lasting if n % 10 else expiring).replace(b"#", b"#%03d" % n) for n in range(BATCH))
    return (template.replace(b"#", b"%05d" % n) for n in range(KEYS // BATCH))


def load(node):
    pair = b"$3\r\nSET\r\n$15\r\norders/#\r\n$14\r\ntotal #\r\n"
    expiry = b"$4\r\nPXAT\r\n$13\r\n40000#\r\n"
    with Connection(node.resp) as connection:
        for commands in batches(b"*3\r\n" + pair, b"*5\r\n" + pair + expiry):
            connection.socket.sendall(commands)
            assert connection.reader.read(5 * BATCH) == b"+OK\r\n" * BATCH


def check_export(path):
    line = b'{"$key":"orders/#","type":"bytes",%s"value":"total #"}\n'
    with open(path, "rb") as file:
        for lines in batches(line % b"", line % b'"expires":40000#,'):
            assert file.read(len(lines)) == lines
        assert file.readline() == b""


def run_in_bounded_memory(step, command):
    # The peak of a direct child would include the memory of pytest.
    with timed(step):
        output = require("time", "-o", "usage", "-f", "%M %U %S", *command, timeout=STEP_TIMEOUT)
    kibibytes, user, system = map(float, pathlib.Path("usage").read_text().split())
    print(f"  {kibibytes / 1024:.0f} MiB, {user + system:.1f} s of CPU time")
    assert kibibytes * 1024 < MAX_COMMAND_MEMORY, step
    return output


def kill_all(cluster):
    for node in cluster.members:
        peak = node.resident_bytes(peak=True) >> 20
        print(f"  {node}: {peak} MiB, {node.cpu_seconds():.1f} s of CPU time")
        node.kill()


@pytest.mark.debian("time")
def test_ten_million_keys_survive_backup_restore_and_restart(new_cluster):
    source, target = (new_cluster(persistent=True, timeout=STEP_TIMEOUT) for _ in range(2))
    with timed("load"):
        load(*source.start(1))
    run_in_bounded_memory("backup", source.cli("backup", "create", "backup"))
    kill_all(source)
    verdict = run_in_bounded_memory("verify", [BINARY, "backup", "verify", "backup"])
    assert verdict == f"all {KEYS:,} keys are valid\n"

    nodes = target.start(REPLICAS)
    run_in_bounded_memory("restore", target.cli("restore", "backup"))
    target.await_sync()
    kill_all(target)
    with timed("restart"):
        for node in nodes:
            node.start()
        target.await_members()
        target.await_sync()
    assert [node.metrics()["keys"] for node in nodes] == [KEYS] * REPLICAS
    run_in_bounded_memory("export", target.cli("export", "export.ndjson"))
    kill_all(target)
    check_export("export.ndjson")
