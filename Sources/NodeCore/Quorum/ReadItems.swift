package import GrepvineDistCore
package import GrepvineStorage
package import GrepvineTransport

// The items of the frames that carry reads between nodes (docs/internals/frames.md). Each starts
// with the 8-byte ID of its request.

/// An item of a frame of reads: a key with a 2-byte length, and what the frame's kind adds. It
/// points into the frame.
package struct ReadItem {
    package let id: UInt64
    package let key: UnsafeRawBufferPointer
    package var wantsValue: Bool
    /// Makes the read phase 1 of Paxos.
    package var prepare: PaxosPrepareMessage?
    /// An encoded `Projection`, which the replica may return in place of a large value.
    package var projection: UnsafeRawBufferPointer?
}

extension ReadItem {
    /// Reads an item of a `versionBatch`, `readBatch`, `prepareBatch` or `projectionBatch`.
    @inline(__always)
    package init?(_ kind: PeerMessageKind, from reader: inout BatchFrameReader) {
        guard let id = reader.word(), let key = reader.key() else { return nil }
        self.init(id: id, key: key, wantsValue: kind != .versionBatch)
        if kind == .prepareBatch {
            guard let flag = reader.byte(), flag <= 1,
                let message = PaxosPrepareMessage(from: &reader)
            else { return nil }
            wantsValue = flag == 1
            prepare = message
        } else if kind == .projectionBatch {
            guard let encoded = reader.string() else { return nil }
            projection = encoded
        }
    }

    package var kind: PeerMessageKind {
        if prepare != nil { return .prepareBatch }
        return !wantsValue ? .versionBatch : projection == nil ? .readBatch : .projectionBatch
    }
}

/// Paxos phase 1: it asks the replica that reads a key for a promise (rule C2). It is encoded as its
/// ballot, a flag, and the transaction's ID if the flag is 1.
package struct PaxosPrepareMessage: Hashable, Sendable {
    package let ballot: GrepvineVersion
    /// The multi-key transaction that reserves the key through this Paxos promise, if any. Other
    /// proposers must learn that transaction's outcome before they preempt the promise.
    package let transaction: CommitRecord.ID?

    package init(_ ballot: GrepvineVersion, for transaction: CommitRecord.ID? = nil) {
        self.ballot = ballot
        self.transaction = transaction
    }

    init?(from reader: inout BatchFrameReader) {
        guard let ballot = reader.version(), let flag = reader.byte(), flag <= 1 else { return nil }
        var transaction: CommitRecord.ID?
        if flag == 1 {
            guard let packed = reader.word(), let first = reader.version(),
                let id = CommitRecord.ID(packed: packed, ballot: first)
            else { return nil }
            transaction = id
        }
        self.init(ballot, for: transaction)
    }

    var size: Int { transaction == nil ? 17 : 41 }

    func write(to item: inout ItemWriter) {
        item.write(ballot)
        item.write(UInt8(transaction == nil ? 0 : 1))
        guard let transaction else { return }
        item.write(transaction.packed)
        item.write(transaction.ballot)
    }
}

/// An owner's answer to a read.
package enum ReadAnswer {
    /// The record is there if it was requested and is stored.
    case reply(ReplicaReadStatus, RecordView?)
    /// The node does not own the key in the request's epoch.
    case notOwner
    /// The replica has promised the key to another ballot.
    case rejected
}

/// An item of a `readBatchReply`: a status byte and, for a reply, 16 bytes and any record. The 16
/// bytes are the version, or the stable point of an absent key. It points into the frame.
package struct ReadReplyItem {
    package let id: UInt64
    package let answer: ReadAnswer

    /// The status byte of a reply has its state in the lowest three bits.
    fileprivate enum Status {
        static let state: UInt8 = 7
        static let isRecovering: UInt8 = 1 << 3
        static let isProvisional: UInt8 = 1 << 4
        static let hasRecord: UInt8 = 1 << 5
        static let notOwner: UInt8 = 1 << 6
        static let rejected: UInt8 = 1 << 7
    }

    @inline(__always)
    package init?(from reader: inout BatchFrameReader) {
        guard let id = reader.word(), let byte = reader.byte() else { return nil }
        self.id = id
        guard byte < Status.notOwner else {
            guard byte == Status.notOwner || byte == Status.rejected else { return nil }
            answer = byte == Status.notOwner ? .notOwner : .rejected
            return
        }
        guard let state = ReplicaReadStatus.State(rawValue: byte & Status.state),
            let version = reader.version(), state != .absent || version.origin == 0
        else { return nil }
        var status: ReplicaReadStatus =
            state == .absent
            ? .absent(stablePoint: version.clock)
            : ReplicaReadStatus(version: version, state: state)
        status.isRecovering = byte & Status.isRecovering != 0
        status.isProvisional = byte & Status.isProvisional != 0
        guard byte & Status.hasRecord != 0 else {
            answer = .reply(status, nil)
            return
        }
        guard let record = RecordView.validated(reader.rest, checkingCRC: false),
            reader.take(record.size) != nil, status.isStoredRecord, record.version == version,
            record.isTombstone == (state == .tombstone)
        else { return nil }
        answer = .reply(status, record)
    }
}

extension Outbox {
    /// Adds an item to a frame of reads. Returns false if it does not fit.
    @inline(__always)
    func add(_ read: ReadItem, _ context: NodeContext) -> Bool {
        let kind = read.kind
        let projection = kind == .projectionBatch ? read.projection : nil
        let rest = read.prepare.map { 1 + $0.size } ?? projection.map { 4 + $0.count } ?? 0
        guard
            var item = beginItem(
                context.header(of: kind), kind.rawValue, read.id, size: 2 + read.key.count + rest)
        else { return false }
        item.write(UInt16(read.key.count))
        item.write(read.key)
        if let prepare = read.prepare {
            item.write(UInt8(read.wantsValue ? 1 : 0))
            prepare.write(to: &item)
        } else if let projection {
            item.write(UInt32(projection.count))
            item.write(projection)
        }
        return true
    }

    /// Adds a `ReadReplyItem`.
    @inline(__always)
    func addReadReply(_ id: UInt64, _ answer: ReadAnswer, _ context: NodeContext) {
        typealias Status = ReadReplyItem.Status
        let kind = PeerMessageKind.readBatchReply
        guard case .reply(let status, let record) = answer else {
            var item = beginItem(context.header(of: kind), kind.rawValue, id, size: 1)
            if case .notOwner = answer {
                item?.write(Status.notOwner)
            } else {
                item?.write(Status.rejected)
            }
            return
        }
        let size = 17 + (record?.size ?? 0)
        guard var item = beginItem(context.header(of: kind), kind.rawValue, id, size: size) else {
            return
        }
        var byte = status.state.rawValue | (record == nil ? 0 : Status.hasRecord)
        if status.isRecovering { byte |= Status.isRecovering }
        if status.isProvisional { byte |= Status.isProvisional }
        item.write(byte)
        item.write(
            status.state == .absent
                ? GrepvineVersion(clock: status.stablePoint, origin: 0) : status.version)
        if let record { item.write(record.encoded) }
    }
}
