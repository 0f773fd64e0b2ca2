package import GrepvineDistCore
package import GrepvineStorage
package import GrepvineTransport

// The items of the frames that carry writes between nodes (docs/internals/frames.md). Each starts
// with the 8-byte ID of its request.

/// The conditions under which an owner stores a record. A client's write has the default ones.
package struct WriteTerms: Equatable {
    /// The Paxos ballot of the round that issued the write. Promises made for this ballot do not
    /// block the write (rule C2).
    package var ballot: GrepvineVersion?
    /// The version that the replica must store, if the accept is conditional (rule C14). An upper
    /// bound stands for no record, with evictions up to that bound. No replica can meet the
    /// record's own version, so with that base the accept only asks whether it was held.
    package var base: GrepvineVersion?
    package var admission = WriteAdmission.ordinary
    /// Whether the write is a read repair, which copies an existing record to a stale replica.
    package var isRepair = false
    /// Whether the write can be acknowledged without a majority of the owners.
    package var isWeak = false

    package init(
        ballot: GrepvineVersion? = nil, base: GrepvineVersion? = nil,
        admission: WriteAdmission = .ordinary, isRepair: Bool = false, isWeak: Bool = false
    ) {
        self.ballot = ballot
        self.base = base
        self.admission = admission
        self.isRepair = isRepair
        self.isWeak = isWeak
    }

    /// The bits of the first byte. Its lowest two are the admission.
    private enum Flag {
        static let admission: UInt8 = 3
        static let isRepair: UInt8 = 1 << 2
        static let isWeak: UInt8 = 1 << 3
        static let hasBallot: UInt8 = 1 << 4
        static let hasBase: UInt8 = 1 << 5
        static let hasReplies: UInt8 = 1 << 6
    }

    /// Returns the size of the flags, the ballot, the base and the 4-byte length of the replies.
    @inline(__always)
    fileprivate func size(replies: Int) -> Int {
        1 + (ballot == nil ? 0 : 16) + (base == nil ? 0 : 16) + (replies == 0 ? 0 : 4)
    }

    @inline(__always)
    fileprivate func write(replies: Int, to item: inout ItemWriter) {
        // Under a ballot, a peer treats a repair like any other write.
        var flags = admission.rawValue | (isRepair && ballot == nil ? Flag.isRepair : 0)
        flags |= (isWeak ? Flag.isWeak : 0) | (ballot == nil ? 0 : Flag.hasBallot)
        flags |= (base == nil ? 0 : Flag.hasBase) | (replies == 0 ? 0 : Flag.hasReplies)
        item.write(flags)
        if let ballot { item.write(ballot) }
        if let base { item.write(base) }
        if replies > 0 { item.write(UInt32(replies)) }
    }

    /// Reads the terms, and the length of the replies that follow the record.
    @inline(__always)
    static func read(from reader: inout BatchFrameReader) -> (terms: WriteTerms, replies: Int)? {
        guard let flags = reader.byte() else { return nil }
        if flags == 0 { return (WriteTerms(), 0) }
        guard flags < Flag.hasReplies << 1,
            let admission = WriteAdmission(rawValue: flags & Flag.admission)
        else { return nil }
        var terms = WriteTerms(
            admission: admission, isRepair: flags & Flag.isRepair != 0,
            isWeak: flags & Flag.isWeak != 0)
        if flags & Flag.hasBallot != 0 {
            guard let ballot = reader.version() else { return nil }
            terms.ballot = ballot
        }
        if flags & Flag.hasBase != 0 {
            guard terms.ballot != nil, let base = reader.version() else { return nil }
            terms.base = base
        }
        guard flags & Flag.hasReplies != 0 else { return (terms, 0) }
        guard let length = reader.take(4)?.loadUnaligned(as: UInt32.self) else { return nil }
        return (terms, Int(UInt32(littleEndian: length)))
    }
}

/// An item of a `writeBatch` or `acceptBatch`: the terms, a record in its storage encoding, and
/// the replies to the forwarded commands that produced it (rule C6). It points into the frame.
package struct WriteItem {
    package let id: UInt64
    package var terms = WriteTerms()
    package let record: RecordView
    package var replies = UnsafeRawBufferPointer(start: nil, count: 0)
}

extension WriteItem {
    @inline(__always)
    package init?(from reader: inout BatchFrameReader) {
        guard let id = reader.word(), let (terms, length) = WriteTerms.read(from: &reader),
            let record = RecordView.validated(reader.rest, checkingCRC: false),
            reader.take(record.size) != nil, let replies = reader.take(length)
        else { return nil }
        self.init(id: id, terms: terms, record: record, replies: replies)
    }

    /// Reads an item that `init(from:)` has accepted, without checking its record again.
    @inline(__always)
    init(validated bytes: UnsafeRawBufferPointer) {
        var reader = BatchFrameReader(bytes)
        guard let id = reader.word(), let (terms, length) = WriteTerms.read(from: &reader) else {
            invariantFailure("a valid item has changed")
        }
        let record = RecordView(start: reader.rest.baseAddress.unsafelyUnwrapped)
        let replies = UnsafeRawBufferPointer(start: record.start + record.size, count: length)
        self.init(id: id, terms: terms, record: record, replies: replies)
    }
}

/// An item of a `writeBatchReply`: a status byte, and the details of a reply other than `accepted`.
package struct WriteReplyItem: Equatable {
    package let id: UInt64
    /// Nil if the replica lacks the base of a delta.
    package let reply: WriteCoordinator.Reply?

    fileprivate enum Status: UInt8 {
        case accepted, detailed, lacksBase
    }

    /// The size of an encoded `WriteReplyMessage`.
    private static let detailSize = 24

    @inline(__always)
    package init?(from reader: inout BatchFrameReader) {
        guard let id = reader.word(), let status = reader.byte() else { return nil }
        self.id = id
        switch Status(rawValue: status) {
        case .accepted: reply = .accepted
        case .lacksBase: reply = nil
        case .detailed:
            guard let details = reader.take(Self.detailSize),
                let message = WriteReplyMessage(decoding: details.bytes)
            else { return nil }
            reply = message.reply
        case nil: return nil
        }
    }
}

extension Outbox {
    /// Adds an item to a frame of writes. Returns false if it does not fit.
    ///
    /// - Parameter payload: The record or its delta, followed by `replies` bytes of replies.
    @inline(__always)
    func addWrite(
        _ kind: PeerMessageKind, _ id: UInt64, _ terms: WriteTerms,
        _ payload: UnsafeRawBufferPointer, replies: Int = 0, _ context: NodeContext
    ) -> Bool {
        let size = terms.size(replies: replies) + payload.count
        guard var item = beginItem(context.header(of: kind), kind.rawValue, id, size: size) else {
            return false
        }
        terms.write(replies: replies, to: &item)
        item.write(payload)
        return true
    }

    /// Adds a `WriteReplyItem`.
    @inline(__always)
    func addWriteReply(_ id: UInt64, _ reply: WriteCoordinator.Reply?, _ context: NodeContext) {
        let kind = PeerMessageKind.writeBatchReply
        func begin(_ status: WriteReplyItem.Status, details: Int) -> ItemWriter? {
            var item = beginItem(context.header(of: kind), kind.rawValue, id, size: 1 + details)
            item?.write(status.rawValue)
            return item
        }
        switch reply {
        case .accepted?: _ = begin(.accepted, details: 0)
        case nil: _ = begin(.lacksBase, details: 0)
        case let reply?:
            WriteReplyMessage(reply).encoded().withUnsafeBytes { details in
                var item = begin(.detailed, details: details.count)
                item?.write(details)
            }
        }
    }
}
