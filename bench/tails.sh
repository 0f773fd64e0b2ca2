#!/usr/bin/env bash
# Measures p99 and p99.9 latency while three nodes do background work. The load is 2,500 reads/s
# and 2,500 writes/s at QUORUM through one node. A run takes about four minutes.
#   [GREPVINE_BINARY=…] [SECONDS_EACH=10] [KEYS=1000000] [ROUNDS=3] bench/tails.sh
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

window=${SECONDS_EACH:-10}
rounds=${ROUNDS:-3}
keys=${KEYS:-1000000}
base=$(free_ports "${BENCH_PORT:-31946}" 9)
seeds="127.0.0.1:$base,127.0.0.1:$((base + 1)),127.0.0.1:$((base + 2))"
resp=127.0.0.1:$((base + 3))

start_node() {
    start "n$1" "$grepvine" serve --name "n$1" --port $((base + $1)) \
        --resp-port $((base + 3 + $1)) --http-port $((base + 6 + $1)) --seeds "$seeds" --expect 3 \
        --data "$scratch/data$1" --fsync off --hints-memory 1m
}

# load TEST: runs TEST for `window` seconds and prints the result as one line of JSON.
load() {
    # Run at a higher priority than the nodes, so that latency excludes client scheduling delay.
    nice -n -10 "$grepvine" bench --resp "$resp" --test "$1" --rate 2500 --clients 25 \
        --keys "$keys" --seconds "$window" --rounds 1 --skip-load --keep-keys --json \
        2>/dev/null || true
}

field() { grep -o "\"$1\":[0-9]*" "$2" | head -n 1 | cut -d : -f 2; }

milliseconds() { awk -v n="$(field "$1" "$2")" 'BEGIN { printf "%.2f", n / 1e6 }'; }

# measure NAME [COMMAND…]: measures latency while COMMAND runs, then stops COMMAND if necessary.
measure() {
    local name=$1 loads=() other='' test
    shift
    for test in get set; do
        load "$test" >"$scratch/$test" &
        loads+=($!)
    done
    sleep 1
    if (($#)); then
        "$@" >/dev/null 2>&1 &
        other=$!
    fi
    wait "${loads[@]}"
    [[ -z $other ]] || { kill "$other" 2>/dev/null || true; wait "$other" 2>/dev/null || true; }
    for test in get set; do
        printf '%s %s %s ' \
            "$(milliseconds p99Nanoseconds "$scratch/$test")" \
            "$(milliseconds p999Nanoseconds "$scratch/$test")" \
            "$(field errors "$scratch/$test")"
    done >>"$scratch/row $name"
    echo >>"$scratch/row $name"
    ((round > 0)) || names+=("$name")
}

# Repeats a full-scan grep (a pattern without literals). The client runs at the lowest priority to
# approximate a remote client, and its last grep finishes before the next measurement starts.
grep_all() {
    trap exit TERM
    while :; do
        nice -n 19 "$grepvine" grep --server "127.0.0.1:$base" -c '[0-9]v[a-f]*v+$' || true
    done
}

# write COUNT OPTION…: writes COUNT new keys in one pipeline through the first node.
write() {
    local count=$1
    shift
    awk -v n="$count" -v options="$*" 'BEGIN {
        for (i = 0; i < n; i++) printf "SET other:%d:%d value %s\r\n", n, i, options
    }' | redis-cli -p $((base + 3)) --pipe >/dev/null
}

names=()
for ((round = 0; round < rounds; round++)); do
    for n in 0 1 2; do start_node "$n"; done
    for n in 0 1 2; do await 60 is_ready $((base + 6 + n)); done
    "$grepvine" bench --resp "$resp" --test get --keys "$keys" --seconds 1 --rounds 1 \
        --keep-keys &>/dev/null
    # Wait for the nodes to index the loaded data.
    sleep 10
    measure 'no background work'
    measure 'full-scan greps' grep_all
    write 100000 PX $((window * 500))
    measure '100,000 keys expire'
    stop n2
    write 100000
    start_node 2
    await 60 is_ready $((base + 8))
    measure 'repair of 100,000 keys on one replica'
    measure 'a node is killed' kill -KILL "${pids[n1]}"
    unset 'pids[n1]'
    for n in 0 2; do stop "n$n"; done
    rm -r "$scratch"/data?
done

echo "machine: $(nproc) cores, $(uname -sr)"
"$grepvine" version
cat <<TEXT

Latency in ms at 2,500 reads/s and 2,500 writes/s for $window s through one of three nodes, QUORUM,
$keys keys, 64-byte values. Latencies are medians of $rounds rounds; errors are totals.
TEXT
printf '%-42s %9s %9s %7s %9s %9s %7s\n' '' 'GET p99' 'p99.9' errors 'SET p99' 'p99.9' errors
for name in "${names[@]}"; do
    printf '%-42s' "$name"
    file="$scratch/row $name"
    for first in 1 4; do
        printf ' %9s %9s %7s' "$(median "$first" "$file")" "$(median $((first + 1)) "$file")" \
            "$(awk -v column=$((first + 2)) '{ n += $column } END { print n }' "$file")"
    done
    echo
done
