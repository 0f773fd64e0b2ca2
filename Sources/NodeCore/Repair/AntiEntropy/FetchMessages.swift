package import GrepvineDistCore

/// Controls the record transfer of an anti-entropy exchange.
///
/// - `first` requests the records with the given entry IDs, newest first, and carries the sender's
///   purge horizons.
/// - `next` requests the next page of those records.
/// - `done` closes the exchange.
/// - `ended` reports the result to the initiator after the sender has fetched the records offered
///   to it.
package enum AntiEntropyFetchMessage: DecodablePeerMessage, WireValue, Equatable {
    package static let kind = PeerMessageKind.fetch

    case first([UInt64], HorizonList)
    case next
    case done
    case ended(AntiEntropyFetchResult)

    /// Maximum number of entries per request, which is 512 KiB of IDs.
    static let maxEntries = 65_536

    package func write(to body: inout ByteWriter) {
        switch self {
        case .first(let entryIDs, let horizons): body.write(case: 0, entryIDs, horizons)
        case .next: body.write(case: 1)
        case .done: body.write(case: 2)
        case .ended(let result): body.write(case: 3, result)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 0: try .first(body.read(), body.read())
        case 1: .next
        case 2: .done
        case 3: try .ended(body.read())
        default: throw MalformedMessage()
        }
    }

    package var isValid: Bool {
        if case .first(let entryIDs, _) = self { entryIDs.count <= Self.maxEntries } else { true }
    }
}

/// The result of merging the records fetched in an anti-entropy exchange.
package enum AntiEntropyFetchResult: UInt8, WireValue {
    /// No fetched record was stored: this node had received them in the meantime, or cannot accept
    /// them yet.
    case unchanged = 0
    case merged = 1
    case storeFull = 2

    /// Combines two results. `merged` takes precedence, because any progress justifies another
    /// comparison soon.
    mutating func combine(_ other: AntiEntropyFetchResult) {
        if other == .merged || self == .unchanged { self = other }
    }
}

/// Reply to `AntiEntropyFetchMessage`: a status and the sender's purge horizons, followed by
/// concatenated records in their storage encoding.
struct AntiEntropyFetchReplyMessage: RecordPageMessage, WireStruct {
    static let layout = WireLayout(Self.init, \.status, \.horizons)

    enum Status: UInt8, WireValue {
        /// More pages follow.
        case page = 0
        /// This is the last page of the requested records.
        case last = 1
        /// The sender no longer has state for the exchange.
        case unknownExchange = 2
    }

    var status: Status
    var horizons: HorizonList
}

/// Lists the IDs of entries that the sender has and the receiver lacks, so that the receiver can
/// fetch them.
package struct AntiEntropyOfferMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.offer
    package static let layout = WireLayout(Self.init, \.entryIDs)

    var entryIDs: [UInt64]
}
