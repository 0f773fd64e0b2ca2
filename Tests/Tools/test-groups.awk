# Selects tests for test.sh and divides them into groups, each of which runs in its own process.
# Reads Tests/thorough.txt and the sorted test IDs. Writes a regular expression for each group into
# the directory `logs`, and prints the number of selected tests.

function is_selected(id,    selection, rule, is_thorough) {
    selection = ENVIRON["SELECT"]
    if (selection != "quick" && selection != "thorough")
        return id ~ selection && id !~ ENVIRON["SKIP"]
    for (rule = 1; rule <= rules; rule++)
        if (index(id, substring[rule])) is_thorough = !is_exception[rule]
    return is_thorough == (selection == "thorough")
}

function escaped(text) {
    gsub(/[().]/, "[&]", text)
    return text
}

FNR == NR {
    if (/^(#|$)/) next
    is_exception[++rules] = sub(/^!/, "")
    substring[rules] = $0
    next
}

is_selected($0) {
    selected++
    target = suite = $0
    sub(/\..*/, "", target)
    sub(/[^.\/]*\(.*/, "", suite)
    # A group is a test target, or a suite of the two slowest targets. Groups start in the order of
    # their names: the long suites first, and the other real processes after the busiest tests.
    is_long = suite ~ /^ClusterTests.*(Crossing|Tombstones)|^SimulationTests[.]SeedTests/
    order = is_long ? 1 : target == "ClusterTests" ? 3 : 2
    if (target != last_target || (suite != last_suite && target ~ /^(Cluster|Simulation)Tests$/))
        file = sprintf("%s/%d%03d-%s.filter", logs, order, ++groups, target)
    if (suite == last_suite) separator = "|"
    else separator = (filter[file] == "" ? "" : ")|") escaped(suite) "(?:"
    filter[file] = filter[file] separator escaped(substr($0, length(suite) + 1))
    last_target = target
    last_suite = suite
}

END {
    for (file in filter) {
        print "^(?:" filter[file] "))" > file
        close(file)
    }
    print selected + 0
}
