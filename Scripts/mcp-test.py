#!/usr/bin/env python3
"""Checks the MCP server with the installed official client, over stdio and HTTP, on three nodes.

`make mcp-test` runs this file with five releases of the `mcp` package. Those before 1.30 get only
the check of each tool. ROUNDS sets the number of writes and searches while a node is killed.
"""

import asyncio
import contextlib
import importlib.metadata
import json
import os
import re
import subprocess
import threading
import time

import mcp
from mcp.client.stdio import StdioServerParameters, stdio_client

from support import BINARY, Cluster, check, finish, free_ports, run, run_checks, wait_until

VERSION = importlib.metadata.version("mcp")
RELEASE = tuple(map(int, VERSION.split(".")[:2]))
REVISIONS = {
    (1, 2): "2024-11-05", (1, 9): "2025-03-26", (1, 12): "2025-06-18", (1, 30): "2025-11-25"}
TRANSPORTS = ["stdio"] if RELEASE < (1, 8) else ["stdio", "HTTP"]
ROUNDS = int(os.environ.get("ROUNDS", 1000))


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

    async def tools(self):
        return [tool.name for tool in (await self.session.list_tools()).tools]


@contextlib.asynccontextmanager
async def open_transport(transport, node, token, writes):
    if transport == "stdio":
        flags = ["--server", f"127.0.0.1:{node.rpc}", *(["--write"] if writes else [])]
        flags += ["--tls-ca", "tls/ca.pem"] if node.tls else []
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
async def connect(transport, node, token=None, writes=True):
    async with open_transport(transport, node, token, writes) as opened:
        if RELEASE >= (2, 0):
            async with mcp.Client(opened) as client:
                yield Agent(client, client.protocol_version)
            return
        async with opened as streams, mcp.ClientSession(*streams[:2]) as session:
            yield Agent(session, (await session.initialize()).protocolVersion)


def keys(result, member="documents"):
    return [each.get("key") for each in result.get(member, [])]


async def check_tools(transport, nodes):
    """Calls each tool. From 1.12 on, the client validates the results against their schemas."""
    folder = f"{transport}/"
    key = folder + "notes/plan.md"
    async with connect(transport, nodes[0]) as call, connect(transport, nodes[2]) as other:
        expected = REVISIONS.get(RELEASE, "2026-07-28")
        check(call.revision == expected, f"{transport}: the revision is {expected}", call.revision)
        check(len(await call.tools()) == 7, f"{transport}: seven tools are listed")
        start = await other("changes", prefix=folder)
        written = await call("write", key=key, content="one\nTwo\u2028\nthree\n", if_absent=True)
        found = await other("grep", pattern="t[w]o", prefix=folder, ignore_case=True, context=1)
        listed = await other("list", prefix=folder, delimiter="/")
        edited = await call(
            "edit", key=key, old_text="three", new_text="3", version=written.get("version"))
        read = await other("read", key=key, first_line=3)
        changed = await other("changes", prefix=folder, cursor=start.get("cursor"), values=True)
        stale = await call("delete", key=key, version=written.get("version"))
        deleted = await call("delete", prefix=folder)
        gone = await other("changes", prefix=folder, cursor=changed.get("cursor"))
    latest = (changed.get("changes") or [{}])[-1]
    for tool, result, holds in [
        ("grep", found, keys(found) == [key] and found["complete"] and "2:Two" in found["text"]),
        ("list", listed, listed.get("prefixes") == [folder + "notes/"]),
        ("read", read, read.get("content") == "3\n" and read["version"] == edited.get("version")),
        ("changes", [start, changed], latest.get("value") == "one\nTwo\u2028\n3\n"),
        ("delete at an old version", stale, stale["error"] == "precondition-failed"),
        ("delete", deleted, deleted.get("deleted") == 1),
        ("changes after a delete", gone, f"delete {key}" in gone["text"]),
    ]:
        check(holds, f"{transport}: {tool} has the expected result", result)


