/// The reply to an atomic command, modelled on the RESP reply types.
package enum CommandReply: Hashable, Sendable {
    case ok
    /// A simple string, such as the reply to TYPE.
    case status(String)
    /// No value, or a condition was not met.
    case null
    case integer(Int64)
    case bytes([UInt8])
    case array([CommandReply])
    /// A map, as alternating keys and values.
    case map([CommandReply])
    /// Sorted set entries, as alternating members and scores.
    case pairs([CommandReply])
    /// Alternating stream names and entries: a map in RESP3, an array of pairs in RESP2.
    case streams([CommandReply])
    /// An unordered set of elements.
    case set([CommandReply])
    /// An array, set, map or pairs of strings. It equals its unpacked form.
    indirect case packed(PackedReply)
    case double(Double)
    /// A reply whose content depends on the version of the protocol, as for JSON.NUMINCRBY.
    indirect case byProtocol(resp2: CommandReply, resp3: CommandReply)
    /// The command failed and changed nothing. The text starts with a Redis prefix such as `ERR`.
    case error(String, ErrorCode = .other)

    /// The cause of an error, for the interfaces that report it in their own terms. The raw values
    /// are part of the protocol.
    package enum ErrorCode: UInt8, Sendable {
        case other, wrongType, tooLarge, invalidJSON, schemaViolation, notInteger
        /// A key's proposer has declined a script, which its sender then runs as a transaction.
        case needsTransaction
    }

    /// The nested replies of an aggregate; empty for any other reply.
    package var elements: [CommandReply] {
        switch self {
        case .array(let replies), .map(let replies), .pairs(let replies), .streams(let replies),
            .set(let replies):
            replies
        case .byProtocol(let resp2, let resp3): [resp2, resp3]
        case .packed(let reply): reply.unpacked.elements
        default: []
        }
    }

    /// The number of `elements`.
    package var elementCount: Int {
        if case .packed(let reply) = self { reply.strings.count } else { elements.count }
    }

    /// The total size of the bulk strings and error texts in the reply, in bytes.
    package var size: Int {
        switch self {
        case .ok, .status, .null, .integer, .double: 0
        case .bytes(let bytes): bytes.count
        case .packed(let reply): reply.size
        case .array, .map, .pairs, .streams, .set, .byProtocol: elements.reduce(0) { $0 + $1.size }
        case .error(let text, _): text.utf8.count
        }
    }

    package static func == (left: CommandReply, right: CommandReply) -> Bool {
        switch (left, right) {
        case (.packed(let packed), let other), (let other, .packed(let packed)):
            packed.strings.count == other.elementCount && packed.unpacked == other
        case (.ok, .ok), (.null, .null): true
        case (.status(let one), .status(let other)): one == other
        case (.integer(let one), .integer(let other)): one == other
        case (.bytes(let one), .bytes(let other)): one == other
        case (.double(let one), .double(let other)): one == other
        case (.error(let one, let code), .error(let other, let otherCode)):
            one == other && code == otherCode
        case (.array, .array), (.map, .map), (.pairs, .pairs), (.streams, .streams), (.set, .set),
            (.byProtocol, .byProtocol):
            left.elements == right.elements
        default: false
        }
    }

    package func hash(into hasher: inout Hasher) {
        switch self {
        case .integer(let number): hasher.combine(number)
        case .bytes(let bytes): hasher.combine(bytes)
        default: hasher.combine(elements)
        }
    }

    package static func text(_ text: String) -> CommandReply { .bytes(Array(text.utf8)) }

    package static func count(_ number: Int) -> CommandReply { .integer(Int64(number)) }

    package static func flag(_ isTrue: Bool) -> CommandReply { .integer(isTrue ? 1 : 0) }
}
