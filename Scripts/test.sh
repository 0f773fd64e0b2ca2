#!/usr/bin/env bash
# Runs a test command and, if it fails, prints a summary of the failures after the full output.
#   Scripts/test.sh COMMAND…
set -euo pipefail
[ $# -gt 0 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 2; }
log=$(mktemp)
trap 'rm -f "$log"' EXIT
"$@" 2>&1 | tee "$log" && exit
code=$?
printf '\nfailed tests:\n'
grep -A 4 '✘.*recorded an issue' "$log" || grep '✘' "$log" || tail -n 20 "$log"
exit "$code"
