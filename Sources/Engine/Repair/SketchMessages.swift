import GrepvineDistCore

/// Opens an anti-entropy exchange, or requests more coded symbols for it. The frame's request ID
/// identifies the exchange (A2).
enum SketchMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.sketch

    /// The parameters of an exchange, which covers the records of `partitions` with timestamps up
    /// to `limit`.
    struct Opening: Equatable {
        var partitions: [Partition]
        var salt: UInt64
        var limit: HybridClock
        /// The number of entries that the sender has, and their combined digest.
        var entries: UInt32
        var digest: PartitionDigest
        /// The sender's estimate of the number of differing entries.
        var expected: UInt32
    }

    case open(Opening)
    /// Requests more symbols, because the given number was not enough to decode the difference.
    case more(UInt32)

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64)
        switch self {
        case .open(let opening):
            body.write(UInt8(0))
            body.write(opening.partitions)
            body.write(opening.salt)
            body.write(opening.limit.rawValue)
            body.write(opening.entries)
            body.write(opening.digest)
            body.write(opening.expected)
        case .more(let count):
            body.write(UInt8(1))
            body.write(count)
        }
        return body.bytes
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        switch reader.readUInt8() {
        case 0:
            guard let partitions = reader.readPartitions(), let salt = reader.readUInt64(),
                let limit = reader.readUInt64(), let entries = reader.readUInt32(),
                let digest = reader.readDigest(), let expected = reader.readUInt32()
            else { return nil }
            self = .open(
                Opening(
                    partitions: partitions, salt: salt, limit: HybridClock(rawValue: limit),
                    entries: entries, digest: digest, expected: expected))
        case 1:
            guard let count = reader.readUInt32() else { return nil }
            self = .more(count)
        default: return nil
        }
        guard reader.remaining == 0 else { return nil }
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.repair.onSketch(
            self, envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}

/// Reply to `SketchMessage`: the digests are equal, the full list of entry IDs, more coded symbols,
/// or a rejection.
enum SketchReplyMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.sketchReply

    case equal
    case list([UInt64])
    /// Coded symbols starting at index `first`, from a sketch over `entries` entries.
    case symbols([CodedSymbol], first: UInt32, entries: UInt32)
    /// The sender has too many exchanges in progress.
    case busy
    /// The sender no longer has state for the exchange, or cannot serve one of its partitions.
    case gone

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64)
        switch self {
        case .equal: body.write(UInt8(0))
        case .list(let names):
            body.write(UInt8(1))
            body.write(names: names)
        case .symbols(let symbols, let first, let entries):
            body.write(UInt8(2))
            body.write(first)
            body.write(entries)
            body.write(UInt32(symbols.count))
            body.write(symbols, from: Int(first), of: Int(entries))
        case .busy: body.write(UInt8(3))
        case .gone: body.write(UInt8(4))
        }
        return body.bytes
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        switch reader.readUInt8() {
        case 0: self = .equal
        case 1:
            guard let names = reader.readNames() else { return nil }
            self = .list(names)
        case 2:
            guard let first = reader.readUInt32(), let entries = reader.readUInt32(),
                let count = reader.readUInt32(), first <= 1 << 24,
                let symbols = reader.readSymbols(
                    from: Int(first), count: Int(count), of: Int(entries))
            else { return nil }
            self = .symbols(symbols, first: first, entries: entries)
        case 3: self = .busy
        case 4: self = .gone
        default: return nil
        }
        guard reader.remaining == 0 else { return nil }
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.repair.onSketchReply(
            self, envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}

extension ByteWriter {
    /// Writes a 32-bit count followed by the 64-bit entry IDs.
    mutating func write(names: [UInt64]) {
        write(UInt32(names.count))
        for name in names { write(name) }
    }
}

extension ByteReader {
    mutating func readNames() -> [UInt64]? {
        guard let count = readUInt32(), remaining / 8 >= Int(count) else { return nil }
        var names: [UInt64] = []
        names.reserveCapacity(Int(count))
        for _ in 0..<count {
            guard let name = readUInt64() else { return nil }
            names.append(name)
        }
        return names
    }
}
