#!/usr/bin/env bash
# Tests the client on the POSIX-only variant of its C shim, which Linux does not otherwise use.
#   Tests/Tools/portable-test.sh PRODUCTS    the directory of the debug build of the tests
# The Swift code is the same on every system, so only the shim is compiled again, and the tests are
# linked with it. The nodes that they start are the ordinary grepvine binary.
set -euo pipefail
[ $# -eq 1 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 2; }
products=$(cd "$1" && pwd)
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# A node needs epoll, so no suite that runs a node inside the test process belongs here.
suites=(
    TransportTests.{Address,Mailbox,Poller,TLS}Tests
    'TransportTests.SocketTests/(?!edgeTriggered)\w+\('
    StorageTests.ChecksumTests
    ClientTests.{ClientLimit,CompletionBatch,Failure,FanOut,Grep,HostileNode,Lifecycle,Routing}Tests
    ClusterTests.ClusterTests/ClientSockets
)

mkdir "$work/CPOSIX.build"
for source in Sources/C/CPOSIX/*.c; do
    "${CC:-clang}" -std=c11 -pedantic -Wall -Wextra -Werror -O2 -fPIC -D_POSIX_C_SOURCE=200809L \
        -DGREPVINE_POSIX_ONLY -ISources/C/CPOSIX/include -c "$source" \
        -o "$work/CPOSIX.build/$(basename "$source").o"
done
printf '%s\n' "$work"/CPOSIX.build/*.o > "$work/objects"
tests=$products/portable-tests
Tests/Tools/link-tests.sh "$tests" "$work/objects"
if nm --undefined-only "$tests" | grep -E 'epoll|eventfd|accept4'; then
    echo "the portable tests were linked with Linux system calls" >&2
    exit 1
fi

LONG_TESTS=1 Tests/Tools/test.sh "$tests" "${suites[@]}"
