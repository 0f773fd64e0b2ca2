import GrepvineDistCore
import GrepvineReports

extension Command {
    package static let watch = Command(
        "watch", arguments: "[PREFIX]", arity: 0...1,
        summary: "Print the changes to keys as they are made.",
        details: [
            "Prints one line for each change to a key that begins with PREFIX: the kind (set,"
                + " delete or expire), the version, the key and, with --values, the value,"
                + " separated by tabs. Control characters and invalid UTF-8 are escaped.",
            "The latest version of each key is printed at least once; intermediate versions may be"
                + " skipped. If the node fails, the command continues at another one. When it ends,"
                + " it prints a cursor on standard error, from which a later run can continue.",
            "If changes may have been missed, it reports a gap and continues. Exit codes: 0"
                + " the output is complete up to its cursor, also after Ctrl-C; 2 error; 3 there"
                + " was a gap, partitions were unreachable at the end, or the command ended before"
                + " --existing or --once had finished; 4 no node reachable.",
        ]
    ) { invocation in
        let values = invocation.values
        try values.refuse([.existing], with: .watchCursor)
        var query = ChangeQuery()
        query.start = values[.existing] ? .existing : .now
        query.prefix = try GrepvineKey.checkedPrefix(invocation.arguments.first?.bytes ?? [])
        query.includesValues = values[.printValues]
        query.includesExpiries = values[.expiries]
        let feed = try FeedRun(
            query, cursor: values[.watchCursor], limit: values[.watchLimit],
            duration: values[.waitLimit], ChangePrinter(isJSON: values[.json]), invocation)
        return try await invocation.cluster.use(feed.run)
    }
}

/// The output of `watch`: a line of tab-separated fields or a JSON record for each event.
struct ChangePrinter: FeedPrinter {
    let isJSON: Bool

    func print(_ event: ChangeEvent, to bytes: inout [UInt8]) {
        guard !isJSON else {
            bytes += ChangeJSONLinesEncoder.records(of: event)
            return
        }
        switch event {
        case .change(let change):
            bytes += "\(change.kind.name)\t\(change.version)".utf8
            for field in [change.key.bytes, change.value].compactMap(\.self) {
                bytes.append(UInt8(ascii: "\t"))
                TerminalText.append(field[...], as: .field, to: &bytes)
            }
            bytes.append(.lineFeed)
        case .flush(let version): bytes += "flush\t\(version)\n".utf8
        case .hit, .move, .gap, .endOfExisting: break
        }
    }
}
