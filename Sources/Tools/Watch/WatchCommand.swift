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
            bytes += "\(change.kind)\t\(change.version)".utf8
            for field in [change.key.bytes, change.value].compactMap(\.self) {
                bytes.append(UInt8(ascii: "\t"))
                Self.appendEscaped(field, to: &bytes)
            }
            bytes.append(.lineFeed)
        case .flush(let version): bytes += "flush\t\(version)\n".utf8
        case .hit, .move, .gap, .endOfExisting: break
        }
    }

    /// Appends text that can neither end a field or line nor control a terminal.
    static func appendEscaped(_ text: [UInt8], to bytes: inout [UInt8]) {
        var rest = text[...]
        while let first = rest.first {
            let length = printableLength(at: rest)
            switch first {
            case UInt8(ascii: "\\"): bytes += #"\\"#.utf8
            case UInt8(ascii: "\t"): bytes += #"\t"#.utf8
            case UInt8(ascii: "\n"): bytes += #"\n"#.utf8
            case UInt8(ascii: "\r"): bytes += #"\r"#.utf8
            case _ where length == 0: bytes += [first].printable.utf8
            default: bytes += rest.prefix(length)
            }
            rest.removeFirst(max(1, length))
        }
    }

    /// Returns the length of the first character, or 0 if it is invalid UTF-8, a control character,
    /// a line separator or a change of the writing direction.
    private static func printableLength(at text: ArraySlice<UInt8>) -> Int {
        var decoder = UTF8()
        var iterator = text.makeIterator()
        guard case .scalarValue(let scalar) = decoder.decode(&iterator) else { return 0 }
        switch scalar.value {
        case 0..<0x20, 0x7f...0x9f, 0x61c, 0x200e, 0x200f, 0x2028...0x202e, 0x2066...0x2069:
            return 0
        default: return UTF8.width(scalar)
        }
    }
}
