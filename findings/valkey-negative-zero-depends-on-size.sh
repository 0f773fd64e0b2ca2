#!/usr/bin/env bash
# Whether Valkey keeps the sign of the score -0 depends on the size of the sorted set.
#
# Version: valkey-server 9.1.0 from conda-forge. Requires micromamba.
# A program that negates its priorities sends -0 for the priority 0. ZSCORE returns "0" while the
# set is a listpack, and "-0" for a member that was added after it became a skip list. A comparison
# of replies as text therefore passes with little data and fails with more. Grepvine always keeps
# the sign. The script exits with 0 while the two differ.
set -euo pipefail

command -v micromamba >/dev/null || {
    echo "micromamba not found on PATH" >&2
    exit 2
}
directory=$(mktemp --directory)
server=
trap '[[ -z $server ]] || kill "$server"; rm -r "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$directory/env" --channel conda-forge \
    valkey-server=9.1.0 >install.log
env/bin/valkey-server --unixsocket "$directory/socket" --port 0 --save '' >server.log &
server=$!
for _ in {1..50}; do
    [[ -S socket ]] && break
    sleep 0.1
done

ask() { env/bin/valkey-cli -s socket "$@"; }
for number in {1..200}; do echo "ZADD large $number job$number"; done | ask >added.log
seen=
for key in small large; do
    ask ZADD $key -0 urgent >>added.log
    seen+="$(ask OBJECT ENCODING $key) $(ask ZSCORE $key urgent); "
done
echo "$seen"
[[ $seen == 'listpack 0; skiplist -0; ' ]]
