package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Batched frames, which carry many replica writes or reads from one peer (design decision 0040).
extension LocalReplica {
    /// Merges a batch of writes that a peer coordinates. Accepted writes are acknowledged in one
    /// batch, and the others individually. Returns false if the frame is malformed.
    package mutating func handleWriteBatch(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, epoch: UInt64,
        _ context: inout NodeContext
    ) -> Bool {
        guard let peerIndex = context.peers.position(of: peer) else { return true }
        let outbox = context.peers.all[peerIndex].outbox
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard batch.append(records: body, for: store) else { return false }
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: store)
            let record = RecordView(start: bytes.baseAddress.unsafelyUnwrapped)
            let reply =
                context.admits(epoch: epoch, for: hash.partition)
                ? mergeRemote(record, hash, &context) : .notOwner(epoch: context.epoch)
            if case .accepted = reply {
                outbox.add(context.header(of: .writeBatchReply), .writeBatchReply, id)
            } else {
                _ = context.send(WriteReplyMessage(reply), id, to: peer)
            }
        }
        return true
    }

    /// Merges a record whose version was assigned by another node or a client, after checking its
    /// timestamp for clock skew.
    mutating func mergeRemote(_ record: RecordView, _ hash: KeyHash, _ context: inout NodeContext)
        -> WriteCoordinator.Reply
    {
        guard context.clock.observe(record.clock, at: context.now.wall) else {
            return .refused(.clockSkew)
        }
        return merge(record, hash, expected: nil, ballot: nil, &context)
    }

    /// Serves a peer's batch of version or value reads. Fast-path replies are batched, and the
    /// others are sent individually. Returns false if the frame is malformed.
    package mutating func handleReadBatch(
        _ body: UnsafeRawBufferPointer, wantingValues: Bool = false, from peer: NodeID,
        epoch: UInt64, _ context: inout NodeContext
    ) -> Bool {
        guard let peerIndex = context.peers.position(of: peer) else { return true }
        let outbox = context.peers.all[peerIndex].outbox
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard batch.append(keys: body, wantingValues: wantingValues, for: store) else {
            return false
        }
        for index in batch.indices {
            let (id, hash, key) = batch.item(index, in: store)
            guard context.admits(epoch: epoch, for: hash.partition) else {
                _ = context.send(ReadReplyMessage(nil), id, to: peer)
                continue
            }
            let state = appendBatchedReply(
                id, key, hash, wantsValue: wantingValues, timestamp: context.clock.latest,
                to: outbox, &context)
            guard state == nil else { continue }
            // An individual reply moves the read to the general path, where it can wait.
            let reply =
                context.isOwner(of: hash.partition) ? readReply(key, hash.partition, context) : nil
            _ = context.send(ReadReplyMessage(reply), id, to: peer)
        }
        return true
    }

    /// Appends the key's version or record to a batched reply and returns its state. Returns nil
    /// and appends nothing if the read needs a separate `readReply` frame.
    @inline(__always)
    mutating func appendBatchedReply(
        _ id: UInt64, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, wantsValue: Bool,
        timestamp: HybridTimestamp, to outbox: Outbox, _ context: inout NodeContext
    ) -> ReplicaReadReply.State? {
        guard context.isOwner(of: hash.partition), !promises.isLocked(hash) else { return nil }
        // Avoid loading or decompressing a value that is too large for a batched reply.
        if wantsValue, store.hasColdValues || store.hasLargeCompressedValues,
            store.find(key, hash)?.valueLength ?? 0 > ReadPath.maxFastPathValueSize
        {
            return nil
        }
        let record = wantsValue ? load(key, hash, &context) : store.read(key, hash)
        guard let reply = fastReadReply(key, record, hash.partition, context) else { return nil }
        if wantsValue, reply.state == .value, let record {
            guard record.valueLength <= ReadPath.maxFastPathValueSize else { return nil }
            outbox.add(
                context.header(of: .readBatchReply, timestamp: timestamp), .readBatchReply, id,
                record.encoded)
        } else {
            let version = reply.version
            withUnsafeBytes(of: (version.clock.rawValue.littleEndian, version.origin.littleEndian))
            {
                _ = outbox.add(
                    context.header(of: .versionBatchReply, timestamp: timestamp),
                    .versionBatchReply, id, $0)
            }
        }
        return reply.state
    }
}
