#!/usr/bin/env bash
# Measures grep at QUORUM against ONE on three local nodes: first while the replicas agree, then
# while one has missed a new version of every document. Fails if a result at QUORUM is wrong.
#   GREPVINE_BINARY=… bench/grep-quorum.sh [DOCUMENTS] > bench/results/NAME.txt
# The default is 1,000,000 documents. Times are in microseconds.
set -euo pipefail
documents=${1:-1000000}
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

base=$(free_ports "${BENCH_PORT:-29966}" 9)
address() { echo "127.0.0.1:$((base + $1))"; }
seeds="$(address 0),$(address 1),$(address 2)"
# Without hints, repair and failure detection, a replica that has missed writes stays behind.
for node in 0 1 2; do
    start "n$node" "$grepvine" serve --name "n$node" --cluster bench-grep --expect 3 \
        --seeds "$seeds" --port $((base + node)) --resp-port $((base + node + 3)) \
        --http-port $((base + node + 6)) --enable-chaos --hints-memory 0 --repair-interval 10m \
        --gossip-suspicion-multiplier 40 --gossip-probe-interval 10s
done
for node in 0 1 2; do await 60 is_ready $((base + node + 6)); done

# write EVEN ODD: writes every document through n0, with one word for even and one for odd numbers.
write() {
    awk -v count="$documents" -v even="$1" -v odd="$2" 'BEGIN {
        for (n = 0; n < count; n++)
            printf "{\"id\":\"%08d\",\"state\":\"%s\",\"text\":\"%0150d\"}\n",
                n, n % 2 ? odd : even, 0
    }' | "$grepvine" import - --server "$(address 0)" --prefix doc/ --key id >&2
}

# expect PATTERN COUNT: checks the number of documents that a grep at QUORUM finds.
expect() {
    local status=0 found
    "$grepvine" grep -l --consistency quorum --timeout 5m --server "$(address 1)" "$1" \
        >"$scratch/found" || status=$?
    found=$(wc -l <"$scratch/found")
    ((status <= 1 && found == $2)) && return
    echo "'$1' found $found documents with exit code $status, expected $2" >&2
    exit 1
}

compare() {
    local level
    for level in one quorum; do
        printf '\n== %s, at %s\n' "$1" "$level"
        "$grepvine" bench --server "$(address 1)" --seconds 2 --consistency "$level" \
            --grep absent --grep '"id":"0000000' --grep "$2"
    done
}

echo "machine: $(nproc) cores, $(uname -sr)"
"$grepvine" version
write old old
expect old "$documents"
compare "replicas agree" old

"$grepvine" chaos partition --peer n0 --server "$(address 2)" >/dev/null
write new gone
expect old 0
expect new $(((documents + 1) / 2))
compare "one replica is behind" 'old|new'

printf '\n== confirmations on the coordinator\n'
exec 3<>"/dev/tcp/127.0.0.1/$((base + 7))"
printf 'GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n' >&3
grep -E '^grepvine_grep_(confirmations|disputed_hits|superseded_hits)_total [1-9]' <&3 ||
    { echo "no hit was disputed, so the replica was not behind or not searched" >&2; exit 1; }
