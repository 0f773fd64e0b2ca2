#!/usr/bin/env bash
# Valkey's GEOSEARCH does not find members on the eastern and northern limits of its coordinates.
#
# Version: valkey-server 9.1.0 from conda-forge. Requires micromamba.
# GEOADD accepts the longitude 180 and the latitude 85.05112878, and stores a score that needs more
# than the 52 bits of a geohash. A search 110 m from such a member, or one that covers the whole
# earth, then omits it. The western and southern limits work. Grepvine puts these points into the
# last cell, so a comparison with Valkey differs here, as does a sorted set that is copied from it.
# The script exits with 0 while the bug is present.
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

ask() { env/bin/valkey-cli -s socket "$@" | sort | paste --serial --delimiters ' '; }
added=$(ask GEOADD map 180 10 east -180 10 west 10 85.05112878 north 10 -85.05112878 south)
near=$(ask GEOSEARCH map FROMLONLAT 179.999 10 BYRADIUS 10 km)
everywhere=$(ask GEOSEARCH map FROMLONLAT 0 0 BYRADIUS 30000 km)
seen="$added | $(ask ZSCORE map east) | $near | $everywhere"
echo "$seen"
[[ $seen == '4 | 10138940401276180 | west | south west' ]]
