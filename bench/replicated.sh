#!/usr/bin/env bash
# Three nodes on one core, with the load on another: reads and writes a second that a majority has
# seen, beside Valkey with a primary and two replicas, where each batch of SET ends with WAIT 1.
#   [GREPVINE_BINARY=…] [OLD=…] [ROUNDS=3] bench/replicated.sh > bench/results/NAME.txt
# OLD is another grepvine to measure in turns with this one. valkey-server and valkey-benchmark 9.1
# must be in the path: conda-forge has them in its package valkey-server.
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

server=$(command -v valkey-server) && load=$(command -v valkey-benchmark) || {
    echo "valkey-server and valkey-benchmark 9.1 must be in the path; conda-forge's package" \
        "valkey-server has them" >&2
    exit 2
}
rounds=${ROUNDS:-3}
base=$(free_ports "${BENCH_PORT:-30946}" 9)
clients=48
keys=100000

answers() { redis-cli -p "$1" get no-such-key >/dev/null 2>&1; }
takes_writes() { [[ $(redis-cli -p "$1" set warm up 2>/dev/null) == OK ]]; }

start_grepvine() {
    local seeds="127.0.0.1:$base,127.0.0.1:$((base + 1)),127.0.0.1:$((base + 2))" n
    for n in 0 1 2; do
        start "n$n" taskset -c 0 "$1" serve --name "n$n" --port $((base + n)) \
            --resp-port $((base + 3 + n)) --http-port $((base + 6 + n)) --seeds "$seeds" --expect 3
    done
    for n in 0 1 2; do await 60 takes_writes $((base + 3 + n)); done
    ports=($((base + 3)) $((base + 4)) $((base + 5)))
    # Older builds took some writes of one key through several nodes for conflicts at first.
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
        await 30 answers $((base + n))
    done
    await 60 eval "redis-cli -p $base info replication | grep -q connected_slaves:2"
    ports=("$base")
}

# Hundredths of a second of processor that the three have taken.
ticks() {
    for n in 0 1 2; do cat "/proc/${pids[n$n]}/stat"; done |
        awk '{ t += $14 + $15 } END { print t }'
}

# run OPERATIONS REQUESTS OPTION…: so many requests, spread over the servers, which do so many
# operations. Prints operations a second, microseconds of processor for each, and the highest p99 of
# the loads in milliseconds.
run() {
    local count=$1 requests=$2 began before took jobs=() job port
    shift 2
    rm -f "$scratch"/load-*
    before=$(ticks)
    began=$(date +%s%N)
    for port in "${ports[@]}"; do
        taskset -c 1 "$load" -p "$port" -c $((clients / ${#ports[@]})) -r "$keys" -d 64 --csv \
            -n $((requests / ${#ports[@]})) "$@" >"$scratch/load-$port" 2>&1 &
        jobs+=($!)
    done
    # A load ends at the first error, which would look like speed.
    for job in "${jobs[@]}"; do wait "$job" || { cat "$scratch"/load-* >&2 && exit 1; }; done
    took=$((($(date +%s%N) - began) / 1000))
    tail -q -n 1 "$scratch"/load-* | tr -d '"' |
        awk -F , -v count="$count" -v took="$took" -v ticks=$(($(ticks) - before)) '
            $7 > p99 { p99 = $7 }
            END { printf "%d %.1f %.1f\n", count * 1e6 / took, ticks * 1e4 / count, p99 }'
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

# measure NAME: makes the keys, then each row for about three seconds, by the rate of a short trial.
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
$clients connections, values of 64 bytes, $keys keys, medians of $rounds rounds in turns.
For each server: operations a second, microseconds of processor for each, p99 in milliseconds, and
grepvine's rate divided by its own. Valkey's GET asks the primary alone.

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

# The speed of a shared machine changes from minute to minute.
printf '\nThe lowest and the highest ratio of a single round:\n\n'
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
