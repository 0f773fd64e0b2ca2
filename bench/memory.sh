#!/usr/bin/env bash
# Measures resident memory per key (16-byte keys, 64-byte values) after loading and after
# overwriting, with and without the grep index. Also measures valkey-server if it is on PATH.
#   [GREPVINE_BINARY=…] [KEYS=1000000] [SECONDS_EACH=20] bench/memory.sh > bench/results/NAME.txt
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

keys=${KEYS:-1000000}
window=${SECONDS_EACH:-20}
base=$(free_ports "${BENCH_PORT:-26946}" 3)

resident() { awk '/^VmRSS/ { print $2 }' "/proc/${pids[server]}/status"; }
ticks() { awk '{ print $14 + $15 }' "/proc/${pids[server]}/stat"; }

# Compaction and indexing are considered finished once the server has been idle for six seconds.
is_idle() {
    local before
    before=$(ticks)
    sleep 6
    (($(ticks) - before < 10))
}

# bytes_per_key OPTION…: runs a workload and prints resident bytes per key above the empty server's.
bytes_per_key() {
    "$grepvine" bench --resp "127.0.0.1:$base" --keys "$keys" --pipeline 64 --rounds 1 "$@" \
        --keep-keys >/dev/null 2>&1
    await 600 is_idle
    printf ' %12d' $((($(resident) - empty) * 1024 / keys))
}

# measure NAME COMMAND…
measure() {
    printf '%-28s' "$1"
    start server "${@:2}"
    await 30 is_open "$base"
    sleep 1
    empty=$(resident)
    bytes_per_key --test get --seconds 1
    bytes_per_key --test set --seconds "$window" --skip-load
    echo
    stop server
}

echo "resident bytes per key with $keys keys; overwritten at maximum rate for $window s"
printf '%-28s %12s %12s\n' '' loaded overwritten
for index in on off; do
    measure "grepvine --grep-index $index" "$grepvine" serve --resp-port "$base" \
        --port $((base + 1)) --http-port $((base + 2)) --max-memory 8g --grep-index "$index"
done
if command -v valkey-server >/dev/null; then
    measure "valkey $(valkey-server --version | grep -o 'v=[0-9.]*')" \
        valkey-server --port "$base" --bind 127.0.0.1 --save '' --dir "$scratch"
fi
