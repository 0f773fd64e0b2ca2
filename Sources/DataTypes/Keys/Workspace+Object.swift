import GrepvineDistCore

/// OBJECT and MEMORY: what is asked about a key by a word before it.
extension Workspace {
    static let objectCommands: [ProgramCommand] = [
        ProgramCommand(
            "object", -2, (2, 2, 1), "generic", "ENCODING and REFCOUNT of a key.", write: false
        ) {
            (space, words) throws(OperationError) in
            let word = try words.option(1)
            guard word != "HELP" else {
                return .array(
                    [
                        "OBJECT <subcommand> <key>. Subcommands are:", "ENCODING",
                        "    The kind of value, in the words of Redis.", "REFCOUNT",
                        "    Always 1.",
                    ].map { .status($0) })
            }
            let value = try space.stored(try words[2])
            switch word {
            case "ENCODING": return value.map { .text($0.encoding) } ?? .null
            case "REFCOUNT": return value == nil ? .null : .integer(1)
            default:
                throw OperationError(
                    text: "ERR OBJECT \(word) is not known: only ENCODING and REFCOUNT are")
            }
        },
        ProgramCommand(
            "memory", -2, (2, 2, 1), "server", "USAGE: the bytes that a key takes at an owner.",
            write: false
        ) {
            (space, words) throws(OperationError) in
            guard try words.option(1) == "USAGE" else {
                throw OperationError(text: "ERR MEMORY USAGE is what there is; see INFO memory")
            }
            let key = try words[2]
            return try space.stored(key).map {
                .count($0.bytesInAll + key.count + Self.bytesBesideRecord)
            } ?? .null
        },
    ]

    /// Header of a record and its place in the table, in bytes (docs/operating.md).
    private static let bytesBesideRecord = 58
}

extension StoredValue {
    /// In the words of Redis, whose tools know no others.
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
