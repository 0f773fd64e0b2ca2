"""The MCP server with the official client, over stdio and HTTP, on three nodes.

The last test runs the others again with earlier releases of the client.
"""

import asyncio
import contextlib
import importlib.metadata
import json
import os
import pathlib
import re
import subprocess
import threading
import time

import mcp
import pytest
from mcp.client.stdio import StdioServerParameters, stdio_client

from harness import BINARY, HOST, TIMEOUT, free_port, installing, require

VERSION = importlib.metadata.version("mcp")
RELEASE = tuple(map(int, VERSION.split(".")[:2]))
# One earlier release of the client for each earlier revision, and the revision that it gets.
REVISIONS = {
    "1.2.0": "2024-11-05", "1.9.4": "2024-11-05", "1.12.4": "2025-06-18", "1.30.0": "2025-11-25"}
pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture(params=["stdio"] if RELEASE < (1, 8) else ["stdio", "HTTP"])
def transport(request):
    return request.param


@pytest.fixture
def nodes(new_cluster):
    return new_cluster("--mcp-write").start(3)


class Agent:
    """A connected client. Calling it calls a tool, and returns the result as a dictionary."""

    def __init__(self, session, revision):
        self.session, self.revision = session, revision

    async def __call__(self, tool, **arguments):
        result = await asyncio.wait_for(self.session.call_tool(tool, arguments), 60)
        result = result.model_dump(by_alias=True)
        text = result["content"][0]["text"]
        if result["isError"]:
            return {"error": text.split(":")[0], "text": text}
        return {"error": None, "text": text, **result["structuredContent"]}


@contextlib.asynccontextmanager
async def open_transport(transport, node, token):
    if transport == "stdio":
        flags = ["--server", node.address, "--write"]
        flags += ["--tls-ca", "certs/ca.pem"] if node.tls else []
        variables = {"GREPVINE_TOKEN": token} if token else None
        yield stdio_client(
            StdioServerParameters(command=BINARY, args=["mcp", *flags], env=variables))
        return
    from mcp.client import streamable_http
    if RELEASE < (1, 30):
        yield streamable_http.streamablehttp_client(f"{node.url}/mcp")
        return
    library = importlib.import_module("httpx2" if RELEASE >= (2, 0) else "httpx")
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    async with library.AsyncClient(headers=headers, verify=node.tls or True, timeout=60) as http:
        yield streamable_http.streamable_http_client(f"{node.url}/mcp", http_client=http)


@contextlib.asynccontextmanager
async def connect(transport, node, token=None):
    async with open_transport(transport, node, token) as opened:
        if RELEASE >= (2, 0):
            async with mcp.Client(opened) as client:
                yield Agent(client, client.protocol_version)
            return
        async with opened as streams, mcp.ClientSession(*streams[:2]) as session:
            yield Agent(session, (await session.initialize()).protocolVersion)


def keys(result, member="documents"):
    return [each.get("key") for each in result.get(member, [])]


async def test_each_tool_has_the_expected_result(transport, nodes):
    """From 1.12 on, the client also validates the results against their schemas."""
    key = "a/notes/plan.md"
    async with connect(transport, nodes[0]) as call, connect(transport, nodes[2]) as other:
        assert call.revision == REVISIONS.get(VERSION, "2026-07-28")
        assert len((await call.session.list_tools()).tools) == 7
        start = await other("changes", prefix="a/")
        written = await call("write", key=key, content="one\nTwo\u2028\nthree\n", if_absent=True)
        found = await other("grep", pattern="t[w]o", prefix="a/", ignore_case=True, context=1)
        assert keys(found) == [key] and found["complete"] and "2:Two" in found["text"]
        assert (await other("list", prefix="a/", delimiter="/"))["prefixes"] == ["a/notes/"]
        edited = await call(
            "edit", key=key, old_text="three", new_text="3", version=written["version"])
        read = await other("read", key=key, first_line=3)
        assert (read["content"], read["version"]) == ("3\n", edited["version"])
        changed = await other("changes", prefix="a/", cursor=start["cursor"], values=True)
        assert changed["changes"][-1]["value"] == "one\nTwo\u2028\n3\n"
        stale = await call("delete", key=key, version=written["version"])
        assert stale["error"] == "precondition-failed"
        assert (await call("delete", prefix="a/"))["deleted"] == 1
        gone = await other("changes", prefix="a/", cursor=changed["cursor"])
        assert f"delete {key}" in gone["text"]


