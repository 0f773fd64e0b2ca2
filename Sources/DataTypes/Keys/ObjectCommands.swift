import GrepvineDistCore

/// The OBJECT and MEMORY commands, whose key follows a subcommand.
extension TransactionContext {
    static let objectCommands: [CommandDefinition] = [
        .multiKey(
            "object", -2, (2, 2, 1), "generic",
            "Returns the encoding or the reference count of a key's value.", write: false,
            traits: .inspects, access: ([], []),
            subcommands: [
                Subcommands("encoding refcount", [.keyspace, .read]),
                Subcommands("help", .keyspace),
            ]
        ) {
            (transaction, arguments) throws(CommandFailure) in
            let subcommand = try arguments.option(1)
            guard subcommand != "HELP" else {
                return .array(
                    [
                        "OBJECT <subcommand> <key>. Subcommands are:", "ENCODING",
                        "    Returns the name of the closest Redis encoding for the value.",
                        "REFCOUNT",
                        "    Always returns 1.",
                    ].map { .status($0) })
            }
            let value = try transaction.stored(try arguments.copy(2))
            switch subcommand {
            case "ENCODING": return value.map { .text($0.encoding) } ?? .null
            case "REFCOUNT": return value == nil ? .null : .integer(1)
            default:
                throw .error(
                    "ERR unsupported OBJECT subcommand '\(subcommand)'; only ENCODING and"
                        + " REFCOUNT are supported")
            }
        },
        .multiKey(
            "memory", -2, (2, 2, 1), "server",
            "Estimates the memory that a key uses on one replica (MEMORY USAGE).", write: false,
            traits: .inspects, access: ([], []), subcommands: [Subcommands("usage", .read)]
        ) {
            (transaction, arguments) throws(CommandFailure) in
            guard try arguments.option(1) == "USAGE" else {
                throw .error("ERR only MEMORY USAGE is supported; see INFO memory")
            }
            let key = try arguments.copy(2)
            return try transaction.stored(key).map {
                .count($0.totalSize + key.count + Self.recordOverhead)
            } ?? .null
        },
    ]

    /// Bytes of a record's header and its key index entry.
    private static let recordOverhead = 58
}

extension StoredValue {
    /// The closest Redis encoding name, for OBJECT ENCODING. Redis tools recognise no other names.
    fileprivate var encoding: String {
        switch contentType {
        case .hash, .list, .set, .sortedSet: "listpack"
        case .chunkedList: "quicklist"
        case .chunkedHash, .chunkedSet: "hashtable"
        case .chunkedSortedSet: "skiplist"
        case .stream, .chunkedStream: "stream"
        case _ where omittedLength != nil: "raw"
        default: Int64(decimal: bytes) != nil ? "int" : bytes.count <= 44 ? "embstr" : "raw"
        }
    }
}
