"""Runs the server and the embedded node under Thread Sanitizer.

RACE_BUILD names a `.build` directory in which `make race-build` has run, to skip the build.
"""

import contextlib
import gzip
import json
import os
import random

import pytest
import redis

from harness import HOST, ROOT, TIMEOUT, free_port, repeating, require, wait_until

pytestmark = pytest.mark.slow

EMBEDDED_TESTS = "Embedded(Node|Cluster)Tests|EmbeddingTests|InProcessClientTests|SearchPoolTests"
# Each of these shows that one kind of background work has run.
WORKER_METRICS = [
    "searched_bytes_total", "indexed_bytes_total", "compressed_values",
    "disk_sync_duration_seconds_count", "disk_value_bytes", "journal_matched_documents_total",
    "compaction_copied_bytes_total"]
DOCUMENTS = 4000
# The sanitizer reports `UnsafeContinuation.resume(returning:)` if it runs before the task has
# suspended, because it does not see the runtime's ordering: the runtime is not instrumented. A real
# race in the same program is still reported.
SUPPRESSIONS = "race_top:sScc6resume9returning\n"


@pytest.fixture(scope="module")
def build():
    if "RACE_BUILD" not in os.environ:
        require("make", "-C", ROOT, "race-build", timeout=3600)
    return ROOT / os.environ.get("RACE_BUILD", ".build")


@pytest.fixture
def reports(build, tmp_path, monkeypatch):
    """Returns a function that reads what the sanitizer has reported in any process of the test."""
    suppressions = tmp_path / "suppressions"
    suppressions.write_text(SUPPRESSIONS)
    monkeypatch.setenv("TSAN_OPTIONS", f"log_path={tmp_path}/race:suppressions={suppressions}")
    return lambda: "".join(path.read_text() for path in tmp_path.glob("race.*"))


def document(number):
    """Returns 8 KB of JSON, of which about half can be compressed away."""
    text = json.dumps({"order": number, "status": "shipped " * 400,
                       "signature": random.randbytes(2400).hex()}).encode()
    return gzip.compress(text) if number % 50 == 0 else text


def use_keys(client):
    pipeline = client.pipeline(transaction=False)
    for number in random.sample(range(DOCUMENTS), 10):
        pipeline.set(f"order:{number}", document(number))
        pipeline.get(f"order:{random.randrange(DOCUMENTS)}")
        # A value of the same size is overwritten in place, unless a worker may be reading it.
        pipeline.set(f"hot:{number % 8}", f"{number:08}", px=2000)
    pipeline.eval("return redis.call('INCR', KEYS[1])", 1, "counter")
    pipeline.hset("hash", number, "shipped " * 50)
    # The sanitizer is so slow that requests may time out.
    with contextlib.suppress(redis.RedisError):
        pipeline.execute()


def search(node):
    node.run("grep", *random.choice([
        ["-l", '"order": 17,'], ["-c", "[0-9]{8}$"], ["-l", "abcd", "--consistency", "quorum"],
        ["-l", "shipped", "--limit", 1]]))


def test_a_loaded_cluster_has_no_data_race(build, reports, new_cluster, spawn, certs):
    def have_workers_run():
        metrics = first.metrics()
        return all(metrics[name] >= 20 for name in WORKER_METRICS)

    cluster = new_cluster(
        "--max-memory", "16m", "--grep-threads", 3, "--trace-sample", "1%",
        "--trace-endpoint", f"http://{HOST}:{free_port()}",
        persistent=True, tls_dir=certs, timeout=600)
    first, second, _ = cluster.start(3)
    for node in cluster.members:
        node.tls.load_cert_chain(certs / "admin.pem", certs / "admin-key.pem")
    token = first.create_token("admin")
    client = redis.Redis("localhost", first.resp, password=token, ssl=True,
                         ssl_ca_certs=certs / "ca.pem", socket_timeout=TIMEOUT)
    # The optimised binary loads the data, so that values are spilled from the start.
    for number in range(DOCUMENTS):
        client.set(f"order:{number}", document(number))
    assert first.stop() == 0
    first.command[0] = build / "races/debug/grepvine"
    first.start()
    cluster.await_members()
    spawn("follower", *first.cli("grep", "--follow", '"order": [0-9]*7,'))
    with repeating(lambda: use_keys(client)), repeating(lambda: search(first), pause=0.5):
        wait_until("every kind of worker has run", have_workers_run, 1200, pause=2)
        second.kill()
        second.start()
        wait_until("the killed node is ready", second.is_ready, 600, pause=1)
        assert (first.stop(), reports()) == (0, "")


def test_the_nodes_of_one_process_have_no_data_race(build, reports, new_cluster):
    cluster = new_cluster("--resp-mode", "cluster", cores=2, persistent=True, timeout=600)
    [node] = cluster.create(1)
    node.command[0] = build / "races/debug/grepvine"
    cluster.launch(node)
    cluster.await_healthy()
    with repeating(lambda: search(node), pause=0.5):
        node.require("bench", "--keys", 500, "--clients", 4, "--rounds", 1, "--seconds", 4,
                     "--test", "get,set,incr", "--timeout", "60s")
    assert (node.stop(), reports()) == (0, "")


def test_the_embedded_node_has_no_data_race(build, reports):
    try:
        require(ROOT / "Tests/Tools/test.sh", build / "debug/race-tests", EMBEDDED_TESTS,
                timeout=1800, env=os.environ | {"LONG_TESTS": "1"})
    finally:
        # A report also fails the command, whose output does not include it.
        assert not reports(), reports()
