import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Batched frames, which carry many replica writes or reads from one peer (decision 0040).
extension LocalReplica {
    /// Merges a batch of writes that a peer coordinates. Accepted writes are acknowledged in one
    /// batch, and the others individually. Returns false if the frame is malformed.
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

    /// Merges a record whose version was assigned by another node or a client, after checking its
    /// timestamp for clock skew.
    mutating func mergeForeign(_ record: RecordView, _ hash: KeyHash, _ context: inout NodeContext)
        -> WriteCoordinator.Reply
    {
        guard context.clock.observe(record.clock, at: context.now.wall) else {
            return .refused(.clockSkew)
        }
        return merge(record, hash, expected: nil, ballot: nil, &context)
    }

    /// Serves a peer's batch of version or value reads. Fast-path replies are batched, and the
    /// others are sent individually. Returns false if the frame is malformed.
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

    /// Appends the key's version or record to a batched reply and returns its state. Returns nil
    /// and appends nothing if the read needs a separate `readReply` frame.
    @inline(__always)
    mutating func answerInBatch(
        _ id: UInt64, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, wantsValue: Bool,
        stamp: HybridClock, to outbox: Outbox, _ context: inout NodeContext
    ) -> ReadAnswer.State? {
        guard context.isOwner(of: hash.partition) else { return nil }
        // Avoid loading a value from disk that is too large for a batched reply.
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
