#!/usr/bin/env bash
# Compares grepvine with ripgrep and codesearch at counting matching lines in the corpus built by
# bench/corpus.sh, as separate files and as one concatenated file. Runs use one thread and a warm
# page cache. Times are medians of interleaved rounds. grepvine's counts must equal ripgrep's.
#   make bench ONLY=grep [CORPUS=FOLDER] [BENCH_FLAGS=ROUNDS]
set -euo pipefail

folder=${CORPUS:-corpus}
rounds=${1:-5}
: "${GREPVINE_BINARY:?must be set to the binary to benchmark}"
grepvine=$GREPVINE_BINARY
unset "${!GREPVINE_@}"
packed=$folder/packed
tree=$folder/tree
times=$(mktemp -d)
trap 'rm -rf "$times"' EXIT

patterns=(
    'unregister_shrinker|rare literal' 'return|common literal' 'the|more common literal'
    'zqzqzqzq|no match' '-i out of memory|literal, ignore case' 'привет|Cyrillic'
    '-i привет|Cyrillic, ignore case' 'qz|two bytes' 'foo|bar|baz|quux|corge|alternation'
    'spin_.*_irqrestore|wildcard' '^int main\(|anchored'
    '[0-9]{3}-[0-9]{4}|no literal' '[0-9]{1,3}\.[0-9]{1,3}\.[0-9]{1,3}\.[0-9]{1,3}|address'
    '[A-Z][a-z]+[A-Z][a-z]+|no literal, common' '[A-Za-z]{50}|long class'
    '\w+_init\w*\(void\)|words and a literal' 'E0[0-9]{3}7|literal and digits'
    '[a-q][^u-z]{13}x|state explosion' '\b.{200,400}\bfoo|state explosion, counted'
)

# measure FILE COMMAND…: appends the run time (units of 10 µs) to FILE and prints the total count.
measure() {
    local file=$1 start end
    shift
    start=$(date +%s%N)
    "$@" | awk -F: '{ sum += $NF } END { printf "%d", sum }'
    end=$(date +%s%N)
    echo $(((end - start) / 10000)) >>"$times/$file"
}

median() {
    sort -n "$times/$1" | awk '{ v[NR] = $1 } END { printf "%.1f", v[int((NR + 1) / 2)] / 100 }'
}

ratio() { awk -v a="$1" -v b="$2" 'BEGIN { printf "%.2f", a / b }'; }

ours_files() { "$grepvine" grep -c --files "$@" "$tree" || [ $? -eq 1 ]; }
ours_packed() { "$grepvine" grep -ac --files "$@" "$packed" || [ $? -eq 1 ]; }
theirs_files() { rg --no-config -uu -j1 -E none -c "$@" "$tree" || [ $? -eq 1 ]; }
theirs_packed() { rg --no-config -a -j1 -E none -c "$@" "$packed" || [ $? -eq 1 ]; }
index() { csearch -c "$@" || [ $? -eq 1 ]; }

has_index=
if command -v cindex >/dev/null; then
    has_index=yes
    export CSEARCHINDEX=$folder/csearch
    [ -e "$CSEARCHINDEX" ] || cindex "$(realpath "$tree")" 2>/dev/null
fi
cat "$packed" >/dev/null

echo "machine: $(nproc) cores, $(uname -sr); $(rg --version | head -1)"
"$grepvine" version
echo "tree: $(find "$tree" -type f | wc -l) files, $(($(stat -c %s "$packed") / 1000000)) MB;" \
    "milliseconds, medians of $rounds"
printf '%-26s %9s %9s %6s %9s %9s %6s %9s %9s\n' pattern 'rg files' ours ratio 'rg packed' ours \
    ratio csearch lines
for entry in "${patterns[@]}"; do
    name=${entry##*|}
    arguments=(-e "${entry%|*}")
    case $entry in -i\ *) arguments=(-i -e "${entry:3:$((${#entry} - ${#name} - 4))}") ;; esac
    rm -f "$times"/*
    for ((round = 0; round < rounds; round++)); do
        a=$(measure theirs_files theirs_files "${arguments[@]}")
        b=$(measure ours_files ours_files "${arguments[@]}")
        c=$(measure theirs_packed theirs_packed "${arguments[@]}")
        d=$(measure ours_packed ours_packed "${arguments[@]}")
        [ "$a" = "$b" ] && [ "$c" = "$d" ] || {
            echo "counts differ for $name: $a and $b over files, $c and $d packed" >&2
            exit 1
        }
        if [ -n "$has_index" ]; then
            case ${arguments[0]} in -i) found=$(measure index index -i "${arguments[2]}") ;;
            *) found=$(measure index index "${arguments[1]}") ;; esac
        fi
    done
    search=-
    if [ -n "$has_index" ]; then
        search=$(median index)
        # The codesearch index omits some files, so its count can be too low.
        [ "$found" = "$a" ] || search="$search*"
    fi
    rf=$(median theirs_files) of=$(median ours_files)
    rp=$(median theirs_packed) op=$(median ours_packed)
    printf '%-26s %9s %9s %6s %9s %9s %6s %9s %9s\n' "$name" "$rf" "$of" "$(ratio "$rf" "$of")" \
        "$rp" "$op" "$(ratio "$rp" "$op")" "$search" "$d"
done
echo "ratio: ripgrep's time divided by ours. *: the count differs because the index omits files"
