#!/usr/bin/env bash
# Runs `swift build` with a faster allocator, and shows its progress also without a terminal.
#   Scripts/build.sh WHAT ARGUMENT…    WHAT names the products in the message
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 2; }
echo "Building $1"
shift

# The compiler is faster with jemalloc and huge pages. The products do not use it.
# The loader prints a warning if the library is not installed.
if [ -z "${LD_PRELOAD:-}$(LD_PRELOAD=libjemalloc.so.2 env true 2>&1)" ]; then
    export LD_PRELOAD=libjemalloc.so.2
    [ ! -d /sys/kernel/mm/transparent_hugepage ] || export MALLOC_CONF=thp:always
fi

# On a terminal, SwiftPM shows its progress in a single line.
[ ! -t 1 ] || exec ${SWIFT:-swift} build "$@"
# Elsewhere it prints a line for each step, of which one in five seconds is enough.
due=0
${SWIFT:-swift} build "$@" 2>&1 | while IFS= read -r line; do
    case $line in
    '' | 'Building for '* | 'remark: Incremental compilation '*) ;;
    \[[0-9]*/*\]\ *) ((SECONDS < due)) || { echo "$line ($SECONDS s)"; due=$((SECONDS + 5)); } ;;
    *) echo "$line" ;;
    esac
done
