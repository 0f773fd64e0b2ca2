#!/usr/bin/env bash
# node-redis takes the fields of CLIENT INFO by their places, and servers have added some between.
#
# Versions: node-redis 4.5.1 and redis-server 7.0.15, both as Debian 12 has them; needs Node.js.
# The library reads 24 values in a row and gives them the names that Redis 6.2 had for those places.
# Since then `ssub`, `multi-mem`, `rbs` and `rbp` have come in between, so `multi` is the number of
# shard channels, `user` is a count of bytes, and no field behind `psub` can be trusted. A server
# that has fewer fields makes the call throw. Whoever needs one asks with `sendCommand` and reads
# the names. This ends with 0 as long as that is so.
set -euo pipefail

command -v node >/dev/null || {
    echo "Node.js must be in the path; Debian's package is nodejs" >&2
    exit 2
}
folder=$(mktemp --directory)
server=
trap '[[ -z $server ]] || kill "$server"; rm -r "$folder"' EXIT
cd "$folder"
apt-get -qq download node-redis='4.5.1+~1.1.2-1+deb12u1' node-generic-pool=3.9.0-2 \
    node-yallist='4.0.0+~4.0.1-1' redis-server='5:7.0.15-1~deb12u10' \
    redis-tools='5:7.0.15-1~deb12u10' 2>/dev/null
for package in *.deb; do dpkg-deb --extract "$package" .; done
usr/bin/redis-server --unixsocket "$folder/socket" --port 0 --save '' >server.log &
server=$!
for _ in {1..50}; do
    [[ -S socket ]] && break
    sleep 0.1
done
cat >ask.js <<'JS'
const { createClient } = require("redis");

(async () => {
  const client = createClient({ socket: { path: process.argv[2] } });
  await client.connect();
  const text = await client.sendCommand(["CLIENT", "INFO"]);
  const fields = Object.fromEntries(text.trim().split(" ").map((field) => field.split("=")));
  const info = await client.clientInfo();
  for (const name of ["psub", "multi", "user"])
    console.log(`${name}: the server says ${fields[name]}, the library ${info[name]}`);
  await client.quit();
  process.exitCode = String(info.multi) !== fields.multi && info.user !== fields.user ? 0 : 1;
})();
JS
NODE_PATH=$PWD/usr/share/nodejs node ask.js "$folder/socket"
