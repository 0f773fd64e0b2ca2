#!/usr/bin/env bash
# node-redis parses CLIENT INFO by field position, which breaks with servers that added fields.
#
# Versions: node-redis 4.5.1 and redis-server 7.0.15, both from Debian 12. Requires Node.js.
# The library reads 24 consecutive values and names them in the field order of Redis 6.2. Redis has
# since inserted `ssub`, `multi-mem`, `rbs` and `rbp`, so `multi` holds the number of shard
# channels, `user` holds a byte count, and every field after `psub` is unreliable. The call throws
# if the server returns fewer fields. Workaround: use `sendCommand` and parse the fields by name.
# The script exits with 0 while the bug is present.
set -euo pipefail

command -v node >/dev/null || {
    echo "Node.js not found on PATH; install the Debian package nodejs" >&2
    exit 2
}
directory=$(mktemp --directory)
server=
trap '[[ -z $server ]] || kill "$server"; rm -r "$directory"' EXIT
cd "$directory"
apt-get -qq download node-redis='4.5.1+~1.1.2-1+deb12u1' node-generic-pool=3.9.0-2 \
    node-yallist='4.0.0+~4.0.1-1' redis-server='5:7.0.15-1~deb12u10' \
    redis-tools='5:7.0.15-1~deb12u10' 2>/dev/null
for package in *.deb; do dpkg-deb --extract "$package" .; done
usr/bin/redis-server --unixsocket "$directory/socket" --port 0 --save '' >server.log &
server=$!
for _ in {1..50}; do
    [[ -S socket ]] && break
    sleep 0.1
done
cat >client-info.js <<'JS'
const { createClient } = require("redis");

(async () => {
  const client = createClient({ socket: { path: process.argv[2] } });
  await client.connect();
  const text = await client.sendCommand(["CLIENT", "INFO"]);
  const fields = Object.fromEntries(text.trim().split(" ").map((field) => field.split("=")));
  const info = await client.clientInfo();
  for (const name of ["psub", "multi", "user"])
    console.log(`${name}: the server sent ${fields[name]}, the library returned ${info[name]}`);
  await client.quit();
  process.exitCode = String(info.multi) !== fields.multi && info.user !== fields.user ? 0 : 1;
})();
JS
NODE_PATH=$PWD/usr/share/nodejs node client-info.js "$directory/socket"
