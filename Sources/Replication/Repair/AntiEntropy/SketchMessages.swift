import GrepvineDistCore

/// Starts an anti-entropy exchange, or requests more of the peer's sketch: a compact encoding of
/// its record IDs, from which the sender decodes which records differ. The frame's request ID
/// identifies the exchange (rule A2).
package enum SketchMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.sketch

    /// The parameters of an exchange, which covers the records of `partitions` with timestamps up
    /// to `limit`.
    package struct OpenRequest: Equatable {
        var partitions: [Partition]
        var salt: UInt64
        var limit: HybridTimestamp
        /// The number of entries that the sender has, and their combined digest.
        var entryCount: UInt32
        var digest: PartitionDigest
        /// The sender's estimate of the number of differing entries.
        var expectedDifferences: UInt32
    }

    case open(OpenRequest)
    /// Requests more of the sketch, because the given number of coded symbols was not enough to
    /// decode which records differ.
    case more(UInt32)

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64)
        switch self {
        case .open(let opening):
            body.write(UInt8(0))
            body.write(opening.partitions)
            body.write(opening.salt)
            body.write(opening.limit.rawValue)
            body.write(opening.entryCount)
            body.write(opening.digest)
            body.write(opening.expectedDifferences)
        case .more(let count):
            body.write(UInt8(1))
            body.write(count)
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        switch reader.readUInt8() {
        case 0:
            guard let partitions = reader.readPartitions(), let salt = reader.readUInt64(),
                let limit = reader.readUInt64(), let entries = reader.readUInt32(),
                let digest = reader.readDigest(), let expectedDifferences = reader.readUInt32()
            else { return nil }
            self = .open(
                OpenRequest(
                    partitions: partitions, salt: salt, limit: HybridTimestamp(rawValue: limit),
                    entryCount: entries, digest: digest, expectedDifferences: expectedDifferences))
        case 1:
            guard let count = reader.readUInt32() else { return nil }
            self = .more(count)
        default: return nil
        }
    }
}

/// Reply to `SketchMessage`: the digests are equal, the full list of entry IDs, more coded symbols,
/// or a rejection.
package enum SketchReplyMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.sketchReply

    case equal
    case list([UInt64])
    /// A portion of the sketch that encodes the sender's record IDs: the coded symbols from index
    /// `first` on. `entries` is the number of IDs encoded.
    case symbols([CodedSymbol], first: UInt32, entries: UInt32)
    /// The sender has too many exchanges in progress.
    case busy
    /// The sender no longer has state for the exchange, or cannot serve one of its partitions.
    case unavailable

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64)
        switch self {
        case .equal: body.write(UInt8(0))
        case .list(let entryIDs):
            body.write(UInt8(1))
            body.write(entryIDs: entryIDs)
        case .symbols(let symbols, let first, let entries):
            body.write(UInt8(2))
            body.write(first)
            body.write(entries)
            body.write(UInt32(symbols.count))
            body.write(symbols, from: Int(first), of: Int(entries))
        case .busy: body.write(UInt8(3))
        case .unavailable: body.write(UInt8(4))
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        switch reader.readUInt8() {
        case 0: self = .equal
        case 1:
            guard let entryIDs = reader.readEntryIDs() else { return nil }
            self = .list(entryIDs)
        case 2:
            guard let first = reader.readUInt32(), let entries = reader.readUInt32(),
                let count = reader.readUInt32(), first <= 1 << 24,
                let symbols = reader.readSymbols(
                    from: Int(first), count: Int(count), of: Int(entries))
            else { return nil }
            self = .symbols(symbols, first: first, entries: entries)
        case 3: self = .busy
        case 4: self = .unavailable
        default: return nil
        }
    }
}

extension ByteWriter {
    /// Writes a 32-bit count followed by the 64-bit entry IDs.
    mutating func write(entryIDs: [UInt64]) {
        write(UInt32(entryIDs.count))
        for id in entryIDs { write(id) }
    }
}

extension ByteReader {
    mutating func readEntryIDs() -> [UInt64]? {
        guard let count = readUInt32(), remaining / 8 >= Int(count) else { return nil }
        var entryIDs: [UInt64] = []
        entryIDs.reserveCapacity(Int(count))
        for _ in 0..<count {
            guard let id = readUInt64() else { return nil }
            entryIDs.append(id)
        }
        return entryIDs
    }
}
