import GrepvineDistCore

/// Controls the record transfer of an anti-entropy exchange.
///
/// - `first` requests the records with the given entry IDs, newest first, and carries the sender's
///   purge horizons.
/// - `next` requests the next page of those records.
/// - `done` closes the exchange.
/// - `ended` reports the result to the initiator after the sender has fetched the records offered
///   to it.
package enum AntiEntropyFetchMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.fetch

    case first([UInt64], HorizonList)
    case next
    case done
    case ended(AntiEntropyFetchResult)

    /// Maximum number of entries per request, which is 512 KiB of IDs.
    static let maxEntries = 65_536

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 16)
        switch self {
        case .first(let entryIDs, let horizons):
            body.write(UInt8(0))
            body.write(entryIDs: entryIDs)
            horizons.write(to: &body)
        case .next: body.write(UInt8(1))
        case .done: body.write(UInt8(2))
        case .ended(let result):
            body.write(UInt8(3))
            body.write(result.rawValue)
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        switch reader.readUInt8() {
        case 0:
            guard let entryIDs = reader.readEntryIDs(), entryIDs.count <= Self.maxEntries,
                let horizons = HorizonList(reading: &reader)
            else { return nil }
            self = .first(entryIDs, horizons)
        case 1: self = .next
        case 2: self = .done
        case 3:
            guard let result = reader.readUInt8().flatMap(AntiEntropyFetchResult.init(rawValue:))
            else {
                return nil
            }
            self = .ended(result)
        default: return nil
        }
    }
}

/// The result of merging the records fetched in an anti-entropy exchange.
package enum AntiEntropyFetchResult: UInt8 {
    /// No fetched record was stored: this node had received them in the meantime, or cannot accept
    /// them yet.
    case unchanged = 0
    case merged = 1
    /// The store is full.
    case storeFull = 2

    /// Combines two results. `merged` takes precedence, because any progress justifies another
    /// comparison soon.
    mutating func combine(_ other: AntiEntropyFetchResult) {
        if other == .merged || self == .unchanged { self = other }
    }
}

/// Reply to `AntiEntropyFetchMessage`: a status and the sender's purge horizons, followed by
/// concatenated records in their storage encoding.
struct AntiEntropyFetchReplyMessage {
    enum Status: UInt8 {
        /// More pages follow.
        case page = 0
        /// This is the last page of the requested records.
        case last = 1
        /// The sender no longer has state for the exchange.
        case unknownExchange = 2
    }

    var status: Status
    var horizons: HorizonList

    func encoded(with records: [UInt8] = []) -> [UInt8] {
        var body = ByteWriter(capacity: 64 + records.count)
        body.write(status.rawValue)
        horizons.write(to: &body)
        body.write(raw: records)
        return body.bytes
    }

    init(_ status: Status, _ horizons: HorizonList) {
        self.status = status
        self.horizons = horizons
    }

    /// Decodes the message and returns it with the bytes of its records, which are not validated
    /// here.
    static func decode(
        _ body: UnsafeRawBufferPointer
    ) -> (message: AntiEntropyFetchReplyMessage, records: UnsafeRawBufferPointer)? {
        let prefix = Array(body.prefix(3 + Partition.count * HorizonList.entryBytes))
        var reader = ByteReader(prefix)
        guard let status = reader.readUInt8().flatMap(Status.init(rawValue:)),
            let horizons = HorizonList(reading: &reader)
        else { return nil }
        let records = UnsafeRawBufferPointer(rebasing: body[(prefix.count - reader.remaining)...])
        return (AntiEntropyFetchReplyMessage(status, horizons), records)
    }
}

/// Lists the IDs of entries that the sender has and the receiver lacks, so that the receiver can
/// fetch them.
package struct AntiEntropyOfferMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.offer

    var entryIDs: [UInt64]

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 8 + entryIDs.count * 8)
        body.write(entryIDs: entryIDs)
        return body.bytes
    }

    init(_ entryIDs: [UInt64]) { self.entryIDs = entryIDs }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let entryIDs = reader.readEntryIDs() else { return nil }
        self.init(entryIDs)
    }
}
