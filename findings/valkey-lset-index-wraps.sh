#!/usr/bin/env bash
# Valkey's LSET uses only the low 32 bits of its index, and overwrites another element.
#
# Version: valkey-server 9.1.0 from conda-forge. Requires micromamba.
# On a list of three elements, `LSET list 4294967297 x` replies OK and replaces the element at index
# 1. LINDEX with that index finds nothing, and LSET with the index 100 replies "index out of range".
# A test that compares another server with Valkey sees a difference here if it tries large indexes.
# The script exits with 0 while the bug is present.
set -euo pipefail

command -v micromamba >/dev/null || {
    echo "micromamba not found on PATH" >&2
    exit 2
}
directory=$(mktemp --directory)
server=
trap '[[ -z $server ]] || kill "$server"; rm -r "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$directory/env" --channel conda-forge \
    valkey-server=9.1.0 >install.log
env/bin/valkey-server --unixsocket "$directory/socket" --port 0 --save '' >server.log &
server=$!
for _ in {1..50}; do
    [[ -S socket ]] && break
    sleep 0.1
done

seen=$(python3 - <<'PY'
import socket

connection = socket.socket(socket.AF_UNIX)
connection.settimeout(10)
connection.connect("socket")
connection.sendall(
    b"RPUSH list a b c\r\nLSET list 100 x\r\nLINDEX list 4294967297\r\n"
    b"LSET list 4294967297 x\r\nLINDEX list 1\r\nQUIT\r\n")
print(" | ".join(connection.makefile().read().splitlines()))
PY
)
echo "$seen"
[[ $seen == ':3 | -ERR index out of range | $-1 | +OK | $1 | x | +OK' ]]
