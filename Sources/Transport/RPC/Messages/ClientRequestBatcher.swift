package import GrepvineDistCore

/// Batches a client's requests of one kind to one replica into a single frame
/// (docs/design/client.md). The frame formats are the same as between nodes.
package struct ClientRequestBatcher: ~Copyable {
    /// The maximum number of requests per batch. A node rejects a client's frame that has more.
    package static let maxItems = 64
    /// The maximum size of a batched key or record, in bytes. A larger one is sent in its own
    /// frame.
    package static let maxItemSize = 4 << 10
    /// The maximum size of a batch reply frame, in bytes.
    package static let maxReplySize = 512 << 10

    private let kind: FrameKind
    private var body = IOBuffer()
    private var count = 0

    /// Creates an empty batch.
    ///
    /// - Parameter kind: `writeBatch`, `versionBatch` or `readBatch`.
    package init(_ kind: FrameKind) { self.kind = kind }

    /// Adds a request: a record in its storage format for `writeBatch`, otherwise a key. Returns
    /// true if the batch is now full.
    package mutating func add(_ id: UInt64, _ bytes: [UInt8]) -> Bool {
        bytes.withUnsafeBytes { add(id, $0) }
    }

    package mutating func add(_ id: UInt64, _ bytes: UnsafeRawBufferPointer) -> Bool {
        let start = kind == .writeBatch ? 8 : 10
        let item = UnsafeMutableRawPointer(body.writer(reserving: start + bytes.count))
        item.storeBytes(of: id.littleEndian, as: UInt64.self)
        if kind != .writeBatch {
            item.storeBytes(of: UInt16(bytes.count).littleEndian, toByteOffset: 8, as: UInt16.self)
        }
        UnsafeMutableRawBufferPointer(start: item + start, count: bytes.count)
            .copyMemory(from: bytes)
        body.commit(start + bytes.count)
        count += 1
        return count == Self.maxItems
    }

    /// Appends the batch to `output` as one frame and empties it. Does nothing if the batch is
    /// empty.
    package mutating func flush(to output: inout IOBuffer, epoch: UInt64, clock: HybridTimestamp) {
        guard count > 0 else { return }
        let header = FrameHeader(
            kind: kind.rawValue, requestID: 0, epoch: epoch, clock: clock.rawValue)
        output.appendFrame(header, body: UnsafeRawBufferPointer(body.readable))
        removeAll()
    }

    package mutating func removeAll() {
        body.removeAll()
        count = 0
    }
}

/// Reads the items of a batch frame, each of which starts with a request ID. The methods return nil
/// both at the end and on malformed input; after a `next…` method, `isAtEnd` distinguishes the two.
package struct BatchFrameReader {
    package private(set) var rest: UnsafeRawBufferPointer

    package init(_ body: UnsafeRawBufferPointer) { rest = body }

    package var isAtEnd: Bool { rest.isEmpty }

    /// Returns the next item of a `versionBatchReply` frame.
    package mutating func nextVersion() -> (id: UInt64, version: GrepvineVersion)? {
        take(24).map { ($0.word(at: 0), $0.version(at: 8)) }
    }

    /// Returns the next item of a `versionBatch` or `readBatch` frame. The key points into the
    /// frame.
    package mutating func nextKey() -> (id: UInt64, key: UnsafeRawBufferPointer)? {
        guard rest.count > 10 else { return nil }
        let length = UInt16(littleEndian: rest.loadUnaligned(fromByteOffset: 8, as: UInt16.self))
        guard length > 0, let item = take(10 + Int(length)) else { return nil }
        return (item.word(at: 0), UnsafeRawBufferPointer(rebasing: item[10...]))
    }

    /// Returns a copy of the next record of a `writeBatch` or `readBatchReply` frame.
    ///
    /// - Parameter key: Returns the key that a request ID is expected to have, which saves a copy.
    package mutating func nextRecord(
        key: (UInt64) -> GrepvineKey? = { _ in nil }
    ) -> (id: UInt64, record: Record)? {
        guard rest.count > 8 + RecordLayout.headerSize else { return nil }
        let bytes = UnsafeRawBufferPointer(rebasing: rest[8...])
        func field<Number: FixedWidthInteger & BitwiseCopyable>(_ offset: Int) -> Number {
            Number(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: Number.self))
        }
        let flags: UInt16 = field(RecordLayout.flags)
        let size = RecordLayout.size(
            keyLength: Int(field(RecordLayout.keyLength) as UInt16),
            valueLength: Int(field(RecordLayout.valueLength) as UInt32),
            expires: flags & RecordLayout.expires != 0,
            isStamped: flags & RecordLayout.isStamped != 0)
        let stored = UnsafeRawBufferPointer(rebasing: bytes.prefix(size))
        let id = rest.word(at: 0)
        guard let record = Record(decoding: stored.bytes, expecting: key(id)), take(8 + size) != nil
        else { return nil }
        return (id, record)
    }

    package mutating func byte() -> UInt8? { take(1)?[0] }

    package mutating func word() -> UInt64? { take(8)?.word(at: 0) }

    package mutating func version() -> GrepvineVersion? { take(16)?.version(at: 0) }

    /// Reads a byte string with a 4-byte length.
    package mutating func string() -> UnsafeRawBufferPointer? {
        guard let length = take(4)?.loadUnaligned(as: UInt32.self) else { return nil }
        return take(Int(UInt32(littleEndian: length)))
    }

    /// Reads a key with a 2-byte length.
    package mutating func key() -> UnsafeRawBufferPointer? {
        guard let length = take(2)?.loadUnaligned(as: UInt16.self), length != 0 else { return nil }
        return take(Int(UInt16(littleEndian: length)))
    }

    /// Reads `count` bytes, which point into the frame.
    package mutating func take(_ count: Int) -> UnsafeRawBufferPointer? {
        guard count <= rest.count else { return nil }
        defer { rest = UnsafeRawBufferPointer(rebasing: rest[count...]) }
        return UnsafeRawBufferPointer(rebasing: rest[..<count])
    }
}
