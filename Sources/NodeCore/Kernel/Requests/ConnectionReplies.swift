package import GrepvineDistCore
package import GrepvineStorage
import GrepvineTransport

/// A buffer of the replies to Redis reads and SET commands whose owners have simply agreed
/// (docs/design/replication.md). The runtime delivers them to the connections. These are most of a
/// node's replies, so small records are stored contiguously, without an allocation per reply.
package struct ConnectionReplies: ~Copyable {
    package enum Kind: BitwiseCopyable {
        case ok
        /// The key does not exist.
        case absent
        /// The key has a value, whose record starts at this offset in the buffer.
        case value(start: Int)
        /// The key has a large value, whose record is at this index of `retained`.
        case retained(index: Int)
    }

    package struct Reply: BitwiseCopyable {
        package let session: UInt64
        package let number: UInt64
        package let kind: Kind
    }

    package private(set) var replies: [Reply] = []
    private var records = IOBuffer()
    package private(set) var retained: [RetainedRecord] = []
    private var retainedBytes = 0

    package init() {}

    package var isEmpty: Bool { replies.isEmpty }

    /// Total size of the records, in bytes.
    var bytes: Int { records.count + retainedBytes }

    mutating func append(_ kind: Kind, to id: RequestID) {
        replies.append(Reply(session: id.session, number: id.number, kind: kind))
    }

    mutating func append(_ record: RecordView, of store: borrowing RecordStore, to id: RequestID) {
        if record.size < RetainedRecord.minSize {
            append(.value(start: records.count), to: id)
            records.append(record.encoded)
        } else {
            append(.retained(index: retained.count), to: id)
            retained.append(store.retain(record))
            retainedBytes += record.size
        }
    }

    /// Returns the range of consecutive replies, starting at `first`, that belong to the same
    /// session.
    package func sessionRange(from first: Int) -> Range<Int> {
        var end = first + 1
        while end < replies.count, replies[end].session == replies[first].session { end += 1 }
        return first..<end
    }

    /// Returns the record of a `.value` reply. The view is valid until the buffer is next modified.
    package func record(at start: Int) -> RecordView {
        RecordView(start: records.readable.baseAddress.unsafelyUnwrapped + start)
    }

    package mutating func removeAll() {
        replies.removeAll(keepingCapacity: replies.capacity < 1 << 14)
        if retainedBytes > 0 {
            retained.removeAll(keepingCapacity: true)
            retainedBytes = 0
        }
        records.removeAll()
        records.shrink(keeping: 2 * IOBuffer.outputHighWaterMark)
    }
}

extension StoredEntry {
    /// Copies the value of a record.
    package init(_ record: RecordView, mayBeStale: Bool) {
        self.init(
            value: Array(record.value), contentType: record.contentType, version: record.version,
            expiry: record.expiry, mayBeStale: mayBeStale, stamp: record.stamp)
    }
}
