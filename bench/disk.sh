#!/usr/bin/env bash
# One node with a data directory beside redis-server, or another server of its kind, with an
# append-only file: writes a second under each policy, a restart with five million keys, and then
# data of five times the memory limit, which only Grepvine can hold.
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

# serve_grepvine NAME FLAG…: on an own directory, which stays.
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

answers() { [[ $(redis-cli -p "$1" get no-such-key 2>/dev/null) == '' ]] && is_open "$1" &&
    ! redis-cli -p "$1" get no-such-key 2>&1 | grep -q LOADING; }

# load PORT PIPELINE COUNT KEYS SIZE: writes a second.
load() {
    redis-benchmark -p "$1" -t set -c 50 -P "$2" -n "$3" -r "$4" -d "$5" -q 2>/dev/null |
        tr '\r' '\n' | sed -n 's/^SET: \([0-9]*\).*requests per second.*/\1/p' | tail -n 1
}

echo "machine: $(nproc) cores, $(uname -sr)"
"$grepvine" version
"$server" --version

echo
echo "== SET, 50 connections, values of 64 bytes: median of $rounds rounds in turns, a second"
printf '%-10s %-9s %10s %15s %6s\n' policy pipeline grepvine "$kind" ratio
for policy in always:always batch:everysec; do
    for pipeline in 1 16; do
        : >"$scratch/own"
        : >"$scratch/others"
        for ((round = 0; round < rounds; round++)); do
            serve_grepvine node --fsync "${policy%:*}"
            await 30 answers "$resp"
            load "$resp" "$pipeline" $((pipeline * 30000)) 100000 64 >>"$scratch/own"
            stop node
            serve_other beside "${policy#*:}"
            await 30 answers "$other"
            load "$other" "$pipeline" $((pipeline * 30000)) 100000 64 >>"$scratch/others"
            stop beside
            rm -rf "$scratch/node" "$scratch/beside"
        done
        own=$(median 1 "$scratch/own")
        others=$(median 1 "$scratch/others")
        printf '%-10s %-9s %10d %15d %6s\n' "${policy%:*}" "$pipeline" "$own" "$others" \
            "$(awk "BEGIN { printf \"%.2f\", $own / $others }")"
    done
done

# restart NAME PORT COMMAND…: kills it, and puts milliseconds until it answers again into `took`.
restart() {
    local name=$1 port=$2 began
    shift 2
    stop "$name" KILL
    began=$(date +%s%N)
    "$@"
    await 300 answers "$port"
    took=$((($(date +%s%N) - began) / 1000000))
}

echo
echo "== ready after kill -9 with five million keys, ms: $rounds starts each"
serve_grepvine node --max-memory 2g
await 30 answers "$resp"
load "$resp" 64 8000000 8000000 64 >/dev/null
echo -n "grepvine:"
for ((round = 0; round < rounds; round++)); do
    restart node "$resp" serve_grepvine node --max-memory 2g
    echo -n " $took"
done
echo
stop node
rm -rf "$scratch/node"
serve_other beside everysec
await 30 answers "$other"
load "$other" 64 8000000 8000000 64 >/dev/null
redis-cli -p "$other" bgrewriteaof >/dev/null
sleep 1
await 300 eval "redis-cli -p $other info persistence | grep -q aof_rewrite_in_progress:0"
echo -n "$kind:"
for ((round = 0; round < rounds; round++)); do
    restart beside "$other" serve_other beside everysec
    echo -n " $took"
done
echo
stop beside
rm -rf "$scratch/beside"

metric() { curl -s "http://127.0.0.1:$((base + 2))/metrics" | sed -n "s/^grepvine_$1 //p"; }

echo
echo "== a gigabyte of values of 1,000 bytes, --max-memory 256m"
serve_grepvine node --max-memory 256m
await 30 answers "$resp"
echo "SET, pipeline 16: $(load "$resp" 16 1600000 1600000 1000) a second"
sleep 3
echo "keys: $(metric keys)"
echo "on the disk alone: $(metric disk_value_bytes) bytes of $(metric disk_bytes)"
echo "memory of the process: $(awk '/RssAnon/ { print $2 }' "/proc/${pids[node]}/status") KiB"
# Only root may make the system forget what it has read.
{ sync && echo 3 >/proc/sys/vm/drop_caches; } 2>/dev/null || true
for pass in 'from the disk' 'from the memory of the system'; do
    echo "GET, 50 connections, mostly $pass:"
    redis-benchmark -p "$resp" -c 50 -n 200000 -r 1600000 get key:__rand_int__ 2>/dev/null |
        tr '\r' '\n' | grep -A 3 'throughput summary'
done
echo "overwritten once: $(load "$resp" 16 1600000 1600000 1000) a second"
sleep 5
echo "on the disk: $(metric disk_bytes) bytes, $(metric disk_value_bytes) of them alone"
echo "written since the start: $(metric disk_written_bytes_total) bytes"
