/// What an operation answers, in the shapes that the Redis protocol has.
package indirect enum OperationReply: Hashable, Sendable {
    /// Done, with nothing to say.
    case ok
    /// A word about the value, such as its type.
    case status(String)
    /// There is nothing, or a condition was not met.
    case null
    case integer(Int64)
    case bytes([UInt8])
    case array([OperationReply])
    /// Names and what belongs to each, one after the other.
    case map([OperationReply])
    /// Members and their scores, one after the other.
    case pairs([OperationReply])
    /// Names and what belongs to each: a map, which older clients know as an array of pairs.
    case streams([OperationReply])
    /// Elements in no order.
    case set([OperationReply])
    case double(Double)
    /// Nothing was changed. The text begins with a code, such as `ERR`.
    case error(String)

    /// Replies within this one.
    package var elements: [OperationReply] {
        switch self {
        case .array(let replies), .map(let replies), .pairs(let replies), .streams(let replies),
            .set(let replies):
            replies
        default: []
        }
    }

    /// What it holds, in bytes.
    package var size: Int {
        switch self {
        case .ok, .status, .null, .integer, .double: 0
        case .bytes(let bytes): bytes.count
        case .array, .map, .pairs, .streams, .set: elements.reduce(0) { $0 + $1.size }
        case .error(let text): text.utf8.count
        }
    }

    package static func text(_ text: String) -> OperationReply { .bytes(Array(text.utf8)) }

    package static func count(_ number: Int) -> OperationReply { .integer(Int64(number)) }

    package static func flag(_ isTrue: Bool) -> OperationReply { .integer(isTrue ? 1 : 0) }
}
