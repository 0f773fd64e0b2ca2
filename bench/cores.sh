#!/usr/bin/env bash
# Measures how one process scales from one node up to one node per core: throughput and server CPU
# time per command, with cluster-aware clients. The load generator runs on the same machine, so it
# competes with the server for CPU in the last rows.
#   [GREPVINE_BINARY=…] [ROUNDS=3] bench/cores.sh > bench/results/NAME.txt
# valkey-benchmark must be on PATH; conda-forge's valkey-server package provides it.
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

load=$(command -v valkey-benchmark) || {
    echo "valkey-benchmark not found on PATH; install conda-forge's valkey-server package" >&2
    exit 2
}
rounds=${ROUNDS:-3}
max_cores=$(nproc)
base=$(free_ports "${BENCH_PORT:-32946}" $((3 * max_cores)))
resp=$((base + 2 * max_cores))

all_ready() {
    local core
    for ((core = 0; core < $1; core++)); do is_ready $((base + max_cores + core)) || return 1; done
}

# run TEST: sends one million commands. Sets `rate` to commands per second and `cost` to the
# server's CPU time per command in microseconds.
run() {
    local count=1000000 started before ticks
    before=$(awk '{ print $14 + $15 }' "/proc/${pids[node]}/stat")
    started=$(date +%s%N)
    "$load" --cluster -p "$resp" -t "$1" -c 48 -P 16 -r 100000 -d 64 -n "$count" >/dev/null 2>&1
    rate=$((count * 1000000 / (($(date +%s%N) - started) / 1000)))
    ticks=$(($(awk '{ print $14 + $15 }' "/proc/${pids[node]}/stat") - before))
    cost=$(awk "BEGIN { printf \"%.2f\", $ticks * 10000 / $count }")
}

for ((round = 0; round < rounds; round++)); do
    for ((cores = 1; cores <= max_cores; cores++)); do
        start node "$grepvine" serve --cores "$cores" --name bench --port "$base" \
            --http-port $((base + max_cores)) --resp-port "$resp" --resp-mode cluster \
            --grep-index off
        await 30 all_ready "$cores"
        run set
        for operation in set get; do
            run "$operation"
            echo "$rate" >>"$scratch/$operation-$cores-rate"
            echo "$cost" >>"$scratch/$operation-$cores-cost"
        done
        stop node
    done
done

echo "machine: $max_cores cores, $(uname -sr)"
"$grepvine" version
echo
echo "Throughput (commands/s) and server CPU time per command (us): 48 connections,"
echo "pipeline 16, 64-byte values, median of $rounds interleaved rounds"
printf '%5s %10s %6s %10s %6s\n' cores SET us GET us
for ((cores = 1; cores <= max_cores; cores++)); do
    printf '%5d' "$cores"
    for operation in set get; do
        printf ' %10s %6s' "$(median 1 "$scratch/$operation-$cores-rate")" \
            "$(median 1 "$scratch/$operation-$cores-cost")"
    done
    echo
done
