#!/usr/bin/env bash
# Reorders the code of binaries with BOLT, by the profile of Scripts/training-workload.py.
#   Scripts/lay-out.sh OBJECTS BINARY…    OBJECTS is the list of Grepvine's object files
# The binaries must be linked from those objects with --emit-relocs, and are replaced. The exit
# code is 3 if BOLT is not installed. docs/internals/releasing.md gives the reasons.
set -euo pipefail
shopt -s inherit_errexit
[ $# -ge 2 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 2; }
objects=$1
shift
export LC_ALL=C

# Debian's packages bolt-19 and libbolt-19-dev. The layout was tested only on x86-64.
bolt=${BOLT_DIRECTORY:-/usr/lib/llvm-19}
[ -x "$bolt/bin/llvm-bolt" ] && [ -f "$bolt/lib/libbolt_rt_instr.a" ] || exit 3
[ "$(uname -m)" = x86_64 ] || exit 3

# The branches and calls that a function must have executed to be moved. Start-up code has fewer.
min_count=1000

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# run COMMAND...: shows the output of a command only if it fails.
run() {
    "$@" >"$scratch/log" 2>&1 && return
    tail -n 20 "$scratch/log" >&2
    echo "lay-out: $1 failed" >&2
    exit 1
}

# Prints the functions that BOLT may rewrite, by its names for them: the synchronous ones in the
# objects. A name that two files define is left out, because its number depends on the link.
rewritable_functions() {
    xargs nm --defined-only --quiet <"$objects" >"$scratch/own"
    nm --defined-only "$1" | awk '
        FILENAME != "-" { own[$3]; next }
        $3 ~ /Tu$/ { async[substr($3, 1, length($3) - 2)] }
        $2 ~ /^[tTwW]$/ && $3 in own { count[$3]++; suffix[$3] = $2 == "t" ? "/1" : "" }
        END {
            for (name in count)
                if (count[name] == 1 && !(name in async) && name !~ /Ya|T[QY][0-9]+_/)
                    print name suffix[name]
        }' "$scratch/own" - | sort
}

rewritable_functions "$1" >"$scratch/rewritable"
mkdir "$scratch/profiles"
run "$bolt/bin/llvm-bolt" "$1" -o "$scratch/grepvine" -instrument \
    -funcs-file-no-regex="$scratch/rewritable" \
    -instrumentation-file="$scratch/profiles/process" -instrumentation-file-append-pid
GREPVINE_BINARY=$scratch/grepvine run "$(dirname "$0")/training-workload.py"
run "$bolt/bin/merge-fdata" -o "$scratch/profile" "$scratch"/profiles/*

awk -v limit=$min_count '
    FILENAME ~ /rewritable$/ { rewritable[$1]; next }
    $2 in rewritable { count[$2] += $NF }
    END { for (name in count) if (count[name] >= limit) print name }
' "$scratch/rewritable" "$scratch/profile" | sort >"$scratch/hot"
[ -s "$scratch/hot" ] || { echo "lay-out: the workload has left no profile" >&2; exit 1; }

for binary in "$@"; do
    run "$bolt/bin/llvm-bolt" "$binary" -o "$scratch/result" -data "$scratch/profile" \
        -funcs-file-no-regex="$scratch/hot" -reorder-blocks=ext-tsp -reorder-functions=cdsort \
        -split-functions -split-all-cold -inline-small-functions -plt=hot -update-debug-sections
    mv "$scratch/result" "$binary"
done
echo "laid out $(wc -l <"$scratch/hot") functions by the profile of the training workload"
