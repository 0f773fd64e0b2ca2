#!/usr/bin/env bash
# Installs what some benchmarks need, and runs them against GREPVINE_BINARY without building it.
#   bench/run.sh 'NAME…' [FLAG…]    the flags go to the first benchmark
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 2; }
cd "$(dirname "$0")/.."
export PYTHONPATH=$PWD/Tests/System
names=$1
shift
status=0

for name in $names; do
    command=(python3 "bench/$name.py")
    case $name in
    one-node | disk)
        command -v redis-server >/dev/null || Scripts/install-packages.sh redis-server ;;
    grep-cluster | index)
        [[ " $* " == *' --tree'* ]] || bench/corpus.sh "${CORPUS:-corpus}" ;;
    records) command -v jq >/dev/null || Scripts/install-packages.sh jq ;;&
    documents | encoded | full-cache | mcp-grep | objects | queue* | records | scan | soak | value-*)
        python3 -c 'import ensurepip' 2>/dev/null || Scripts/install-packages.sh python3-venv
        [ -x .build/bench-venv/bin/pip ] || python3 -m venv .build/bench-venv
        .build/bench-venv/bin/pip install --quiet --requirement bench/requirements.txt
        command[0]=.build/bench-venv/bin/python ;;
    esac
    "${command[@]}" "$@" || status=$?
    set --
done
exit $status