@pytest.mark.parametrize("count", [9, pytest.param(30, marks=pytest.mark.slow)])
@pytest.mark.parametrize("kills", [False, True], ids=["healthy", "killed"])
async def test_no_concurrent_edit_is_lost_or_applied_twice(transport, nodes, kills, count):
    """Three clients insert lines into the same documents at once, through different nodes.

    With several documents, the victim is the proposer of some. It dies a third of the way through.
    """
    documents, results = [f"edits/{number}" for number in range(8)], {}
    # An HTTP client cannot continue at another node.
    entries = [*nodes[1:], nodes[1]] if kills and transport == "HTTP" else nodes

    async def insert(call, writer, key):
        for line in (f"{writer}.{number}" for number in range(count)):
            results[key, line] = await call(
                "edit", key=key, old_text="END", new_text=f"{line}\nEND")
            if kills and len(results) == count * len(documents):
                nodes[0].kill()

    async with contextlib.AsyncExitStack() as stack:
        calls = [await stack.enter_async_context(connect(transport, node)) for node in entries]
        for key in documents:
            await calls[0]("write", key=key, content="END")
        await asyncio.gather(*(
            insert(call, writer, key) for writer, call in enumerate(calls) for key in documents))
        stored = {key: (await calls[1]("read", key=key))["content"].split() for key in documents}

    for (key, line), result in results.items():
        is_uncertain = "may have been applied" in result["text"]
        allowed = [1] if not result["error"] else [0, 1] if is_uncertain else [0]
        assert stored[key].count(line) in allowed, result
    # Each document has three edits in flight when the victim dies.
    failed = [result["text"] for result in results.values() if result["error"]]
    assert len(failed) <= (3 * len(documents) if kills else 0)
    switches = sum(a[0] != b[0] for lines in stored.values() for a, b in zip(lines, lines[1:]))
    assert switches > 3 * len(documents), "the clients' edits must interleave"


@pytest.mark.parametrize("rounds", [60, pytest.param(1000, marks=pytest.mark.slow)])
async def test_the_first_grep_finds_each_write_while_a_node_is_killed(transport, nodes, rounds):
    # Over stdio, the node that dies is the one with which the writer was configured.
    killer = threading.Timer(0.01, nodes[0 if transport == "stdio" else 1].kill)
    async with connect(transport, nodes[0]) as write, connect(transport, nodes[2]) as find:
        for number in range(rounds):
            if number == rounds // 3:
                killer.start()
            key, deadline = f"rounds/{number}", time.monotonic() + 30
            content = f"report\nticket {number} is open\n"
            # The write that is in flight when its node dies has an unknown outcome.
            while (written := await write("write", key=key, content=content))["error"]:
                assert time.monotonic() < deadline, written
            found = await find("grep", pattern=rf"^tick\w+ {number} is")
            assert keys(found) == [key] and found["complete"], found
    killer.join()


async def test_no_result_looks_complete_without_a_quorum(transport, nodes):
    nodes[0].require("set", "key", "report", "--consistency", "all")
    for node in nodes[1:]:
        node.kill()
    async with connect(transport, nodes[0]) as call:
        *results, written = await asyncio.gather(
            call("grep", pattern="report"), call("list"), call("write", key="outage", content=""))
    for result in results:
        assert result["error"] or (not result["complete"] and result["missing"])
    assert re.search("nothing was written|may have been applied", written["text"])


