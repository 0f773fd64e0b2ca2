#!/usr/bin/env bash
# Compares the quorum throughput of three nodes with a Valkey primary and two replicas, where each
# SET batch ends with WAIT 1. The servers share one core and the load generator runs on another.
#   [GREPVINE_BINARY=…] [OLD=…] [ROUNDS=3] bench/replicated.sh > bench/results/NAME.txt
# OLD is a second grepvine binary to measure in interleaved rounds. valkey-server and
# valkey-benchmark 9.1 must be on PATH; conda-forge's valkey-server package provides both.
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

server=$(command -v valkey-server) && load=$(command -v valkey-benchmark) || {
    echo "valkey-server and valkey-benchmark 9.1 must be on PATH; install conda-forge's" \
        "valkey-server package" >&2
    exit 2
}
rounds=${ROUNDS:-3}
base=$(free_ports "${BENCH_PORT:-30946}" 9)
clients=48
keys=100000

is_serving() { redis-cli -p "$1" get no-such-key >/dev/null 2>&1; }
accepts_writes() { [[ $(redis-cli -p "$1" set warm up 2>/dev/null) == OK ]]; }

start_grepvine() {
    local seeds="127.0.0.1:$base,127.0.0.1:$((base + 1)),127.0.0.1:$((base + 2))" n
    for n in 0 1 2; do
        start "n$n" taskset -c 0 "$1" serve --name "n$n" --port $((base + n)) \
            --resp-port $((base + 3 + n)) --http-port $((base + 6 + n)) --seeds "$seeds" --expect 3
    done
    for n in 0 1 2; do await 60 accepts_writes $((base + 3 + n)); done
    ports=($((base + 3)) $((base + 4)) $((base + 5)))
    # Just after startup, older builds misreported writes of a key via several nodes as conflicts.
    sleep 1
}

start_valkey() {
    local n replica
    for n in 0 1 2; do
        mkdir -p "$scratch/v$n"
        replica=()
        ((n == 0)) || replica=(--replicaof 127.0.0.1 "$base")
        start "n$n" taskset -c 0 "$server" --port $((base + n)) --dir "$scratch/v$n" --save '' \
            "${replica[@]}"
        await 30 is_serving $((base + n))
    done
    await 60 eval "redis-cli -p $base info replication | grep -q connected_slaves:2"
    ports=("$base")
}

# Prints the total CPU time of the three servers, in hundredths of a second.
ticks() {
    for n in 0 1 2; do cat "/proc/${pids[n$n]}/stat"; done |
        awk '{ t += $14 + $15 } END { print t }'
}

# run OPERATIONS REQUESTS OPTION…: spreads REQUESTS requests over the servers; OPERATIONS excludes
# the WAIT commands among them. Prints operations per second, CPU time per operation in
# microseconds, and the highest p99 latency of any load generator in milliseconds.
run() {
    local count=$1 requests=$2 started before elapsed jobs=() job port
    shift 2
    rm -f "$scratch"/load-*
    before=$(ticks)
    started=$(date +%s%N)
    for port in "${ports[@]}"; do
        taskset -c 1 "$load" -p "$port" -c $((clients / ${#ports[@]})) -r "$keys" -d 64 --csv \
            -n $((requests / ${#ports[@]})) "$@" >"$scratch/load-$port" 2>&1 &
        jobs+=($!)
    done
    # A load generator exits at the first error, which would otherwise inflate the throughput.
    for job in "${jobs[@]}"; do wait "$job" || { cat "$scratch"/load-* >&2 && exit 1; }; done
    elapsed=$((($(date +%s%N) - started) / 1000))
    tail -q -n 1 "$scratch"/load-* | tr -d '"' |
        awk -F , -v count="$count" -v elapsed="$elapsed" -v ticks=$(($(ticks) - before)) '
            $7 > p99 { p99 = $7 }
            END { printf "%d %.1f %.1f\n", count * 1e6 / elapsed, ticks * 1e4 / count, p99 }'
}

declare -A commands=(
    [SET]='SET key:__rand_int__ __data__' [GET]='GET key:__rand_int__'
    [SETEX]='SETEX key:__rand_int__ 3600 __data__')
rows=(SET-1 SET-16 SET-64 GET-1 GET-16 GET-64 SETEX-16)

# row NAME ROW COUNT
row() {
    local operation=${2%-*} depth=${2#*-} count=$3 command
    read -r -a command <<<"${commands[$operation]}"
    if [[ $1 == valkey && $operation != GET ]]; then
        run "$count" $((count + count / depth)) -- "$depth" "${command[@]}" ';' WAIT 1 0
    else
        run "$count" "$count" -P "$depth" -- "${command[@]}"
    fi
}

# measure NAME: loads the keys, then runs each row for about 3 s, calibrated by a short trial.
measure() {
    local each trial
    row "$1" SET-16 $((keys * 3)) >/dev/null
    for each in "${rows[@]}"; do
        trial=$(row "$1" "$each" 19200)
        row "$1" "$each" $((${trial%% *} * 3)) >>"$scratch/$1-$each"
    done
    for n in 0 1 2; do stop "n$n"; done
}

names=(grepvine ${OLD:+old} valkey)
for ((round = 0; round < rounds; round++)); do
    start_grepvine "$grepvine"
    measure grepvine
    if [[ -n ${OLD:-} ]]; then
        start_grepvine "$OLD"
        measure old
    fi
    start_valkey
    measure valkey
done

echo "machine: $(nproc) cores, $(uname -sr)"
"$grepvine" version
"$server" --version
echo
cat <<TEXT
$clients connections, 64-byte values, $keys keys, medians of $rounds interleaved rounds.
Columns per server: ops/s, CPU time per operation (us), p99 latency (ms), and grepvine's throughput
divided by that server's. Valkey serves GET from the primary only.

TEXT
printf '%-5s %-8s' '' pipeline
for name in "${names[@]}"; do printf ' %10s %5s %6s %5s' "$name" us p99 ratio; done
echo
for each in "${rows[@]}"; do
    printf '%-5s %-8s' "${each%-*}" "${each#*-}"
    for name in "${names[@]}"; do
        file=$scratch/$name-$each
        rate=$(median 1 "$file")
        printf ' %10s %5s %6s %5s' "$rate" "$(median 2 "$file")" "$(median 3 "$file")" \
            "$(awk "BEGIN { printf \"%.2f\", $(median 1 "$scratch/grepvine-$each") / $rate }")"
    done
    echo
done

# Report the range as well, because the performance of a shared machine varies between rounds.
printf '\nMinimum and maximum ratio in a single round:\n\n'
for each in "${rows[@]}"; do
    printf '%-5s %-8s' "${each%-*}" "${each#*-}"
    for name in "${names[@]:1}"; do
        paste "$scratch/grepvine-$each" "$scratch/$name-$each" | awk -v name="$name" '
            { ratio = $1 / $4 }
            NR == 1 || ratio < low { low = ratio }
            ratio > high { high = ratio }
            END { printf " %10s %5.2f to %5.2f", name, low, high }'
    done
    echo
done
