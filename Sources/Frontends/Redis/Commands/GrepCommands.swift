import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineReports
import GrepvineServices
import GrepvineTransport

/// Implements `GREP pattern [option …]`. The reply holds the hits, then a summary that says whether
/// they are complete.
enum GrepCommands {
    private static let optionNames: [String] =
        GrepOption.table.filter { $0 !== GrepOption.database }.map { $0.name.uppercasedKeyword }

    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "grep", -2, "grepvine",
            "Returns the lines that match a pattern across all values in the cluster, and"
                + " whether the result is complete. Options: "
                + optionNames.joined(separator: ", ") + ".", traits: .untimed, categories: .read,
            reach: .listing,
            exec: .handler({ grep($0, isInExec: true, $1, node: $2, output: &$3) })
        ) { grep($0, $1, node: $2, output: &$3) }
    ]

    /// Starts a search once the client's earlier commands have completed; later ones wait for it.
    ///
    /// - Parameter isInExec: Whether EXEC runs the command. Its transaction has committed by then,
    ///   and the search starts at once.
    static func grep(
        _ client: RedisConnection, isInExec: Bool = false, _ arguments: RESPArguments,
        node: Node, output: inout IOBuffer
    ) {
        do throws(GrepOptionError) {
            var grep = try GrepRequestBuilder(command: arguments)
            try grep.restrict(toDatabase: client.state.database)
            if grep.query.consistency == nil, let level = client.state.readLevel,
                level != node.configuration.readConsistency
            {
                grep.query.consistency = GrepQuery.Consistency(reading: level)
            }
            grep.query.renewsTimeout = grep.timeout == nil
            grep.query.restriction = client.caller.grepRestriction
            // The cursor of a truncated reply must have the same bounds as the search.
            grep.query.filter.resolveAges(at: node.now.wall)
            let buffer = GrepReplyBuffer(
                grep.query, includesTimes: grep.includesTimes, started: node.now.instant)
            guard isInExec else {
                let command = PendingCommand(
                    .grep(grep.query, timeout: grep.timeout), .grep(buffer), isBarrier: true)
                return client.submit(command, arguments, node: node, output: output)
            }
            let request = client.reserveReply(.grep(buffer))
            node.handle(.request(.grep(grep.query), request, deadline: grep.timeout), at: node.now)
        } catch {
            client.reply(error: "ERR \(error.message)", &output)
        }
    }

    static func append(_ grep: GrepReplyBuffer, _ version: RESPVersion, to output: inout IOBuffer) {
        output.appendArrayHeader(2)
        grep.hits.bytes.withUnsafeBytes { bytes in
            if grep.query.grouping != nil { return appendCounts(of: grep, to: &output) }
            if grep.query.output == .lines { return appendLines(of: grep, bytes, to: &output) }
            let hasCount = grep.query.output == .lineCounts
            let width = (hasCount ? 2 : 1) + (grep.includesTimes ? 1 : 0)
            output.appendArrayHeader(grep.hits.count)
            for hit in grep.hits.entries {
                if width > 1 { output.appendArrayHeader(width) }
                output.appendBulk(grep.name(of: hit.key(in: bytes)))
                if hasCount { output.appendInteger(hit.totals.matchingLines) }
                if grep.includesTimes { output.appendBulk(hit.time.rfc3339) }
            }
        }
        append(grep.summary ?? GrepSummary(), of: grep, version, to: &output)
    }

    /// Writes the total, or the value and the count of each group.
    private static func appendCounts(of grep: GrepReplyBuffer, to output: inout IOBuffer) {
        let counts = grep.summary?.counts ?? []
        let grouping = grep.query.grouping
        if grouping == .total, let total = counts.first { return output.appendInteger(total.count) }
        let hidden = DatabaseKeyPrefix.prefix(grouping == .prefix ? grep.query.database ?? 0 : 0)
        output.appendArrayHeader(counts.count)
        for group in counts {
            output.appendArrayHeader(2)
            output.appendBulk(Array(group.value.dropFirst(hidden.count)))
            output.appendInteger(group.count)
        }
    }

    /// Writes the key, line number and text of each line. If context lines were requested, a fourth
    /// element is `match` or `context`. The time, if requested, comes last.
    private static func appendLines(
        of grep: GrepReplyBuffer, _ bytes: UnsafeRawBufferPointer, to output: inout IOBuffer
    ) {
        let hasContext = grep.query.contextBefore > 0 || grep.query.contextAfter > 0
        output.appendArrayHeader(grep.hits.entries.reduce(0) { $0 + $1.lineCount })
        for hit in grep.hits.entries {
            let name = grep.name(of: hit.key(in: bytes))
            let time = grep.includesTimes ? hit.time.rfc3339 : nil
            var lines = HitLineReader(hit.lines(in: bytes))
            while let line = lines.next() {
                output.appendArrayHeader((hasContext ? 4 : 3) + (time == nil ? 0 : 1))
                output.appendBulk(name)
                output.appendInteger(line.number)
                output.appendBulk(line.text)
                if hasContext { output.appendBulk(line.isMatch ? "match" : "context") }
                if let time { output.appendBulk(time) }
            }
        }
    }

    private static func append(
        _ summary: GrepSummary, of grep: GrepReplyBuffer, _ version: RESPVersion,
        to output: inout IOBuffer
    ) {
        let query = grep.query
        let counts: [(name: String, value: Int, isShown: Bool)] = [
            (
                "untested_values", summary.untestedValues,
                query.filter.jsonPath != nil || !query.fields.isEmpty
            ),
            ("unrecognized_values", summary.unrecognizedValues, summary.unrecognizedValues > 0),
            ("untimed_values", summary.untimedValues, query.timeField != nil),
            ("doubtful_times", summary.doubtfulTimes, summary.doubtfulTimes > 0),
            ("ungrouped", summary.ungrouped, query.grouping != nil),
        ]
        output.appendMapHeader(11 + counts.count(where: \.isShown), version)
        output.appendBulk("complete")
        output.appendBoolean(summary.isComplete, version)
        output.appendBulk("missing")
        output.appendArrayHeader(summary.missing.count)
        for partition in summary.missing { output.appendInteger(Int(partition.number)) }
        output.appendBulk("deadline_passed")
        output.appendBoolean(summary.deadlinePassed, version)
        output.appendBulk("limit_reached")
        output.appendBoolean(summary.limitReached, version)
        output.appendBulk("cursor")
        if let cursor = summary.cursor {
            output.appendBulk(cursor)
        } else {
            output.appendNull(version)
        }
        output.appendBulk("documents")
        output.appendInteger(grep.hits.count)
        output.appendBulk("lines")
        output.appendInteger(grep.matchingLines)
        output.appendBulk("elapsed_ms")
        output.appendInteger(grep.elapsed.wholeMilliseconds)
        output.appendBulk("reasons")
        output.appendArrayHeader(summary.reasons.count)
        for name in summary.reasonNames { output.appendBulk(name) }
        output.appendBulk("unreadable_values")
        output.appendInteger(summary.unreadableValues)
        output.appendBulk("encodings")
        grep.hits.bytes.withUnsafeBytes { appendEncodings(of: grep, $0, to: &output) }
        for (name, value, isShown) in counts where isShown {
            output.appendBulk(name)
            output.appendInteger(value)
        }
    }

    /// Writes an array of the key and the names of its encodings for each hit that has any. These
    /// are part of the summary, so that all hits have the same shape.
    private static func appendEncodings(
        of grep: GrepReplyBuffer, _ bytes: UnsafeRawBufferPointer, to output: inout IOBuffer
    ) {
        let encoded = grep.hits.entries.filter { !$0.totals.encodings.isEmpty }
        output.appendArrayHeader(encoded.count)
        for hit in encoded {
            let names = hit.totals.encodings.names
            output.appendArrayHeader(1 + names.count)
            output.appendBulk(grep.name(of: hit.key(in: bytes)))
            for name in names { output.appendBulk(name) }
        }
    }
}

