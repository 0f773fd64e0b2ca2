#!/usr/bin/env bash
# Release 1 of the official MCP client for Python does not tell the server that it has abandoned a
# call, so the tool keeps running.
#
# Versions: mcp 1.30.0 and 2.4.1 from PyPI, over stdio, with revision 2025-11-25.
# The server never answers a call. After the call's read timeout, and after the cancellation of the
# caller's task, 2.4.1 sends notifications/cancelled. 1.30.0 raises in the caller and sends nothing.
# Workaround: a server must limit the duration of every call itself.
# The script exits with 0 while the behaviour is present.
set -euo pipefail

directory=$(mktemp --directory)
trap 'rm -r "$directory"' EXIT
cd "$directory"

cat >server.py <<'PY'
import json
import sys

with open("methods", "w", buffering=1) as log:
    for message in map(json.loads, sys.stdin):
        print(message["method"], file=log)
        result = {
            "initialize": {"protocolVersion": "2025-11-25", "capabilities": {"tools": {}},
                           "serverInfo": {"name": "silent", "version": "1"}},
            "tools/list": {"tools": []}}.get(message["method"])
        if result:
            print(json.dumps({"jsonrpc": "2.0", "id": message["id"], "result": result}), flush=True)
PY

cat >client.py <<'PY'
import asyncio
import datetime
import sys

import mcp
from mcp.client.stdio import stdio_client


async def main(version):
    timeout = datetime.timedelta(seconds=1) if version.startswith("1.") else 1
    server = mcp.StdioServerParameters(command=sys.executable, args=["server.py"])
    async with stdio_client(server) as streams, mcp.ClientSession(*streams) as session:
        await session.initialize()
        await asyncio.gather(
            session.call_tool("slow", {}, read_timeout_seconds=timeout),
            asyncio.wait_for(session.call_tool("slow", {}), 1), return_exceptions=True)
        # Once this is answered, the server has logged all earlier messages.
        await session.list_tools()
    with open("methods") as log:
        methods = log.read().split()
    print(f"{version}: {methods.count('tools/call')} calls,"
          f" {methods.count('notifications/cancelled')} cancellations")


asyncio.run(main(sys.argv[1]))
PY

seen=$(for version in 1.30.0 2.4.1; do
    python3 -m venv "$version"
    "$version/bin/pip" install --quiet --disable-pip-version-check --no-compile "mcp==$version"
    timeout 120 "$version/bin/python" client.py "$version"
done)
echo "$seen"
[[ $seen == $'1.30.0: 2 calls, 0 cancellations\n2.4.1: 2 calls, 2 cancellations' ]]