async def test_a_token_confines_every_tool_and_writes_obey_rules(transport, new_cluster, certs):
    admin, node, _ = new_cluster("--mcp-write", tls_dir=certs).start(3)
    pathlib.Path("schema.json").write_text('{"type": "object", "required": ["id"]}')
    node.require("rule", "set", "team/json/", "--ttl", "1h", "--schema", "schema.json")
    async with connect(transport, node, admin.create_token("write", "--prefix", "team/")) as call:
        start = await call("changes")
        admin.require("set", "other/secret", "needle theirs")
        assert not (await call("write", key="team/note", content="needle ours"))["error"]
        assert keys(await call("grep", pattern="needle")) == ["team/note"]
        assert keys(await call("list"), "keys") == ["team/note"]
        assert keys(await call("changes", cursor=start["cursor"]), "changes") == ["team/note"]
        for tool, rest in [("read", {}), ("delete", {}), ("write", {"content": ""}),
                           ("edit", {"old_text": "needle", "new_text": ""})]:
            assert (await call(tool, key="other/secret", **rest))["error"] == "permission-denied"
        await call("delete", prefix="other/")
        assert "theirs" in admin.require("get", "other/secret")
        assert (await call("write", key="team/json/a", content="{}"))["error"] == "schema-violation"
        await call("write", key="team/json/a", content='{"id":1}')
        assert (await call("read", key="team/json/a"))["expires_at"]


def message(number, tool, **arguments):
    return json.dumps({"jsonrpc": "2.0", "id": number, "method": "tools/call",
                       "params": {"name": tool, "arguments": arguments}})


def serve(address, *lines):
    """Returns the exit code of `grepvine mcp` with this input, and its replies by their IDs."""
    done = subprocess.run([BINARY, "mcp", "--server", address], input="\n".join(lines) + "\n",
                          capture_output=True, text=True, timeout=TIMEOUT)
    replies = map(json.loads, done.stdout.splitlines())
    return done.returncode, {each.get("id"): each for each in replies}


def test_a_cancelled_call_gets_no_reply_and_writing_is_off_by_default(nodes):
    code, replies = serve(
        nodes[0].address, message(1, "changes", wait=30), "{",
        message(2, "write", key="k", content=""),
        '{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}')
    assert code == 0 and set(replies) == {None, 2} and "read-only" in str(replies[2])


def test_the_end_of_the_input_ends_a_call_that_waits(nodes):
    assert serve(nodes[0].address, message(1, "changes", wait=30)) == (3, {})


def test_without_a_cluster_the_tools_are_listed_and_a_call_fails():
    listing = '{"jsonrpc":"2.0","id":1,"method":"tools/list"}'
    _, replies = serve(f"{HOST}:{free_port()}", listing, message(2, "read", key="k"))
    assert len(replies[1]["result"]["tools"]) == 4 and replies[2]["result"]["isError"]


@pytest.mark.slow
@pytest.mark.pypi("fastmcp")
async def test_fastmcp_decodes_a_grep(transport, nodes):
    import fastmcp
    nodes[0].require("set", "key", "END")
    command = {"command": BINARY, "args": ["mcp", "--server", nodes[0].address]}
    targets = {"HTTP": f"{nodes[0].url}/mcp", "stdio": {"mcpServers": {"grepvine": command}}}
    async with fastmcp.Client(targets[transport]) as client:
        data = (await client.call_tool("grep", {"pattern": "^END"})).data
    assert data.complete and data.missing == 0 and data.cursor is None
    assert data.documents[0]["lines"][0]["text"] == "END"


@pytest.mark.slow
@pytest.mark.parametrize("version", REVISIONS)
def test_earlier_clients_work(version):
    tests = "not (earlier_clients or fastmcp)" if version == list(REVISIONS)[-1] else "each_tool"
    python = installing.environment("mcp-1", f"mcp=={version}")
    require(python, "-m", "pytest", "--quiet", __file__, "-k", tests, timeout=1800,
            env=os.environ | {"GREPVINE_BINARY": BINARY})
