package import GrepvineDistCore

/// The options of SCAN, which follow its cursor.
package struct ScanOptions {
    package private(set) var pattern: [UInt8]?
    package private(set) var count = 10
    /// The name of a type, in lower case.
    package private(set) var type: String?

    package init(_ command: ArgumentVector) throws(CommandFailure) {
        var reader = OptionReader(CommandArguments(command), from: 2)
        while let option = try reader.next() {
            guard !reader.isAtEnd else { throw .syntax }
            switch option {
            case "MATCH": pattern = try reader.bytes()
            case "COUNT": count = try reader.count()
            case "TYPE": type = try reader.keyword().lowercasedKeyword
            default: throw .syntax
            }
            guard count > 0 else { throw .syntax }
        }
    }
}

extension ArgumentVector {
    /// Checks the option of FLUSHALL or FLUSHDB. SYNC and ASYNC make no difference.
    package func checkFlushOption() throws(CommandFailure) {
        guard count > 1 else { return }
        let option = try CommandArguments(self).option(1)
        guard count == 2, option == "SYNC" || option == "ASYNC" else { throw .syntax }
    }
}
