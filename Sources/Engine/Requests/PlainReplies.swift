package import GrepvineDistCore
import GrepvineTransport

/// Answers to GETs and SETs of Redis clients that went their ordinary way (docs/decisions/0040).
/// The runtime hands them over. They are most of what a node says, so none takes memory of its own:
/// the values lie back to back.
package struct PlainReplies: ~Copyable {
    package enum Kind: BitwiseCopyable {
        case ok
        /// There is no such key.
        case absent
        case value(start: Int, count: Int)
    }

    package struct Reply: BitwiseCopyable {
        package let session: UInt64
        package let number: UInt64
        package let kind: Kind
    }

    package private(set) var replies: [Reply] = []
    private var values = IOBuffer()

    package init() {}

    package var isEmpty: Bool { replies.isEmpty }

    /// Total size of the values, in bytes.
    var bytes: Int { values.count }

    mutating func append(_ kind: Kind, to id: RequestID) {
        replies.append(Reply(session: id.session, number: id.number, kind: kind))
    }

    mutating func append(value: UnsafeRawBufferPointer, to id: RequestID) {
        append(.value(start: values.count, count: value.count), to: id)
        values.append(value)
    }

    /// The replies from `first` on that are all for the same session.
    package func run(from first: Int) -> Range<Int> {
        var end = first + 1
        while end < replies.count, replies[end].session == replies[first].session { end += 1 }
        return first..<end
    }

    /// Valid until the next change.
    package func value(start: Int, count: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: values.readable[start..<start + count])
    }

    /// A plain reply copied into a `Response`, for callers that must keep it.
    package func response(_ kind: Kind) -> Response {
        switch kind {
        case .ok: .written(WriteReceipt(version: .zero, acks: 0, owners: 0))
        case .absent: .entry(nil)
        case .value(let start, let count):
            .entry(
                Entry(
                    value: Array(value(start: start, count: count)), contentType: .bytes,
                    version: .zero, expiry: nil, mayBeStale: false))
        }
    }

    package mutating func removeAll() {
        replies.removeAll(keepingCapacity: replies.capacity < 1 << 14)
        values.removeAll()
        values.shrink(keeping: 1 << 20)
    }
}
