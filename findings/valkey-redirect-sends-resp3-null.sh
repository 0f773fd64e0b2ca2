#!/usr/bin/env bash
# Valkey 9.1.0 sends a RESP3 null to a RESP2 connection that receives redirected invalidations.
#
# Version: valkey-server 9.1.0 from conda-forge. Requires micromamba.
# A RESP2 connection subscribes to __redis__:invalidate, and another connection redirects its
# tracking there. FLUSHALL is announced as a message whose payload is null. The server encodes that
# null in the protocol of the tracking connection instead of the receiving one: "$-1" if the
# tracking connection uses RESP2, but "_", which RESP2 does not have, if it uses RESP3.
# The script exits with 0 while the bug is present.
set -euo pipefail

command -v micromamba >/dev/null || {
    echo "micromamba not found on PATH" >&2
    exit 2
}
directory=$(mktemp --directory)
trap 'rm -r "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$directory/env" --channel conda-forge \
    valkey-server=9.1.0 >install.log

seen=$(timeout 60 python3 - <<'PY'
import socket
import subprocess
import time

server = subprocess.Popen(
    ["env/bin/valkey-server", "--port", "0", "--unixsocket", "valkey.sock", "--save", ""],
    stdout=subprocess.DEVNULL)


def connect():
    for _ in range(200):
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(5)
        if connection.connect_ex("valkey.sock") == 0:
            return connection
        time.sleep(0.05)
    raise TimeoutError("the server did not start")


def call(connection, command):
    connection.sendall(command.encode() + b"\r\n")
    return connection.recv(65536).decode()


try:
    for protocol in (2, 3):
        with connect() as subscriber, connect() as tracker:
            identifier = call(subscriber, "CLIENT ID").strip(":\r\n")
            call(subscriber, "SUBSCRIBE __redis__:invalidate")
            call(tracker, f"HELLO {protocol}")
            call(tracker, f"CLIENT TRACKING ON REDIRECT {identifier}")
            call(tracker, "FLUSHALL")
            print(f"RESP{protocol}:", *subscriber.recv(65536).decode().split())
finally:
    server.terminate()
    server.wait()
PY
)
echo "$seen"
message='*3 $7 message $20 __redis__:invalidate'
[[ $seen == "RESP2: $message \$-1"$'\n'"RESP3: $message _" ]]
