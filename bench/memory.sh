#!/usr/bin/env bash
# What a key of 16 bytes with a value of 64 takes of one node's memory, after loading and after
# overwriting, with and without the index for greps; beside valkey-server if it is in the path.
#   [GREPVINE_BINARY=…] [KEYS=1000000] [SECONDS_EACH=20] bench/memory.sh > bench/results/NAME.txt
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

keys=${KEYS:-1000000}
window=${SECONDS_EACH:-20}
base=$(free_ports "${BENCH_PORT:-26946}" 3)

resident() { awk '/^VmRSS/ { print $2 }' "/proc/${pids[server]}/status"; }
ticks() { awk '{ print $14 + $15 }' "/proc/${pids[server]}/stat"; }

# Cleaning and indexing are over when the server has rested for six seconds.
is_resting() {
    local before
    before=$(ticks)
    sleep 6
    (($(ticks) - before < 10))
}

# after OPTION…: resident bytes for each key after a load, beyond those of the empty server.
after() {
    "$grepvine" bench --resp "127.0.0.1:$base" --keys "$keys" --pipeline 64 --rounds 1 "$@" \
        >/dev/null 2>&1
    await 600 is_resting
    printf ' %12d' $((($(resident) - empty) * 1024 / keys))
}

# measure NAME COMMAND…
measure() {
    printf '%-28s' "$1"
    start server "${@:2}"
    await 30 is_open "$base"
    sleep 1
    empty=$(resident)
    after --test get --seconds 1
    after --test set --seconds "$window" --skip-load
    echo
    stop server
}

echo "resident bytes for each of $keys keys; overwritten at full speed for $window s"
printf '%-28s %12s %12s\n' '' loaded overwritten
for index in on off; do
    measure "grepvine --grep-index $index" "$grepvine" serve --resp-port "$base" \
        --port $((base + 1)) --http-port $((base + 2)) --max-memory 8g --grep-index "$index"
done
if command -v valkey-server >/dev/null; then
    measure "valkey $(valkey-server --version | grep -o 'v=[0-9.]*')" \
        valkey-server --port "$base" --bind 127.0.0.1 --save '' --dir "$scratch"
fi
