#!/usr/bin/env bash
# Compares one persistent node with redis-server (or a compatible server) using an append-only file:
# write throughput under each fsync policy, and restart time with five million keys. The last test,
# for Grepvine only, uses a data set five times the size of the memory limit.
#   [GREPVINE_BINARY=…] [SERVER=valkey-server] [ROUNDS=3] bench/disk.sh > bench/results/NAME.txt
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

server=$(command -v "${SERVER:-redis-server}")
rounds=${ROUNDS:-3}
base=$(free_ports "${BENCH_PORT:-29946}" 4)
resp=$((base + 1))
other=$((base + 3))
kind=$(basename "$server")

# serve_grepvine NAME FLAG…: starts a node whose data directory survives restarts.
serve_grepvine() {
    local name=$1
    shift
    start "$name" "$grepvine" serve --data "$scratch/$name" --port "$base" --resp-port "$resp" \
        --http-port $((base + 2)) "$@"
}

serve_other() {
    mkdir -p "$scratch/$1"
    start "$1" "$server" --port "$other" --dir "$scratch/$1" --save '' --appendonly yes \
        --appendfsync "$2"
}

is_serving() { [[ $(redis-cli -p "$1" get no-such-key 2>/dev/null) == '' ]] && is_open "$1" &&
    ! redis-cli -p "$1" get no-such-key 2>&1 | grep -q LOADING; }

# load PORT PIPELINE COUNT KEYS SIZE: runs SET commands and prints writes per second.
load() {
    redis-benchmark -p "$1" -t set -c 50 -P "$2" -n "$3" -r "$4" -d "$5" -q 2>/dev/null |
        tr '\r' '\n' | sed -n 's/^SET: \([0-9]*\).*requests per second.*/\1/p' | tail -n 1
}

echo "machine: $(nproc) cores, $(uname -sr)"
"$grepvine" version
"$server" --version

echo
echo "== SET, 50 connections, 64-byte values: ops/s, median of $rounds interleaved rounds"
printf '%-10s %-9s %10s %15s %6s\n' policy pipeline grepvine "$kind" ratio
for policy in always:always batch:everysec; do
    for pipeline in 1 16; do
        : >"$scratch/ours"
        : >"$scratch/theirs"
        for ((round = 0; round < rounds; round++)); do
            serve_grepvine node --fsync "${policy%:*}"
            await 30 is_serving "$resp"
            load "$resp" "$pipeline" $((pipeline * 30000)) 100000 64 >>"$scratch/ours"
            stop node
            serve_other baseline "${policy#*:}"
            await 30 is_serving "$other"
            load "$other" "$pipeline" $((pipeline * 30000)) 100000 64 >>"$scratch/theirs"
            stop baseline
            rm -rf "$scratch/node" "$scratch/baseline"
        done
        ours=$(median 1 "$scratch/ours")
        theirs=$(median 1 "$scratch/theirs")
        printf '%-10s %-9s %10d %15d %6s\n' "${policy%:*}" "$pipeline" "$ours" "$theirs" \
            "$(awk "BEGIN { printf \"%.2f\", $ours / $theirs }")"
    done
done

# restart NAME PORT COMMAND…: kills and restarts a server; sets `elapsed` to its startup time in ms.
restart() {
    local name=$1 port=$2 started
    shift 2
    stop "$name" KILL
    started=$(date +%s%N)
    "$@"
    await 300 is_serving "$port"
    elapsed=$((($(date +%s%N) - started) / 1000000))
}

echo
echo "== restart time in ms after kill -9 with five million keys, $rounds restarts each"
serve_grepvine node --max-memory 2g
await 30 is_serving "$resp"
load "$resp" 64 8000000 8000000 64 >/dev/null
echo -n "grepvine:"
for ((round = 0; round < rounds; round++)); do
    restart node "$resp" serve_grepvine node --max-memory 2g
    echo -n " $elapsed"
done
echo
stop node
rm -rf "$scratch/node"
serve_other baseline everysec
await 30 is_serving "$other"
load "$other" 64 8000000 8000000 64 >/dev/null
redis-cli -p "$other" bgrewriteaof >/dev/null
sleep 1
await 300 eval "redis-cli -p $other info persistence | grep -q aof_rewrite_in_progress:0"
echo -n "$kind:"
for ((round = 0; round < rounds; round++)); do
    restart baseline "$other" serve_other baseline everysec
    echo -n " $elapsed"
done
echo
stop baseline
rm -rf "$scratch/baseline"

metric() { curl -s "http://127.0.0.1:$((base + 2))/metrics" | sed -n "s/^grepvine_$1 //p"; }

echo
echo "== 1 GB of 1,000-byte values, --max-memory 256m"
serve_grepvine node --max-memory 256m
await 30 is_serving "$resp"
echo "SET, pipeline 16: $(load "$resp" 16 1600000 1600000 1000) ops/s"
sleep 3
echo "keys: $(metric keys)"
echo "cold values: $(metric disk_value_bytes) bytes of $(metric disk_bytes) on disk"
echo "anonymous resident memory: $(awk '/RssAnon/ { print $2 }' "/proc/${pids[node]}/status") KiB"
# Dropping the page cache requires root.
{ sync && echo 3 >/proc/sys/vm/drop_caches; } 2>/dev/null || true
for pass in 'from disk' 'from the page cache'; do
    echo "GET, 50 connections, mostly $pass:"
    redis-benchmark -p "$resp" -c 50 -n 200000 -r 1600000 get key:__rand_int__ 2>/dev/null |
        tr '\r' '\n' | grep -A 3 'throughput summary'
done
echo "SET, overwriting the data set once: $(load "$resp" 16 1600000 1600000 1000) ops/s"
sleep 5
echo "disk usage: $(metric disk_bytes) bytes, of which $(metric disk_value_bytes) are cold values"
echo "written to disk since startup: $(metric disk_written_bytes_total) bytes"
