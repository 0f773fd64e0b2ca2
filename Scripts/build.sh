#!/usr/bin/env bash
# Runs `swift build` with a faster allocator, and keeps its progress lines out of logs.
#   Scripts/build.sh WHAT ARGUMENT…    WHAT names the products in the message
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 2; }
echo "Building $1"
shift

# The compiler is faster with jemalloc and huge pages (docs/decisions/0129). The products do not use
# it. The loader prints a warning if the library is not installed.
if [ -z "${LD_PRELOAD:-}$(LD_PRELOAD=libjemalloc.so.2 env true 2>&1)" ]; then
    export LD_PRELOAD=libjemalloc.so.2
    [ ! -d /sys/kernel/mm/transparent_hugepage ] || export MALLOC_CONF=thp:always
fi

# On a terminal, SwiftPM shows its progress in a single line.
[ ! -t 1 ] || exec ${SWIFT:-swift} build "$@"
${SWIFT:-swift} build "$@" 2>&1 |
    sed -u -E '/^(\[[0-9]+\/[0-9]+\] |Building for |remark: Incremental compilation |$)/d'
