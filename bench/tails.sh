#!/usr/bin/env bash
# How long the slowest of a thousand requests takes while three nodes do something else as well:
# 2,500 reads and 2,500 writes a second at QUORUM through one node, in four minutes.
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

# load TEST: one line of JSON about `window` seconds of it.
load() {
    # Ahead of the nodes: what it says is how long they take, not how long it waits for a core.
    nice -n -10 "$grepvine" bench --resp "$resp" --test "$1" --rate 2500 --clients 25 \
        --keys "$keys" --seconds "$window" --rounds 1 --skip-load --json 2>/dev/null || true
}

field() { grep -o "\"$1\":[0-9]*" "$2" | head -n 1 | cut -d : -f 2; }

milliseconds() { awk -v n="$(field "$1" "$2")" 'BEGIN { printf "%.2f", n / 1e6 }'; }

# measure NAME [COMMAND…]: while the command runs, which is ended afterwards if it still does.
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

# Each line that a pattern without literals matches, again and again. The program that asks runs
# behind the nodes, as if on another machine, and its last grep is over before the next measurement.
grep_all() {
    trap exit TERM
    while :; do
        nice -n 19 "$grepvine" grep --server "127.0.0.1:$base" -c '[0-9]v[a-f]*v+$' || true
    done
}

# write COUNT OPTION…: so many new keys, sent at once through the first node.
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
    "$grepvine" bench --resp "$resp" --test get --keys "$keys" --seconds 1 --rounds 1 &>/dev/null
    # Until what was loaded has its indexes for greps.
    sleep 10
    measure 'at rest'
    measure 'greps over everything' grep_all
    write 100000 PX $((window * 500))
    measure '100,000 keys expire'
    stop n2
    write 100000
    start_node 2
    await 60 is_ready $((base + 8))
    measure '100,000 keys that one owner lacks'
    measure 'a node is killed' kill -KILL "${pids[n1]}"
    unset 'pids[n1]'
    for n in 0 2; do stop "n$n"; done
    rm -r "$scratch"/data?
done

echo "machine: $(nproc) cores, $(uname -sr)"
"$grepvine" version
cat <<TEXT

Latency in milliseconds at 2,500 reads and 2,500 writes a second for $window s through one of three
nodes, QUORUM, $keys keys, values of 64 bytes. Medians of $rounds rounds; errors of all rounds.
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
