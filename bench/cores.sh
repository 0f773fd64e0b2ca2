#!/usr/bin/env bash
# One process with one node, then with two, up to one for each core: commands a second of clients
# that know which core owns a key, and the processor time that each takes. The load runs on the same
# machine, so the last rows show what is left for it, too.
#   [GREPVINE_BINARY=…] [ROUNDS=3] bench/cores.sh > bench/results/NAME.txt
# valkey-benchmark must be in the path; conda-forge has it in its package valkey-server.
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

load=$(command -v valkey-benchmark) || {
    echo "valkey-benchmark must be in the path; conda-forge's package valkey-server has it" >&2
    exit 2
}
rounds=${ROUNDS:-3}
most=$(nproc)
base=$(free_ports "${BENCH_PORT:-32946}" $((3 * most)))
resp=$((base + 2 * most))

is_whole() {
    local core
    for ((core = 0; core < $1; core++)); do is_ready $((base + most + core)) || return 1; done
}

# run TEST: a million commands. Puts commands a second into `rate`, and microseconds of the
# server's processor time for each into `cost`.
run() {
    local count=1000000 began before ticks
    before=$(awk '{ print $14 + $15 }' "/proc/${pids[node]}/stat")
    began=$(date +%s%N)
    "$load" --cluster -p "$resp" -t "$1" -c 48 -P 16 -r 100000 -d 64 -n "$count" >/dev/null 2>&1
    rate=$((count * 1000000 / (($(date +%s%N) - began) / 1000)))
    ticks=$(($(awk '{ print $14 + $15 }' "/proc/${pids[node]}/stat") - before))
    cost=$(awk "BEGIN { printf \"%.2f\", $ticks * 10000 / $count }")
}

for ((round = 0; round < rounds; round++)); do
    for ((cores = 1; cores <= most; cores++)); do
        start node "$grepvine" serve --cores "$cores" --name bench --port "$base" \
            --http-port $((base + most)) --resp-port "$resp" --resp-mode cluster --grep-index off
        await 30 is_whole "$cores"
        run set
        for operation in set get; do
            run "$operation"
            echo "$rate" >>"$scratch/$operation-$cores-rate"
            echo "$cost" >>"$scratch/$operation-$cores-cost"
        done
        stop node
    done
done

echo "machine: $most cores, $(uname -sr)"
"$grepvine" version
echo
echo "commands a second, and microseconds of the server's processor time for each: 48 connections,"
echo "pipeline 16, values of 64 bytes, median of $rounds rounds in turns"
printf '%5s %10s %6s %10s %6s\n' cores SET us GET us
for ((cores = 1; cores <= most; cores++)); do
    printf '%5d' "$cores"
    for operation in set get; do
        printf ' %10s %6s' "$(median 1 "$scratch/$operation-$cores-rate")" \
            "$(median 1 "$scratch/$operation-$cores-cost")"
    done
    echo
done
