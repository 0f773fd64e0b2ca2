import GrepvineDistCore

/// The OBJECT and MEMORY commands, whose key follows a subcommand.
extension Workspace {
    static let objectCommands: [ProgramCommand] = [
        ProgramCommand(
            "object", -2, (2, 2, 1), "generic", "Returns the encoding or the reference count of a key's value.", write: false
        ) {
            (space, words) throws(OperationError) in
            let word = try words.option(1)
            guard word != "HELP" else {
                return .array(
                    [
                        "OBJECT <subcommand> <key>. Subcommands are:", "ENCODING",
                        "    Returns the name of the closest Redis encoding for the value.", "REFCOUNT",
                        "    Always returns 1.",
                    ].map { .status($0) })
            }
            let value = try space.stored(try words[2])
            switch word {
            case "ENCODING": return value.map { .text($0.encoding) } ?? .null
            case "REFCOUNT": return value == nil ? .null : .integer(1)
            default:
                throw OperationError(
                    text: "ERR unsupported OBJECT subcommand '\(word)'; only ENCODING and"
                        + " REFCOUNT are supported")
            }
        },
        ProgramCommand(
            "memory", -2, (2, 2, 1), "server", "Estimates the memory that a key uses on one replica (MEMORY USAGE).",
            write: false
        ) {
            (space, words) throws(OperationError) in
            guard try words.option(1) == "USAGE" else {
                throw OperationError(text: "ERR only MEMORY USAGE is supported; see INFO memory")
            }
            let key = try words[2]
            return try space.stored(key).map {
                .count($0.bytesInAll + key.count + Self.bytesBesideRecord)
            } ?? .null
        },
    ]

    /// The size of a record's header and its key index entry, in bytes (docs/operating.md).
    private static let bytesBesideRecord = 58
}

extension StoredValue {
    /// The closest Redis encoding name, for OBJECT ENCODING. Redis tools recognise no other names.
    fileprivate var encoding: String {
        switch contentType {
        case .hash, .list, .set, .sortedSet: "listpack"
        case .longList: "quicklist"
        case .longHash, .longSet: "hashtable"
        case .longSortedSet: "skiplist"
        case .stream, .longStream: "stream"
        default: Int64(decimal: bytes) != nil ? "int" : bytes.count <= 44 ? "embstr" : "raw"
        }
    }
}
