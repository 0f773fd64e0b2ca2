import GrepvineDistCore

/// The exit code and warnings of a finished grep. An incomplete result is always reported as such
/// (rule G2).
package struct GrepOutcome: Hashable {
    let code: ExitCode
    /// Warnings for standard error, one per line.
    package let messages: [String]

    init(_ code: ExitCode, _ messages: [String]) {
        self.code = code
        self.messages = messages
    }

    /// Derives the exit code and warnings from a grep's summary.
    ///
    /// - Parameters:
    ///   - query: The query, used to name the result limit that was reached; nil suppresses that
    ///     warning.
    ///   - isTerminal: Whether to omit the pagination cursor from warnings, since an interactive
    ///     user would rather raise the limit than copy a cursor.
    init(_ summary: GrepSummary, hasMatches: Bool, query: GrepQuery?, isTerminal: Bool = false) {
        let cursor = isTerminal ? nil : summary.cursor
        let continuationHint = cursor.map { "; continue with --cursor \($0)" } ?? ""
        var messages: [String] = []
        if !summary.missing.isEmpty || !summary.reasons.isSubset(of: [.unreadable, .groups]) {
            let hint = summary.deadlinePassed ? continuationHint : ""
            messages.append("incomplete: \(Self.describeMissing(summary))\(hint)")
        }
        if summary.reasons.contains(.unreadable) {
            let count = summary.unreadableValues
            messages.append(
                "incomplete: \(count.counted("compressed value is", "compressed values are"))"
                    + " unreadable and may hide a match; list the keys with"
                    + " `grepvine grep --unreadable`")
        }
        if summary.reasons.contains(.groups) {
            messages.append(
                "incomplete: too many distinct values (the limit is \(GrepGrouping.maxGroups)), or"
                    + " too long ones; groups are missing and the counts are lower bounds")
        }
        if case let count = summary.untestedValues, count > 0 {
            messages.append(
                "not tested: \(count.counted("value")) that the JSON path or the negation could"
                    + " not read in full")
        }
        if let note = Self.note(onUnrecognized: summary.unrecognizedValues) {
            messages.append(note)
        }
        if summary.untimedValues > 0, query != nil {
            let keys = summary.untimedValues.counted("key")
            messages.append(
                "left out: \(keys) without ISO 8601 with a zone, or Unix time, in the time field")
        }
        if summary.doubtfulTimes > 0, query != nil {
            messages.append(
                "may be misread: \(summary.doubtfulTimes.counted("key")) with a number in the time"
                    + " field that was read as a Unix time before 2001-09-09; it may be a date such"
                    + " as 20260102, or count from another epoch")
        }
        if summary.ungrouped > 0, query != nil {
            let records = summary.ungrouped.counted("record")
            messages.append("not counted: \(records) without a value at the JSON path")
        }
        if summary.limitReached, let query {
            messages.append(
                "stopped at \(Self.limits(of: query)): more results are"
                    + " available\(continuationHint)"
            )
        }
        self.messages = messages
        code = summary.isComplete ? (hasMatches ? .success : .negative) : .partial
    }

    /// Returns the message about a number of unrecognized values; nil if there are none.
    static func note(onUnrecognized count: Int) -> String? {
        guard count > 0 else { return nil }
        return "not recognized: \(count.counted("binary value")) of unknown format"
            + " may hide a match; list by key prefix with `grepvine grep --unrecognized`"
    }

    /// Describes which partitions were not fully searched, and why.
    private static func describeMissing(_ summary: GrepSummary) -> String {
        let reasons = GrepSummary.IncompleteReason.allCases.filter(summary.reasons.contains)
            .compactMap {
                reason -> String? in
                switch reason {
                case .unreachable: "a replica that is needed is down or recovering"
                case .deadline: "timed out (--timeout)"
                case .bytes:
                    "a node reached its scan limit (--max-bytes), or one document's hits"
                        + " exceed the reply size limit"
                case .overloaded: "the replicas are running too many searches, or lack memory"
                case .stale:
                    "the live replicas may have missed writes, or lack the version given by"
                        + " --at-least"
                case .unreadable, .groups: nil
                }
            }
        return "\(summary.missing.count.counted("partition")) not fully searched: "
            + reasons.joined(separator: "; ") + ": "
            + ranges(summary.missing.map { Int($0.number) })
    }

    private static func limits(of query: GrepQuery) -> String {
        let lines = query.limit.map { "--limit \($0)" }
        let bytes = query.maxReplyBytes.map { "--max-reply-bytes \(ByteSizeFormat.text($0))" }
        return [lines, bytes].compactMap(\.self).joined(separator: " or ")
    }

    /// Formats numbers as ascending ranges, of which it shows the first eight: `3-9, 14`.
    static func ranges(_ numbers: [Int]) -> String {
        var runs: [ClosedRange<Int>] = []
        for number in numbers.sorted() {
            if let last = runs.last, number <= last.upperBound + 1 {
                runs[runs.count - 1] = last.lowerBound...max(last.upperBound, number)
            } else {
                runs.append(number...number)
            }
        }
        return runs.prefix(8)
            .map { $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound)" }
            .joined(separator: ", ") + (runs.count > 8 ? " and others" : "")
    }
}
