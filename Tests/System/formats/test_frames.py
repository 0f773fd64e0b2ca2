"""The frames and datagrams that the clients and nodes of every release sent."""

import json
import socket

import msgpack
import pytest

from harness import BINARY, HOST, Connection, require, wait_until

from .frames import REJECTED, REQUEST, RESPONSE, WELCOME, Frame, Link
from .observations import records, replies

# The tags of responses, and the opcodes of the requests that continue or cancel a stream.
GREP_BATCH, TOPOLOGY, FAILURE, FEED_BATCH = 3, 4, 8, 21
STREAM_OPCODES = 6, 7, 27, 28


def decoded(frame):
    return msgpack.unpackb(frame.body)


def extends(new, old):
    """Returns whether two decoded messages are equal, except for appended fields."""
    if isinstance(new, list) and isinstance(old, list):
        return len(new) >= len(old) and all(map(extends, new, old))
    return new == old


def replay(link, conversation):
    """Sends the requests, and yields each reply with the recorded one. Stream IDs are random."""
    stream = None
    for pair in conversation["frames"]:
        request, recorded = map(Frame.fromhex, pair)
        if request.kind == REQUEST and (opcode := decoded(request)[0]) in STREAM_OPCODES:
            request = request.with_body(msgpack.packb([opcode, stream]))
        reply = link.ask(request)
        if reply.kind == RESPONSE and decoded(reply)[0] in (GREP_BATCH, FEED_BATCH):
            stream = decoded(reply)[1][0]
        yield reply, recorded


def essence(reply, is_repeatable):
    """Returns the parts of a reply that do not depend on time, addresses or chance."""
    if reply.kind == WELCOME:
        return [WELCOME, decoded(reply)[:5]]
    if reply.kind != RESPONSE:
        return [reply.kind, is_repeatable and reply.body]
    tag, *values = decoded(reply)
    if tag == GREP_BATCH:
        return [RESPONSE, tag, values[0][1]]
    return [RESPONSE, tag, is_repeatable and tag != TOPOLOGY and values]


def test_a_node_answers_recorded_clients(release, resume):
    [node] = resume("stopped")
    for conversation in release.conversations:
        with Link(node) as link:
            for pair in replay(link, conversation):
                new, old = (essence(frame, conversation["is_repeatable"]) for frame in pair)
                assert extends(new, old), conversation["command"]
    assert replies(node, release.client_writes) == release.client_writes


def test_a_node_negotiates_with_a_later_client(release, resume):
    [node] = resume("stopped")
    hello, request = (Frame.fromhex(pair[0]) for pair in release.conversations[0]["frames"][:2])
    lowest, _, *fields = decoded(hello)
    with Link(node) as link:
        reply = link.ask(hello.with_body(msgpack.packb([999, 999, *fields])))
        assert reply.kind == REJECTED and b"unsupported-protocol" in reply.body
    with Link(node) as link:
        appended = [None] * 20 + ["a later field"]
        reply = link.ask(hello.with_body(msgpack.packb([lowest, 999, *fields, *appended])))
        assert reply.kind == WELCOME and lowest <= decoded(reply)[0] < 999
        for body, tag in ([255], FAILURE), (decoded(request) + appended, TOPOLOGY):
            assert decoded(link.ask(request.with_body(msgpack.packb(body))))[0] == tag


@pytest.fixture
def lone_member(unpack):
    """The first node of the recorded cluster, whose peers are down."""
    cluster = unpack("cluster")
    node = cluster.launch(cluster.members[0])
    wait_until("the node has loaded its data", lambda: '"topology-adopted"' in node.log())
    return node


def await_count(node, metric, count):
    wait_until(f"{metric} is {count}", lambda: count <= sum(
        value for name, value in node.metrics().items() if name.startswith(metric)), pause=0.01)


def has_current_protocol(release):
    current = json.loads(require(BINARY, "version", "--json"))["protocol_versions"]
    return max(release.version["protocol_versions"]) == max(current)


def test_a_node_understands_or_refuses_recorded_peers(release, lone_member):
    (assert_understands_peers if has_current_protocol(release) else assert_refuses_peers)(
        release, lone_member)


def test_a_node_understands_or_refuses_recorded_gossip(release, lone_member):
    has_current_gossip = max(release.version["protocol_versions"]) >= 9
    (assert_understands_gossip if has_current_gossip else assert_refuses_gossip)(
        release, lone_member)


def assert_refuses_peers(release, lone_member):
    for recorded in release.peers:
        with Link(lone_member) as link:
            reply = link.ask(Frame.fromhex(recorded[0]))
        assert reply.kind == REJECTED and decoded(reply)[0] == "unsupported-protocol"
        assert "stop all nodes" in decoded(reply)[1]
    wait_until("the node logs the remedy", lambda: "stop all nodes" in lone_member.log())
    assert lone_member.metrics()["frames_total"] == 0


def assert_refuses_gossip(release, lone_member):
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        for count, datagram in enumerate(release.datagrams, 1):
            sender.sendto(bytes.fromhex(datagram), (HOST, lone_member.rpc))
            wait_until("the datagram is rejected", lambda count=count: count == sum(
                value for name, value in lone_member.metrics().items()
                if "other-release" in name), pause=0.01)
    wait_until("the node logs the remedy", lambda: "stop all nodes" in lone_member.log())
    assert "member-joined" not in lone_member.log()


def assert_understands_peers(release, lone_member):
    count = 0
    with Connection(lone_member.resp) as subscriber:
        subscriber.call("SUBSCRIBE", "news")
        for recorded in release.peers:
            hello, *frames = map(Frame.fromhex, recorded)
            count += len(frames)
            with Link(lone_member) as link:
                assert link.ask(hello).kind == WELCOME
                link.send(b"".join(frames))
                await_count(lone_member, "frames_total", count)
        assert lone_member.metrics()["invalid_frames_total"] == 0
        assert subscriber.reply() == [b"message", b"news", b"hello"]
    assert lone_member.metrics()["gossip_keys"] == 3
    # The frames tell the node that its directory is an old copy, so it serves no reads.
    assert lone_member.stop() == 0
    assert any(b"replicated" in path.read_bytes() for path in lone_member.data.glob("*/*.records"))


def assert_understands_gossip(release, lone_member):
    assert any(datagram.startswith(b"GVGP\6".hex()) for datagram in release.datagrams), "encrypted"
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        for count, datagram in enumerate(release.datagrams, 1):
            sender.sendto(bytes.fromhex(datagram), (HOST, lone_member.rpc))
            await_count(lone_member, "gossip_received_packets_total", count)
    joined = [event for event in records(lone_member.log()) if event["event"] == "member-joined"]
    assert {event["member"] for event in joined} == {"n2", "n3"}
