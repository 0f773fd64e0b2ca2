#!/usr/bin/env bash
# Links the tests of the debug build with other objects, so that they are compiled only once.
#   Tests/Tools/link-tests.sh OUTPUT LIST…    OUTPUT is in the directory of the debug products
# Each LIST is a file of paths like …/MODULE.build/FILE.o. These objects replace those of the
# same module in the debug build. Both must come from the same sources.
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 2; }
output=$1
shift
debug=$(dirname "$output")/grepvinePackageTests.product/Objects.LinkFileList

# The first list that has a module supplies all of its objects.
awk '{ module = $0; sub(/\.build\/[^.]*\.[^\/]*$/, "", module); sub(/.*\//, "", module) }
    !(module in list) { list[module] = FILENAME }
    list[module] == FILENAME' "$@" "$debug" > "$output.objects"
"${SWIFTC:-swiftc}" -emit-executable -use-ld=lld -o "$output" "@$output.objects" \
    -llua5.1 -llua5.1-cjson ${LINK_FLAGS:-}
