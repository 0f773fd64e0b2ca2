package import GrepvineDistCore

/// Starts an anti-entropy exchange, or requests more of the peer's sketch: a compact encoding of
/// its record IDs, from which the sender decodes which records differ. The frame's request ID
/// identifies the exchange (rule A2).
package enum SketchMessage: DecodablePeerMessage, WireValue, Equatable {
    package static let kind = PeerMessageKind.sketch

    /// The parameters of an exchange, which covers the records of `partitions` with timestamps up
    /// to `limit`.
    package struct OpenRequest: Equatable, WireStruct {
        package static let layout = WireLayout(
            Self.init, \.partitions, \.salt, \.limit, \.entryCount, \.digest, \.expectedDifferences)

        var partitions: [Partition]
        var salt: UInt64
        var limit: HybridTimestamp
        /// The number of entries that the sender has, and their combined digest.
        var entryCount: UInt32
        var digest: PartitionDigest
        /// The sender's estimate of the number of differing entries.
        var expectedDifferences: UInt32

        package var isValid: Bool { partitions.count <= Partition.count }
    }

    case open(OpenRequest)
    /// Requests more of the sketch, because the given number of coded symbols was not enough to
    /// decode which records differ.
    case more(UInt32)

    package func write(to body: inout ByteWriter) {
        switch self {
        case .open(let request): body.write(case: 0, request)
        case .more(let count): body.write(case: 1, count)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 0: try .open(body.read())
        case 1: try .more(body.read())
        default: throw MalformedMessage()
        }
    }
}

/// Reply to `SketchMessage`: the digests are equal, the full list of entry IDs, more coded symbols,
/// or a rejection.
package enum SketchReplyMessage: DecodablePeerMessage, WireValue, Equatable {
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

    package func write(to body: inout ByteWriter) {
        switch self {
        case .equal: body.write(case: 0)
        case .list(let entryIDs): body.write(case: 1, entryIDs)
        case .symbols(let symbols, let first, let entries):
            body.write(case: 2, first, entries, UInt32(symbols.count))
            body.write(symbols, from: Int(first), of: Int(entries))
        case .busy: body.write(case: 3)
        case .unavailable: body.write(case: 4)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 0: .equal
        case 1: try .list(body.read())
        case 2: try readSymbols(from: &body)
        case 3: .busy
        case 4: .unavailable
        default: throw MalformedMessage()
        }
    }

    private static func readSymbols(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let first = try body.read(UInt32.self) { $0 <= 1 << 24 ? $0 : nil }
        let entries = try body.read(UInt32.self)
        let count = try body.read(UInt32.self)
        let symbols = try body.readSymbols(from: Int(first), count: Int(count), of: Int(entries))
        return .symbols(symbols, first: first, entries: entries)
    }
}