async def check_edits(transport, nodes, victim=None):
    """Three clients insert lines into the same documents at once, through different nodes.

    With several documents, the victim is the proposer of some. It dies a third of the way through.
    """
    count, results = 30, {}
    documents = [f"edits/{transport}/{bool(victim)}/{number}" for number in range(8)]
    # An HTTP client cannot continue at another node.
    entries = [node for node in nodes * 2 if transport == "stdio" or node is not victim][:3]

    async def insert(call, writer, key):
        for number in range(count):
            line = f"{writer}.{number}"
            result = await call("edit", key=key, old_text="END", new_text=f"{line}\nEND")
            results[key, line] = result
            if victim and len(results) == count * len(documents):
                victim.kill()

    async with contextlib.AsyncExitStack() as stack:
        calls = [await stack.enter_async_context(connect(transport, node)) for node in entries]
        for key in documents:
            await calls[0]("write", key=key, content="END")
        await asyncio.gather(*(
            insert(call, writer, key) for writer, call in enumerate(calls) for key in documents))
        stored = {key: (await calls[1]("read", key=key))["content"].split() for key in documents}

    def allowed(result):
        if not result["error"]:
            return [1]
        return [0, 1] if "may have been applied" in result["text"] else [0]

    wrong = [
        (key, line, stored[key].count(line), result) for (key, line), result in results.items()
        if stored[key].count(line) not in allowed(result)]
    failed = [result["text"] for result in results.values() if result["error"]]
    switches = sum(a[0] != b[0] for lines in stored.values() for a, b in zip(lines, lines[1:]))
    # Each document has three edits in flight when the victim dies.
    check(not wrong and len(failed) <= (3 * len(documents) if victim else 0)
          and switches > 3 * len(documents),
          f"{transport}: none of {len(results)} concurrent edits is lost or applied twice"
          + (f" although {victim.name} is killed ({len(failed)} failed)" if victim else ""),
          [wrong[:5], failed[:5], switches])
    if victim:
        restart(victim)


def restart(node):
    node.start()
    wait_until("the cluster is healthy", lambda: node.is_ready() and node.tool("status")[0] == 0)


async def check_rounds(transport, nodes, victim):
    """One client writes through node 1 and another searches through node 3, while a node dies."""
    missed, repeated = [], 0
    killer = threading.Timer(0.01, victim.kill)
    async with connect(transport, nodes[0]) as write, connect(transport, nodes[2]) as find:
        for number in range(ROUNDS):
            if number == ROUNDS // 3:
                killer.start()
            key, deadline = f"rounds/{transport}/{number}", time.monotonic() + 30
            content = f"report\n{transport} ticket {number} is open\n"
            # The write that is in flight when its node dies has an unknown outcome.
            while (written := await write("write", key=key, content=content))["error"]:
                repeated += 1
                if time.monotonic() > deadline:
                    raise TimeoutError(written["text"])
            found = await find("grep", pattern=rf"^{transport} tick\w+ {number} is")
            if keys(found) != [key] or not found["complete"]:
                missed.append((number, found["text"]))
    killer.join()
    check(not missed, f"{transport}: {ROUNDS} writes are all found although {victim.name} is killed"
          f" ({repeated} writes repeated)", missed[:5])
    restart(victim)


async def check_outage(transport, nodes):
    """Without a quorum, a search must not look complete, and a write must fail."""
    async with connect(transport, nodes[0]) as call:
        for tool, arguments in [("grep", {"pattern": "report"}), ("list", {})]:
            result = await call(tool, **arguments)
            check(result["error"] or (not result["complete"] and result["missing"]),
                  f"{transport}: {tool} without a quorum says that it is incomplete", result)
        result = await call("write", key="outage", content="")
        check(re.search("nothing was written|may have been applied", result["text"]),
              f"{transport}: a write without a quorum states its outcome", result)


async def check_fastmcp(nodes):
    import fastmcp
    command = {"command": BINARY, "args": ["mcp", "--server", f"127.0.0.1:{nodes[0].rpc}"]}
    targets = {"HTTP": f"{nodes[0].url}/mcp", "stdio": {"mcpServers": {"grepvine": command}}}
    for name, target in targets.items():
        async with fastmcp.Client(target) as client:
            data = (await client.call_tool("grep", {"pattern": "^END"})).data
        check(data.complete and data.missing == 0 and data.cursor is None
              and data.documents[0]["lines"][0]["text"] == "END",
              f"{name}: fastmcp decodes a grep", data)


