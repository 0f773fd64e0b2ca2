#!/bin/sh
# record-commit.sh PACKAGE FILE TRIGGER: writes the commit of the sources in PACKAGE into a Swift
# file, and touches TRIGGER. The RecordCommit plugin runs it in every build.
set -eu
cd "$1"

# `git archive` replaces this placeholder; see .gitattributes.
archived='$Format:%H$'

# A copy inside another project's work tree has no .git, and must not take that project's commit.
# If git is missing or fails, as in another user's work tree, the build continues without a commit.
if [ -e .git ] && commit=$(git rev-parse --verify --quiet HEAD 2>/dev/null) &&
    changes=$(git --no-optional-locks status --porcelain --untracked-files=no &&
        git ls-files --others --exclude-standard Sources); then
    commit=$(printf %.12s "$commit")${changes:+-dirty}
elif [ "${archived#\$}" = "$archived" ]; then
    commit=$(printf %.12s "$archived")
else
    commit=unknown
fi

# An unchanged file keeps its modification time, so nothing is compiled again.
source="func recordedCommit() -> String { \"$commit\" }"
[ "$(cat "$2" 2>/dev/null)" = "$source" ] || echo "$source" >"$2"
touch "$3"
