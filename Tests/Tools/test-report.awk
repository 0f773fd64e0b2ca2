# Summarises the log of one test process for test.sh, given its `group` and its exit `status`.
# Prints the suites and the failures. Writes the failures and the counts into files beside the log.

BEGIN {
    target = group
    sub(/.*-/, "", target)
}

{ line[NR] = $0 }

/◇ Test .* started\.$/ && !/◇ Test (case|run) / { start = NR }
/ Test run with / { has_ended = 1; next }
# A NUL byte in an argument cuts off the line that starts a case, so a result may follow on it.
{ sub(/^◇ Test case .*✔ Test "/, "✔ Test \"") }
/ Test .* (passed|failed|was cancelled) after / && !/ Test case / { ran++; has_tests = 1 }
/✘ Test .* failed after / && !/ Test case / { failed++; quote(start, NR) }
/➜ Test .* skipped/ { ran++; skipped++; sub(/^.*➜ Test /, ""); print "SKIPPED " target ": " $0 }

# A suite that only contains other suites gets no line.
/ Suite .* (passed|failed) after / && has_tests {
    name = seconds = $0
    gsub(/^.* Suite "?|"? (passed|failed) after .*/, "", name)
    sub(/.* after /, "", seconds)
    printf "%-4s %6.1f s  %s: %s\n", /✘/ ? "FAIL" : "ok", seconds, target, name
    has_tests = 0
}

# Adds the output of a test to the failures. Of a long one, it keeps the start and the end.
function quote(first, last,    number, count) {
    failures = failures "\n" group ".log:" first "\n"
    for (number = first; number <= last; number++) {
        if (line[number] ~ /◇ Test case /) continue
        if (++count <= 30 || number > last - 10)
            failures = failures "    " substr(line[number], 1, 1000) "\n"
        else if (count == 31) failures = failures "    …\n"
    }
}

END {
    if (!has_ended || (status != 0 && !failed)) {
        ran += !has_ended
        failed++
        quote(start ? start : 1, NR)
        ending = status == 124 ? "timed out" : "ended with status " status
        failures = failures "FAIL: the process of " target " " ending "\n"
    }
    if (failed) {
        print failures
        printf "%s", failures > (group ".failures")
    }
    print ran + 0, failed + 0, skipped + 0 > (group ".counts")
}