async def check_token(transport, nodes, token):
    async with connect(transport, nodes[1], token) as call:
        start = await call("changes")
        nodes[0].tool("set", "other/secret", "needle theirs")
        own = await call("write", key="team/note", content="needle ours")
        seen = [
            keys(await call("grep", pattern="needle")), keys(await call("list"), "keys"),
            keys(await call("changes", cursor=start.get("cursor")), "changes")]
        refused = [
            await call("read", key="other/secret"), await call("delete", key="other/secret"),
            await call("write", key="other/secret", content=""),
            await call("edit", key="other/secret", old_text="needle", new_text="")]
        await call("delete", prefix="other/")
        invalid = await call("write", key="team/json/a", content="{}")
        await call("write", key="team/json/a", content='{"id":1}')
        ruled = await call("read", key="team/json/a")
        await call("delete", prefix="team/")
    check(not own["error"] and seen == [["team/note"]] * 3,
          f"{transport}: grep, list and changes show only the token's prefix", [own, seen])
    check(all(result["error"] == "permission-denied" for result in refused)
          and "theirs" in nodes[0].tool("get", "other/secret")[1],
          f"{transport}: other keys cannot be read or changed", refused)
    check(invalid["error"] == "schema-violation" and ruled.get("expires_at"),
          f"{transport}: writes obey the prefix rule", [invalid, ruled])


def message(number, tool, **arguments):
    return json.dumps({"jsonrpc": "2.0", "id": number, "method": "tools/call",
                       "params": {"name": tool, "arguments": arguments}}) + "\n"


def check_process(node):
    """Checks what only the process shows: its output, cancellation and its exit."""
    def serve(port, text):
        done = subprocess.run(
            [BINARY, "mcp", "--server", f"127.0.0.1:{port}"], input=text, capture_output=True,
            text=True, timeout=20)
        replies = map(json.loads, done.stdout.splitlines())
        return done.returncode, {reply["id"]: reply for reply in replies}

    waiting = message(1, "changes", prefix="idle/", wait=30)
    cancel = '{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}\n'
    write = message(2, "write", key="k", content="")
    code, replies = serve(node.rpc, waiting + "{\n" + write + cancel)
    check(code == 0 and set(replies) == {None, 2} and "read-only" in str(replies[2]),
          "a cancelled call gets no reply, and writing is off by default", [code, replies])
    check(serve(node.rpc, waiting) == (3, {}), "the end of the input ends a call that waits")
    listing = '{"jsonrpc":"2.0","id":1,"method":"tools/list"}\n'
    code, replies = serve(free_ports(1)[0], listing + message(2, "read", key="k"))
    check(len(replies[1]["result"]["tools"]) == 4 and replies[2]["result"]["isError"],
          "without a cluster, the tools are listed and a call fails", [code, replies])


def open_cluster():
    with Cluster("--mcp-write") as nodes:
        for transport in TRANSPORTS:
            asyncio.run(check_tools(transport, nodes))
        if RELEASE < (1, 30):
            return
        check_process(nodes[0])
        for transport in TRANSPORTS:
            asyncio.run(check_edits(transport, nodes))
            asyncio.run(check_edits(transport, nodes, victim=nodes[0]))
        if RELEASE >= (2, 0):
            asyncio.run(check_fastmcp(nodes))
        # Over stdio, the node that dies is the one with which the writer was configured.
        asyncio.run(check_rounds("stdio", nodes, victim=nodes[0]))
        asyncio.run(check_rounds("HTTP", nodes, victim=nodes[1]))
        for node in nodes[1:]:
            node.kill()
        for transport in TRANSPORTS:
            asyncio.run(check_outage(transport, nodes))


def secure_cluster():
    run(BINARY, "certs", "create", "tls")
    with Cluster("--mcp-write", tls_dir="tls") as nodes:
        with open("schema.json", "w") as file:
            json.dump({"type": "object", "required": ["id"]}, file)
        nodes[0].tool("rule", "set", "team/json/", "--ttl", "1h", "--schema", "schema.json")
        token = nodes[0].tool("token", "create", "--role", "write", "--prefix", "team/")[1].strip()
        for transport in TRANSPORTS:
            asyncio.run(check_token(transport, nodes, token))


if __name__ == "__main__":
    print(f"mcp {VERSION}")
    run_checks("mcp", open_cluster)
    if RELEASE >= (1, 30):
        run_checks("mcp-tokens", secure_cluster)
    finish()
