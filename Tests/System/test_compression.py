"""Nodes with different settings of `--value-compression` in one cluster."""

import json

import pytest

from harness import Connection, wait_until

LIMIT = 16 << 20
COUNT = 5000


def document(number):
    items = [{"product": f"lamp-{(number + n) % 97}", "status": "shipped", "quantity": n % 5}
             for n in range(70)]
    return json.dumps({"order": number, "items": items}).encode()


def write(node, documents, level):
    writes = [("SET", *item) for item in documents.items()]
    with Connection(node.resp) as connection:
        connection.call("CONSISTENCY", level)
        for start in range(0, COUNT, 20):
            assert set(connection.pipeline(writes[start:start + 20])) == {b"OK"}


def assert_complete(node, documents):
    keys = list(documents)[::7]
    with Connection(node.resp) as connection:
        assert connection.call("DBSIZE") == COUNT
        connection.call("CONSISTENCY", "ONE")
        assert [key for key in keys if connection.call("GET", key) != documents[key]] == []
    for level in "one", "quorum":
        found = node.require("grep", "-l", '"order": [0-9]*77,', "--consistency", level)
        assert sorted(found.split()) == sorted(key for key in documents if key.endswith("77"))


def test_documents_beyond_the_limit_survive_a_crash_and_a_restore(new_cluster):
    documents = {f"order/{number}": document(number) for number in range(COUNT)}
    assert sum(map(len, documents.values())) > LIMIT
    cluster = new_cluster("--max-memory", LIMIT, persistent=True)
    nodes = cluster.create(3)
    for node, setting in zip(nodes, ["always", "auto", "off"]):
        node.command += ["--value-compression", setting]
        cluster.launch(node)
    cluster.await_healthy()
    write(nodes[0], documents, "ALL")

    def is_compressed():
        always, auto, off = (node.metrics()["compressed_values"] for node in nodes)
        return always > 0.9 * COUNT and auto > 0.3 * COUNT and off == 0

    wait_until("each node follows its own setting", is_compressed)
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    cluster.await_members()
    cluster.await_sync()
    for node in nodes:
        assert_complete(node, documents)

    # Without a data directory nothing is spilled, so the documents fit only if they are compressed.
    cluster.require("backup", "create", "backup")
    [restored] = new_cluster("--max-memory", LIMIT).start(1)
    restored.require("restore", "backup")
    assert_complete(restored, documents)


@pytest.mark.parametrize("persistent", [False, True], ids=["recovery", "anti-entropy"])
def test_compressed_values_repair_a_replica(new_cluster, persistent):
    documents = {f"order/{number}": document(number) for number in range(COUNT)}
    cluster = new_cluster(
        "--max-memory", LIMIT, "--hints-memory", 0, "--hints-memory-per-node", 0,
        persistent=persistent)
    first, _, absent = cluster.start(3)
    absent.stop()
    write(first, documents, "QUORUM")
    assert first.metrics()["compressed_values"] > 0.3 * COUNT
    absent.start()
    cluster.await_members()
    cluster.await_sync()
    assert absent.metrics()["data_original_bytes"] > LIMIT
    assert_complete(absent, documents)
