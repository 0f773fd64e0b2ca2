#!/usr/bin/env bash
# Thread Sanitizer reports a data race if a continuation is resumed before its task has suspended.
#
# Version: Swift 6.3.1 on Linux.
# A task awaits three continuations in turn, and another thread resumes each exactly once. If the
# task suspends first, the sanitizer is silent. If the other thread is first, which is allowed, the
# sanitizer prints "data race" between `withUnsafeContinuation` and `UnsafeContinuation.resume`, and
# exits with 66. The runtime orders the two with an atomic variable, but is not instrumented, and
# the task continues without the new job at which the runtime would inform the sanitizer. A client
# whose replies arrive at once meets this by chance. Workaround: suppress reports whose top frame is
# `resume`. A real race in the same program is then still reported.
# The script exits with 0 while this behaviour is present.
set -euo pipefail

directory=$(mktemp --directory)
trap 'rm -r "$directory"' EXIT
cd "$directory"
cat >main.swift <<'SWIFT'
import Dispatch
import Glibc

nonisolated(unsafe) var unguarded = 0

func waitThreeTimes(isResumedEarly: Bool, hasRealRace: Bool) async {
    for _ in 0..<3 {
        await withUnsafeContinuation { (continuation: UnsafeContinuation<Void, Never>) in
            DispatchQueue.global().async {
                if hasRealRace { unguarded += 1 }
                if !isResumedEarly { usleep(300_000) }
                continuation.resume()
            }
            if isResumedEarly { usleep(300_000) }
            if hasRealRace { unguarded += 1 }
        }
    }
}

let mode = CommandLine.arguments[1]
await waitThreeTimes(isResumedEarly: mode != "late", hasRealRace: mode == "racy")
SWIFT
swift --version 2>/dev/null | head -1
swiftc -swift-version 6 -sanitize=thread main.swift -o example
echo race_top:sScc6resume9returning >suppressions

# expect STATUS MODE [OPTIONS]: runs the program, and fails unless it exits with STATUS.
expect() {
    local status=0
    TSAN_OPTIONS=${3-} ./example "$2" 2>report || status=$?
    echo "$2${3+ with $3}: exit status $status"
    swift demangle --simplified <report | grep SUMMARY || true
    [[ $status == "$1" ]]
}

expect 0 late
expect 66 early
expect 0 early suppressions=suppressions
expect 66 racy suppressions=suppressions
