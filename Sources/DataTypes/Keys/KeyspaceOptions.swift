package import GrepvineDistCore

/// The options of SCAN, which follow its cursor.
package struct ScanOptions {
    package private(set) var pattern: [UInt8]?
    package private(set) var count = 10
    package private(set) var type: GrepvineContentType?

    package init(_ command: ArgumentVector) throws(CommandFailure) {
        var reader = OptionReader(CommandArguments(command), from: 2)
        while let option = try reader.next() {
            guard !reader.isAtEnd else { throw .syntax }
            switch option {
            case "MATCH": pattern = try reader.bytes()
            case "COUNT": count = try reader.count()
            case "TYPE":
                let name = String(decoding: try reader.bytes().prefix(128), as: UTF8.self)
                type = GrepvineContentType(redisName: name.lowercasedKeyword)
                guard type != nil else { throw .error("ERR unknown type name '\(name)'") }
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