extension GrepRequestBuilder {
    private static let equals = UInt8(ascii: "=")

    /// Parses `GREP pattern [option …]`. Option names are case-insensitive.
    init(command arguments: RESPArguments) throws(GrepOptionError) {
        try self.init(pattern: Array(arguments[1]))
        var index = 2
        while index < arguments.count {
            let name = String(decoding: arguments[index].prefix(32), as: UTF8.self)
                .lowercasedKeyword
            let option = try GrepOption.named(name)
            index += 1
            guard index + option.argumentCount <= arguments.count else {
                let values = option.argumentCount == 1 ? "a value" : "a key and a version"
                throw GrepOptionError("\(name) requires \(values)")
            }
            let optionArguments = (index..<index + option.argumentCount).map {
                Array(arguments[$0])
            }
            index += option.argumentCount
            try set(
                option,
                optionArguments.isEmpty
                    ? nil : Array(optionArguments.joined(separator: [Self.equals])))
        }
        self = try validated()
    }

    /// Restricts the search to a database, and translates the key names in the options to stored
    /// keys.
    fileprivate mutating func restrict(toDatabase number: Int) throws(GrepOptionError) {
        guard !has(.database) else { throw GrepOptionError("use SELECT to choose the database") }
        query.database = number
        query.keyPrefix = try stored(query.keyPrefix)
        for index in query.atLeast.indices {
            query.atLeast[index].key = GrepvineKey(try stored(query.atLeast[index].key.bytes))
        }
    }
}
