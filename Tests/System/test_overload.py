"""The budget for client memory, under clients that stall and clients that do not."""

import concurrent.futures
import contextlib
import json
import random
import resource
import socket

import pytest

from harness import Connection, call, encode, wait_until
from noisy_clients import (
    MAX_RESIDENT_MIB, MB, NODE_FLAGS, SITUATIONS, NoisyClient, http_get, store_data)

LINES = [(b"line %d " % n).ljust(3999, b".") for n in range(2000)]
DOCUMENT = b"\n".join(LINES)


@pytest.fixture
def node(new_cluster):
    [node] = new_cluster(*NODE_FLAGS).start(1)
    call(node.resp, "SET", "document", DOCUMENT)
    return node


@pytest.fixture
def many_descriptors():
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], 4096), limits[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def client_memory(node):
    uses = [size for name, size in node.metrics().items() if "client_memory_bytes{use=" in name]
    assert uses
    return sum(uses)


def assert_bounded_and_released(*nodes):
    for node in nodes:
        wait_until(f"nothing waits at {node}", lambda: node.metrics()["client_memory_waiting"] == 0)
        wait_until(f"{node} holds no memory for clients", lambda: client_memory(node) == 0)
        assert node.resident_bytes(peak=True) >> 20 <= MAX_RESIDENT_MIB


def run_at_once(function, arguments):
    with concurrent.futures.ThreadPoolExecutor(len(arguments)) as pool:
        return list(pool.map(function, arguments))


@pytest.mark.parametrize("count, names", [
    (1, "grep-lines grep-follow script-set script-publish"),
    (1, "grep-unread grep-unread-http set-unfinished"),
    (3, "feed-large feed-grep subscribers"),
])
def test_noisy_clients_stay_within_the_size_of_the_process(new_cluster, count, names):
    def run(name):
        with NoisyClient(nodes[0], seconds=2) as client:
            SITUATIONS[name].run(client)

    nodes = new_cluster(*NODE_FLAGS).start(count)
    store_data(nodes[0], names.split())
    run_at_once(run, names.split())
    assert_bounded_and_released(*nodes)


@pytest.mark.parametrize(
    "read", [encode("GET", "document"), http_get("/v1/keys/document")], ids=["redis", "http"])
def test_stalled_clients_are_evicted_and_an_idle_one_is_not(node, read):
    with Connection(node.resp) as idle, NoisyClient(node) as client:
        idle.call("GET", "document")
        client.stall(30, read)
        wait_until("a client is evicted", lambda: node.metrics()["evicted_clients_total"])
        wait_until("the eviction is logged", lambda: "client-evicted" in node.log())
        assert idle.call("PING") == b"PONG"
    assert_bounded_and_released(node)


@pytest.mark.usefixtures("many_descriptors")
@pytest.mark.parametrize("request_bytes", [
    encode("SET", "key", b"v" * 30_000)[:15_000],
    encode("MULTI") + 4 * encode("SET", "key", b"v" * 9000),
    encode("BLPOP", b"k" * 10_000, 0),
], ids=["unfinished", "multi", "blocked"])
def test_many_small_holders_are_evicted_and_a_small_request_is_served(new_cluster, request_bytes):
    [node] = new_cluster("--client-memory", "32m").start(1)
    with NoisyClient(node) as client:
        client.stall(2500, request_bytes)
        wait_until("a client is evicted", lambda: node.metrics()["evicted_clients_total"])
        assert call(node.resp, "PING") == b"PONG"
        wait_until("the rest fit into the budget", lambda: client_memory(node) <= 33 << 20)
    assert_bounded_and_released(node)


def test_stalled_tls_handshakes_are_evicted(new_cluster, certs):
    [node, _] = new_cluster("--client-memory", "32m", tls_dir=certs).start(2)
    with NoisyClient(node) as client:
        # The header of a handshake record, whose content never follows.
        client.stall(400, bytes([22, 3, 1, 1, 0]))
        wait_until("a client is evicted", lambda: "client-evicted" in node.log())
        node.require("set", "key", "value", "--consistency", "all")


@pytest.mark.usefixtures("many_descriptors")
def test_an_idle_connection_takes_at_most_16_kib(node):
    commands = [("SET", "page", b"v" * 30_000), ("GET", "page")] + 50 * [("INCR", "count")]

    def resident_with_more(count):
        for _ in range(count):
            connections.enter_context(Connection(node.resp)).pipeline(commands)
        return node.resident_bytes()

    # The first connections fill the part of the budget in which buffers are kept.
    with contextlib.ExitStack() as connections:
        before = resident_with_more(300)
        assert resident_with_more(600) - before <= 600 * (16 << 10)


def test_a_large_read_is_served_while_another_user_holds_its_share(node):
    call(node.resp, "ACL", "SETUSER", "noisy", "on", ">password", "~*", "+@read")
    with NoisyClient(node) as client:
        client.stall(100, encode("AUTH", "noisy", "password") + encode("GET", "document"))
        wait_until("the user's reads wait", lambda: node.metrics()["client_memory_waiting"] >= 50)
        assert client_memory(node) < node.metrics()["client_memory_limit_bytes"]
        assert call(node.resp, "GET", "document") == DOCUMENT
        assert node.metrics()["client_memory_waiting"] > 0
    assert_bounded_and_released(node)


def grep_through_redis(node):
    lines, resume = [], []
    while True:
        hits, summary = call(node.resp, "GREP", "line", "PREFIX", "document", *resume)
        lines += [text for _, _, text in hits]
        if not (cursor := summary[summary.index(b"cursor") + 1]):
            return lines
        resume = ["CURSOR", cursor]


def grep_through_http(node):
    records = map(json.loads, node.get("/v1/grep?pattern=line&prefix=document").splitlines())
    return [record["text"].encode() for record in records if "text" in record]


def test_sixty_large_transfers_at_once_complete_without_eviction(node):
    transfers = [
        lambda: call(node.resp, "SET", "upload", DOCUMENT) == b"OK",
        lambda: node.request("PUT", "/v1/keys/upload", DOCUMENT)[0] == 204,
        lambda: call(node.resp, "GET", "document") == DOCUMENT,
        lambda: node.request("GET", "/v1/keys/document")[2] == DOCUMENT,
        lambda: grep_through_redis(node) == LINES,
        lambda: grep_through_http(node) == LINES,
    ]
    assert run_at_once(lambda transfer: transfer(), transfers * 10) == [True] * 60
    assert node.metrics()["evicted_clients_total"] == 0
    assert_bounded_and_released(node)


def test_concurrent_decoded_reads_of_a_large_collection_all_succeed(node):
    call(node.resp, "RPUSH", "list", *LINES)
    for text in run_at_once(node.get, ["/v1/keys/list?decode"] * 8):
        assert text.encode().splitlines() == LINES
    assert_bounded_and_released(node)


def test_a_pipeline_of_64_mb_is_received_before_its_client_reads(node):
    with Connection(node.resp) as client:
        replies = client.pipeline([("GET", "document")] * 2 + [("SET", "key", LINES[0])] * 16_000)
    assert (replies.count(DOCUMENT), replies.count(b"OK")) == (2, 16_000)


def test_pipelines_that_together_exceed_the_budget_all_finish(node):
    value = bytes(20_000)

    def run(key):
        with Connection(node.resp) as client:
            return client.pipeline([("SET", key, value), ("GET", key)] * 1250).count(value)

    assert run_at_once(run, range(12)) == [1250] * 12
    assert_bounded_and_released(node)


def test_slow_subscribers_get_large_and_small_messages_intact_and_in_order(node):
    generator = random.Random(1)
    messages = list(map(generator.randbytes, [10, 2 * MB, 0, 20_000, 300_000, 1000] * 8))
    with Connection(node.resp) as slow, Connection(node.resp) as paused:
        for subscriber in slow, paused:
            subscriber.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
        slow.call("SUBSCRIBE", "news")
        paused.call("PSUBSCRIBE", "n*")
        received = []
        for number, message in enumerate(messages):
            assert call(node.resp, "PUBLISH", "news", message) == 2
            if number % 3 == 0:
                received.append(slow.reply())
        # The reply must not overtake the queued messages.
        slow.send([["PING"]])
        received += [slow.reply() for _ in messages[len(received):]]
        assert received == [[b"message", b"news", each] for each in messages]
        assert slow.reply() == [b"pong", b""]
        for message in messages:
            assert paused.reply() == [b"pmessage", b"n*", b"news", message]
    assert_bounded_and_released(node)


def test_an_exec_reply_of_160_mb_is_delivered_with_the_default_settings(new_cluster):
    [node] = new_cluster().start(1)
    with Connection(node.resp) as client:
        client.call("SET", "document", DOCUMENT)
        client.pipeline([["MULTI"], *[("GET", "document")] * 20, ("INCR", "commits")])
        *values, commits = client.call("EXEC")
    assert (values.count(DOCUMENT), commits) == (20, 1)


def test_stalled_greps_do_not_each_keep_a_copy_of_the_store(new_cluster):
    # On a busy machine, the last reader has its turn after more than the default 30 seconds.
    flags = "--max-memory", "64m", "--value-compression", "off", "--client-timeout", "10m"
    [node] = new_cluster(*flags).start(1)
    keys, responses = [f"key{number:05}" for number in range(10_000)], []
    with contextlib.ExitStack() as stack:
        writer = stack.enter_context(Connection(node.resp))
        for _ in range(10):
            for start in range(0, len(keys), 500):
                replies = writer.pipeline([("SET", key, LINES[0]) for key in keys[start:][:500]])
                assert set(replies) == {b"OK"}
            reader = stack.enter_context(contextlib.closing(node.connect_http()))
            reader.request("GET", "/v1/grep?pattern=line")
            responses.append(reader.getresponse())
            responses[-1].peek()
        # The ten snapshots have 400 MB.
        assert node.resident_bytes(peak=True) >> 20 <= 280
        for response in responses:
            *hits, summary = map(json.loads, response.read().splitlines())
            assert summary["complete"] and [hit["key"] for hit in hits] == keys
