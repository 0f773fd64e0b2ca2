package import GrepvineDistCore
import GrepvineTransport

/// A buffer of replies to Redis GET and SET commands that completed on the fast path (design
/// decision 0040). The runtime delivers them to the connections. These are most of a node's
/// replies, so their values are stored contiguously, without an allocation per reply.
package struct FastPathReplies: ~Copyable {
    package enum Kind: BitwiseCopyable {
        case ok
        /// The key does not exist.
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

    /// Returns the range of consecutive replies, starting at `first`, that belong to the same
    /// session.
    package func sessionRange(from first: Int) -> Range<Int> {
        var end = first + 1
        while end < replies.count, replies[end].session == replies[first].session { end += 1 }
        return first..<end
    }

    /// Returns the bytes of a `.value` reply. The pointer is valid until the buffer is next
    /// modified.
    package func value(start: Int, count: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: values.readable[start..<start + count])
    }

    /// Copies a reply into a `Response`, for callers that must retain it.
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
