import GrepvineDistCore
import GrepvineStorage

/// Writes that are sent as a difference from an earlier record (design decision 0091). Only the
/// first transmission is a delta; retransmissions and hints carry the complete record.
extension WritePath {
    /// Sends the complete record to a replica that lacked the base of its delta. This is not a
    /// retransmission, because the replica has not seen the record (rule W4).
    mutating func sendComplete(
        _ id: UInt64, to owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let isDue = generalPath.update(id) { write in
            guard let index = write.deltaRecipients.firstIndex(of: owner) else { return false }
            write.deltaRecipients.remove(at: index)
            return context.now.instant < write.deadline
        }
        if isDue == true { send(id, to: [owner], isFirst: false, &context, &replica) }
    }
}

/// The frames of one transmission of a write. Replicas that get the same bytes share one encoding.
struct WriteFrames {
    private let write: PendingWrite
    private let delta: WriteDeltaMessage?
    private var last: (kind: PeerMessageKind, admission: WriteAdmission, body: [UInt8])?

    init(
        _ write: PendingWrite, isFirst: Bool, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        self.write = write
        guard isFirst, !context.isSoleOwner, write.record.count >= context.limits.minDeltaSize,
            let base = write.deltaBase.flatMap({ replica.store.find($0) })
        else {
            delta = nil
            return
        }
        delta = write.record.withUnsafeBytes { bytes in
            let record = RecordView(start: bytes.baseAddress!)
            // The write is already stored here, so it has replaced its base.
            return base.version == record.version ? nil : WriteDeltaMessage(record, against: base)
        }
    }

    mutating func frame(for owner: NodeID, _ context: borrowing NodeContext)
        -> (kind: PeerMessageKind, body: [UInt8])
    {
        let delta = delta != nil && context.supportsRebalancing(owner) ? delta : nil
        let kind = delta == nil ? PeerMessageKind.write : .writeDelta
        let admission = write.admission(on: owner)
        if let last, last.kind == kind, last.admission == admission { return (kind, last.body) }
        let body: [UInt8]
        if var delta {
            let valueStart = write.record.withUnsafeBytes {
                RecordView(start: $0.baseAddress!).valueStart
            }
            delta.head = write.messageBody(admission, with: Array(write.record[..<valueStart]))
            body = delta.encoded()
        } else {
            body = write.messageBody(admission, with: write.record)
        }
        last = (kind, admission, body)
        return (kind, body)
    }
}
