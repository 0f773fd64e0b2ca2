import GrepvineDistCore
import GrepvineTransport

/// `fetch`: the records behind these entries of the exchange, newest first, with where the sender
/// stands; or the next page of those asked for before; or nothing more, the exchange is over. Who
/// was offered them says in the end what came of it.
enum FetchMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.fetch

    case first([UInt64], MarkList)
    case next
    case done
    case ended(FetchResult)

    /// Entries that are asked for at a time: half a megabyte of names.
    static let most = 65_536

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 16)
        switch self {
        case .first(let names, let marks):
            body.write(UInt8(0))
            body.write(names: names)
            marks.write(to: &body)
        case .next: body.write(UInt8(1))
        case .done: body.write(UInt8(2))
        case .ended(let result):
            body.write(UInt8(3))
            body.write(result.rawValue)
        }
        return body.bytes
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        switch reader.readUInt8() {
        case 0:
            guard let names = reader.readNames(), names.count <= Self.most,
                let marks = MarkList(reading: &reader)
            else { return nil }
            self = .first(names, marks)
        case 1: self = .next
        case 2: self = .done
        case 3:
            guard let result = reader.readUInt8().flatMap(FetchResult.init(rawValue:)) else {
                return nil
            }
            self = .ended(result)
        default: return nil
        }
        guard reader.remaining == 0 else { return nil }
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.repair.onFetch(
            self, envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}

/// What came of records that were fetched.
enum FetchResult: UInt8 {
    /// The records had arrived in the meantime, or cannot be accepted yet.
    case nothing = 0
    case merged = 1
    /// The store is full.
    case noRoom = 2

    /// What came of both: when anything was merged, the rest is worth another look.
    mutating func add(_ other: FetchResult) {
        if other == .merged || self == .nothing { self = other }
    }
}

/// `fetchReply`: where the sender stands, then records in their stored form, back to back.
struct FetchReplyMessage: PeerMessage {
    static let kind = PeerKind.fetchReply

    enum Status: UInt8 {
        /// Others are left.
        case page = 0
        /// Nothing is left of what was asked for.
        case last = 1
        /// The exchange is not known any more.
        case gone = 2
    }

    var status: Status
    var marks: MarkList

    func encoded(with records: [UInt8] = []) -> [UInt8] {
        var body = ByteWriter(capacity: 64 + records.count)
        body.write(status.rawValue)
        marks.write(to: &body)
        body.write(raw: records)
        return body.bytes
    }

    init(_ status: Status, _ marks: MarkList) {
        self.status = status
        self.marks = marks
    }

    /// The message and the bytes of its records, which are not checked here.
    static func decode(
        _ body: UnsafeRawBufferPointer
    ) -> (message: FetchReplyMessage, records: UnsafeRawBufferPointer)? {
        let head = Array(body.prefix(3 + Partition.count * MarkList.entryBytes))
        var reader = ByteReader(head)
        guard let status = reader.readUInt8().flatMap(Status.init(rawValue:)),
            let marks = MarkList(reading: &reader)
        else { return nil }
        let records = UnsafeRawBufferPointer(rebasing: body[(head.count - reader.remaining)...])
        return (FetchReplyMessage(status, marks), records)
    }

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.repair.onFetchReply(
            body, envelope.request, from: envelope.sender, &node.context, &node.replica)
        return true
    }
}

/// `offer`: entries that the sender has and the receiver lacks, which may fetch them.
struct OfferMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.offer

    var names: [UInt64]

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 8 + names.count * 8)
        body.write(names: names)
        return body.bytes
    }

    init(_ names: [UInt64]) { self.names = names }

    init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let names = reader.readNames(), reader.remaining == 0 else { return nil }
        self.init(names)
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.repair.onOffer(
            self, envelope.request, from: envelope.sender, &node.context, node.replica)
    }
}
