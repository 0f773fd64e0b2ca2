import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Frames that carry many writes or many questions of another node (docs/decisions/0040).
extension LocalReplica {
    /// Writes that another node coordinates. Those that are simply taken are answered together.
    mutating func onWrites(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, _ context: inout NodeContext
    ) -> Bool {
        guard let place = context.peers.position(of: peer) else { return true }
        let outbox = context.peers.all[place].outbox
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard batch.append(records: body, for: store) else { return false }
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: store)
            let answer = mergeForeign(
                RecordView(start: bytes.baseAddress.unsafelyUnwrapped), hash, &context)
            if case .accepted = answer {
                outbox.add(context.header(of: .written), .written, id)
            } else {
                _ = context.send(WriteReplyMessage(answer), id, to: peer)
            }
        }
        return true
    }

    /// Merges a record that another node or a client has stamped.
    mutating func mergeForeign(_ record: RecordView, _ hash: KeyHash, _ context: inout NodeContext)
        -> WriteCoordinator.Reply
    {
        guard context.clock.observe(record.clock, at: context.now.wall) else {
            return .refused(.clockSkew)
        }
        return merge(record, hash, expected: nil, ballot: nil, &context)
    }

    /// Questions of another node for versions, or for values. Those that are answered with one go
    /// back together.
    mutating func onReads(
        _ body: UnsafeRawBufferPointer, wantingValues: Bool = false, from peer: NodeID,
        _ context: inout NodeContext
    ) -> Bool {
        guard let place = context.peers.position(of: peer) else { return true }
        let outbox = context.peers.all[place].outbox
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard batch.append(keys: body, wantingValues: wantingValues, for: store) else {
            return false
        }
        for index in batch.indices {
            let (id, hash, key) = batch.item(index, in: store)
            let state = answerInBatch(
                id, key, hash, wantsValue: wantingValues, stamp: context.clock.latest, to: outbox,
                &context)
            guard state == nil else { continue }
            let answer =
                context.isOwner(of: hash.partition) ? answer(key, hash.partition, context) : nil
            _ = context.send(ReadReplyMessage(answer), id, to: peer)
        }
        return true
    }

    /// Adds the version or the record of a key to a frame with many, and returns its state.
    /// Nil, and nothing is added, when the answer needs a `readReply` of its own.
    @inline(__always)
    mutating func answerInBatch(
        _ id: UInt64, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, wantsValue: Bool,
        stamp: HybridClock, to outbox: Outbox, _ context: inout NodeContext
    ) -> ReadAnswer.State? {
        guard context.isOwner(of: hash.partition) else { return nil }
        // A long value is not worth reading from the disk for nothing.
        if wantsValue, store.hasColdValues,
            store.find(key, hash)?.valueLength ?? 0 > Reads.longestOrdinary
        {
            return nil
        }
        let record = wantsValue ? load(key, hash, &context) : store.read(key, hash)
        guard let answer = ordinaryAnswer(key, record, hash.partition, context) else { return nil }
        if wantsValue, answer.state == .value, let record {
            guard record.valueLength <= Reads.longestOrdinary else { return nil }
            outbox.add(context.header(of: .values, stamp: stamp), .values, id, record.encoded)
        } else {
            let version = answer.version
            withUnsafeBytes(of: (version.clock.rawValue.littleEndian, version.origin.littleEndian))
            {
                outbox.add(context.header(of: .versions, stamp: stamp), .versions, id, $0)
            }
        }
        return answer.state
    }
}
