#!/usr/bin/env bash
# Starts three nodes, loads and searches documents, kills and restarts one node, and adds a fourth.
# Prints each command with its output, and exits with an error if a step fails. See docs/demo.md.
set -euo pipefail
cd "$(dirname "$0")/.."
source Scripts/cluster.sh

base=$(free_ports "${DEMO_PORT:-17946}" 12)
rpc() { echo $((base + $1 - 1)); }
resp() { echo $((base + $1 + 3)); }
http() { echo $((base + $1 + 7)); }
seeds="127.0.0.1:$(rpc 1),127.0.0.1:$(rpc 2),127.0.0.1:$(rpc 3)"

narrate() { printf '\n# %s\n' "$*"; }

print_command() {
    local argument line='$' arguments=("$@")
    (($# <= 24)) || arguments=("${@:1:4}" '…' "${@:$#-2}")
    for argument in "${arguments[@]}"; do
        [[ $argument == "$grepvine" ]] && argument=grepvine
        [[ $argument =~ ^[A-Za-z0-9_./:=,@%+…-]+$ ]] || argument="'$argument'"
        line+=" $argument"
    done
    printf '%s\n' "$line"
}

# run COMMAND…: prints COMMAND, runs it for at most $time_limit seconds (60), and saves its output
# in $output.
run() {
    print_command "$@"
    local status=0
    output=$(timeout "${time_limit:-60}" "$@" 2>&1 </dev/null) || status=$?
    printf '%s\n' "$output"
    return "$status"
}

fail() {
    echo "the demo failed: $*" >&2
    exit 1
}

expect() { [[ $output == *"$1"* ]] || fail "expected '$1'"; }

has_ended() { ! kill -0 "${pids[$1]}" 2>/dev/null; }

# cli NODE COMMAND…: runs a grepvine subcommand against the given node.
cli() {
    local node=$1
    shift
    run "$grepvine" "$@" --server "127.0.0.1:$(rpc "$node")"
}

# start_node NODE FLAG…: starts a node in the background.
start_node() {
    local command=(
        "$grepvine" serve --name "n$1" --cluster demo "${@:2}" --seeds "$seeds"
        --port "$(rpc "$1")" --resp-port "$(resp "$1")" --http-port "$(http "$1")"
    )
    print_command "${command[@]}"
    start "n$1" "${command[@]}"
}

narrate "Start three nodes. They form a cluster from a list of seed addresses."
for node in 1 2 3; do start_node "$node" --expect 3 --replicas 3; done
for node in 1 2 3; do await 30 is_ready "$(http "$node")"; done
cli 1 members

narrate "Load this machine's licence texts and package documentation."
documents=(/usr/share/common-licenses)
if (($(du -sk /usr/share/doc | cut -f1) < 262144)); then
    documents+=(/usr/share/doc)
else
    mapfile -t -O 1 documents < <(
        find /usr/share/doc -mindepth 1 -maxdepth 1 -type d | sort | head -n 200)
fi
# Exit code 3 means a partial load: on some machines a file exceeds the value size limit.
cli 1 load "${documents[@]}" || [ $? = 3 ]

narrate "Write a key through one node and read it through the others."
cli 1 set greeting 'hello from node one'
cli 2 get greeting
expect 'hello from node one'
if command -v redis-cli >/dev/null; then
    run redis-cli -p "$(resp 3)" get greeting
    expect 'hello from node one'
    run redis-cli -p "$(resp 3)" set counter 42 EX 600
    expect OK
    run redis-cli -p "$(resp 2)" ttl counter
fi
cli 2 explain greeting

narrate "Search all documents in the cluster with a regular expression."
cli 3 grep -n --heading --limit 5 'WITHOUT WARRANT(Y|IES)'
expect WARRANT
cli 3 grep -c -i 'free software' --prefix /usr/share/common-licenses
baseline=$output

narrate "Send JSON documents over HTTP, find one at QUORUM, and delete the matching ones as a job."
printf '%s\n' '{"id":1,"level":"error"}' '{"id":2,"level":"info"}' >"$scratch/logs.ndjson"
run curl -sS --data-binary "@$scratch/logs.ndjson" \
    "http://127.0.0.1:$(http 1)/v1/ingest?prefix=logs/&key=id"
expect '"stored":2'
cli 2 grep --consistency quorum --prefix logs/ error
expect logs/1
cli 3 grep --prefix logs/ error --delete --yes
expect '1 of 1'
run curl -sS "http://127.0.0.1:$(http 2)/v1/keys?prefix=logs/"
expect logs/2

narrate "Follow a search through n3: it prints the existing match, and then one written through n1."
follow=(
    "$grepvine" grep --follow --limit 2 --prefix logs/ 'info|timeout'
    --server "127.0.0.1:$(rpc 3)"
)
print_command "${follow[@]}"
start follow "${follow[@]}"
await 30 grep -qs logs/2 "$scratch/follow.log"
cli 1 set logs/3 'timeout after 5 s'
await 30 has_ended follow
stop follow
output=$(grep -v '^grepvine: continue' "$scratch/follow.log")
printf '%s\n' "$output"
expect 'logs/3:timeout after 5 s'

narrate "Crash n3 with SIGKILL."
print_command kill -9 "${pids[n3]}"
stop n3 KILL

narrate "QUORUM writes and reads still succeed: they need only two of the three replicas."
cli 1 set --consistency quorum greeting 'hello without node three'
cli 2 get --consistency quorum greeting
expect 'hello without node three'

n3_has_state() {
    "$grepvine" members --server "127.0.0.1:$(rpc 1)" 2>/dev/null | grep -q "n3.*$1"
}

narrate "The gossip failure detector marks n3 as dead."
await 30 n3_has_state dead
cli 1 members

narrate "A write at ALL needs every replica, so it fails immediately and names the missing node."
if cli 1 set --consistency all greeting 'not possible now'; then
    fail "a write at ALL succeeded while a replica was down"
fi
expect n3

narrate "Search results are still complete: the remaining replicas cover n3's partitions."
cli 1 grep -c -i 'free software' --prefix /usr/share/common-licenses
[[ $output == "$baseline" ]] || fail "grep returned different results while n3 was down"

narrate "Restart n3. It rejoins and recovers its data from the other replicas before serving reads."
start_node 3 --expect 3 --replicas 3
await 60 is_ready "$(http 3)"
cli 3 get greeting
expect 'hello without node three'
cli 3 members

# Repeats the search until $scratch/joined exists, and records whether each result is the baseline.
repeat_grep() {
    local result
    until [[ -e $scratch/joined ]]; do
        if result=$(timeout 60 "$grepvine" grep -c -i 'free software' \
            --prefix /usr/share/common-licenses --server "127.0.0.1:$(rpc 2)" 2>&1) &&
            [[ $result == "$baseline" ]]; then
            echo same
        else
            printf 'different:\n%s\n' "$result"
        fi
        sleep 0.1
    done
}

narrate "Add a fourth node. It receives a quarter of the data while the search is repeated."
start greps repeat_grep
start_node 4
time_limit=300 cli 1 topology --wait
grep -Eq '^n4 +active' <<<"$output" || fail "n4 has not joined"
touch "$scratch/joined"
await 60 has_ended greps
! grep -v '^same$' "$scratch/greps.log" || fail "grep returned different results while n4 joined"
searches=$(wc -l <"$scratch/greps.log")

narrate "All $searches searches had the same hits, and so does a search through n4."
cli 4 grep -c -i 'free software' --prefix /usr/share/common-licenses
[[ $output == "$baseline" ]] || fail "grep returned different results after n4 joined"

narrate "Stop all four nodes."
for node in 1 2 3 4; do stop "n$node"; done
cat <<'END'
The demo is complete: all steps succeeded.

Next steps:
  make install PREFIX="$HOME/.local"    # install the optimised binary, manual page and completions
  grepvine dev                          # start three local nodes and print example commands
END
