package import GrepvineDistCore

/// Questions of one kind that a client has for one owner, gathered into one frame
/// (docs/decisions/0053). The frames are those that nodes send one another.
package struct ClientBatch: ~Copyable {
    /// A node refuses a client's frame with more questions.
    package static let mostItems = 64
    /// A longer key or record, in bytes, goes in a frame of its own.
    package static let longestItem = 4 << 10
    /// No frame that answers many questions is longer, in bytes.
    package static let longestReply = 512 << 10

    private let kind: FrameKind
    private var body = IOBuffer()
    private var count = 0

    /// - Parameter kind: `writes`, `reads` or `gets`.
    package init(_ kind: FrameKind) { self.kind = kind }

    /// Adds a record in its stored form to `writes`, or a key to the others. True when the batch is
    /// full now.
    package mutating func add(_ id: UInt64, _ bytes: [UInt8]) -> Bool {
        withUnsafeBytes(of: id.littleEndian) { body.append($0) }
        if kind != .writes {
            withUnsafeBytes(of: UInt16(bytes.count).littleEndian) { body.append($0) }
        }
        body.append(bytes)
        count += 1
        return count == Self.mostItems
    }

    /// Appends the frame, unless the batch is empty, and begins anew.
    package mutating func move(to output: inout IOBuffer, epoch: UInt64, clock: HybridClock) {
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

/// Reads the items of a frame that carries many, each behind its id. A function returns nil at the
/// end and at bytes that are no item; `isAtEnd` tells the two apart.
package struct BatchReader {
    private var rest: UnsafeRawBufferPointer

    package init(_ body: UnsafeRawBufferPointer) { rest = body }

    package var isAtEnd: Bool { rest.isEmpty }

    /// The next item of `written`.
    package mutating func nextID() -> UInt64? { take(8)?.word(at: 0) }

    /// The next item of `versions`.
    package mutating func nextVersion() -> (id: UInt64, version: Version)? {
        take(24).map { ($0.word(at: 0), $0.version(at: 8)) }
    }

    /// The next item of `reads` or `gets`. The key lies in the frame.
    package mutating func nextKey() -> (id: UInt64, key: UnsafeRawBufferPointer)? {
        guard rest.count > 10 else { return nil }
        let length = UInt16(littleEndian: rest.loadUnaligned(fromByteOffset: 8, as: UInt16.self))
        guard length > 0, let item = take(10 + Int(length)) else { return nil }
        return (item.word(at: 0), UnsafeRawBufferPointer(rebasing: item[10...]))
    }

    /// The next item of `writes` or `values`, as a copy.
    package mutating func nextRecord() -> (id: UInt64, record: Record)? {
        guard rest.count > 8 + RecordLayout.header else { return nil }
        let bytes = UnsafeRawBufferPointer(rebasing: rest[8...])
        func field<Number: FixedWidthInteger & BitwiseCopyable>(_ offset: Int) -> Number {
            Number(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: Number.self))
        }
        let size = RecordLayout.size(
            keyLength: Int(field(RecordLayout.keyLength) as UInt16),
            valueLength: Int(field(RecordLayout.valueLength) as UInt32),
            expires: field(RecordLayout.flags) & RecordLayout.expires != 0)
        let stored = UnsafeRawBufferPointer(rebasing: bytes.prefix(size))
        guard let record = Record(decoding: stored.bytes), let item = take(8 + size) else {
            return nil
        }
        return (item.word(at: 0), record)
    }

    private mutating func take(_ count: Int) -> UnsafeRawBufferPointer? {
        guard count <= rest.count else { return nil }
        defer { rest = UnsafeRawBufferPointer(rebasing: rest[count...]) }
        return UnsafeRawBufferPointer(rebasing: rest[..<count])
    }
}
