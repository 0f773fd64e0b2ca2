#!/usr/bin/env bash
# Benchmarks one node against redis-server. The servers run on the first core and the load generator
# on the last. Each figure is the median of several rounds. Arguments are passed to
# `grepvine bench`.
# To save the results: make bench | tee bench/results/NAME.txt
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

last_core=$(($(nproc) - 1))
base=$(free_ports "${BENCH_PORT:-27946}" 4)

measure() { taskset -c "$last_core" timeout 900 "$grepvine" bench "$@"; }

echo "machine: $(nproc) cores, $(uname -sr)"
"$grepvine" version

start redis taskset -c 0 redis-server --port "$base" --bind 127.0.0.1 --save '' \
    --appendonly no --dir "$scratch"
start single taskset -c 0 "$grepvine" serve --name single --cluster bench-single --replicas 1 \
    --port $((base + 1)) --resp-port $((base + 2)) --http-port $((base + 3)) --max-memory 2g
await 30 is_open "$base"
await 30 is_ready $((base + 3))

printf '\n== one server: redis-server on %s, then grepvine on %s\n' "$base" $((base + 2))
measure --resp "127.0.0.1:$base,127.0.0.1:$((base + 2))" --pipeline 1,16,64 \
    --server-pid "${pids[redis]},${pids[single]}" "$@"
