package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Serves batched frames, which carry many replica reads, writes, prepares or accepts of one peer.
///
/// Each item of a valid frame gets exactly one reply and never waits. `LocalReplica` decides the
/// reply; this type decodes the items, checks their epoch and prefetches their records.
package struct PeerBatchHandler {
    /// A buffer that is reused for each frame. Its items point into the frame's body.
    private var spareBatch = ReplicaPrefetchBatch()

    package init() {}

    /// Merges a batch of writes that a peer coordinates. Accepted writes are acknowledged in one
    /// batch, and the others individually. Returns false if the frame is malformed.
    package mutating func handleWriteBatch(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard let outbox = outbox(of: peer, context) else { return true }
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard batch.append(records: body, for: replica.store) else { return false }
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: replica.store)
            let record = RecordView(start: bytes.baseAddress.unsafelyUnwrapped)
            let reply =
                context.admits(epoch: epoch, for: hash.partition)
                ? replica.mergeRemote(record, hash, context) : .notOwner(epoch: context.epoch)
            if case .accepted = reply {
                context.assertCurrent(epoch: epoch, for: hash.partition)
                outbox.add(context.header(of: .writeBatchReply), .writeBatchReply, id)
            } else {
                _ = context.send(WriteReplyMessage(reply), id, to: peer)
            }
        }
        return true
    }

    /// Counts the reads that a peer reports (rule E2). Returns false if the frame is malformed.
    package mutating func handleReadReport(
        _ body: UnsafeRawBufferPointer, _ replica: LocalReplica
    ) -> Bool {
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard batch.append(keys: body, wantingValues: false, for: replica.store) else {
            return false
        }
        for index in batch.indices {
            let (_, hash, key) = batch.item(index, in: replica.store)
            replica.recordRead(of: key, hash)
        }
        return true
    }

    /// Serves a peer's batch of version or value reads. Fast-path replies are batched, and the
    /// others are sent individually. Returns false if the frame is malformed.
    package mutating func handleReadBatch(
        _ body: UnsafeRawBufferPointer, wantingValues: Bool = false, from peer: NodeID,
        epoch: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard let outbox = outbox(of: peer, context) else { return true }
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard batch.append(keys: body, wantingValues: wantingValues, for: replica.store) else {
            return false
        }
        for index in batch.indices {
            let (id, hash, key) = batch.item(index, in: replica.store)
            guard context.admits(epoch: epoch, for: hash.partition) else {
                _ = context.send(ReadReplyMessage(nil), id, to: peer)
                continue
            }
            context.assertCurrent(epoch: epoch, for: hash.partition)
            let state = replica.appendBatchedReply(
                id, key, hash, wantsValue: wantingValues, isForPeer: true,
                timestamp: context.clock.latest, to: outbox, context)
            guard state == nil else { continue }
            // An individual reply moves the read to the general path, where it can wait.
            let reply =
                context.isOwner(of: hash.partition)
                ? replica.readReply(key, hash.partition, context) : nil
            _ = context.send(ReadReplyMessage(reply), id, to: peer)
        }
        return true
    }

    /// Serves a batch of prepares. The versions of the promised keys are returned in one batch. Any
    /// other item gets an empty `readReply`, after which the proposer repeats it on the general
    /// path. Returns false if the frame is malformed.
    package mutating func handlePrepareBatch(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard let outbox = outbox(of: peer, context) else { return true }
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        var reader = BatchFrameReader(body)
        while !reader.isAtEnd {
            guard let id = reader.word() else { return false }
            let start = reader.rest
            guard let key = reader.key(), PaxosPrepareMessage(from: &reader) != nil else {
                return false
            }
            let hash = replica.store.hash(of: key, partition: Slot(of: key.bytes).partition)
            let item = UnsafeRawBufferPointer(rebasing: start.dropLast(reader.rest.count))
            batch.append(id, RecordStore.Prefetch(hash, for: .version), bytes: item)
        }
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: replica.store)
            var item = BatchFrameReader(bytes)
            guard let key = item.key(), let prepare = PaxosPrepareMessage(from: &item),
                context.admits(epoch: epoch, for: hash.partition),
                let version = replica.promise(prepare, on: key, hash, context)
            else {
                _ = context.send(ReadReplyMessage(nil), id, to: peer)
                continue
            }
            context.assertCurrent(epoch: epoch, for: hash.partition)
            replica.assertMayVote(on: hash.partition)
            withUnsafeBytes(of: (version.clock.rawValue.littleEndian, version.origin.littleEndian))
            { _ = outbox.add(context.header(of: .versionBatchReply), .versionBatchReply, id, $0) }
        }
        return true
    }

    /// Releases a batch of promises, without a reply. Returns false if the frame is malformed.
    package func handleReleases(_ body: RawSpan, _ context: NodeContext, _ replica: LocalReplica)
        -> Bool
    {
        var rest = body
        while !rest.isEmpty {
            guard (try? rest.read(UInt64.self)) != nil,
                let message = try? PromiseReleaseMessage.read(from: &rest)
            else { return false }
            replica.release(message, context)
        }
        return true
    }

    /// Merges a batch of accepts. Accepted records are acknowledged in one batch, and the others
    /// individually. Returns false if the frame is malformed.
    package mutating func handleAcceptBatch(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard let position = context.peers.position(of: peer) else { return true }
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        var reader = BatchFrameReader(body)
        while !reader.isAtEnd {
            guard let id = reader.word(),
                let record = RecordView.validated(reader.rest, checkingCRC: false),
                reader.take(record.size) != nil, AcceptBatchMessage.Suffix(from: &reader) != nil
            else { return false }
            batch.append(
                id, RecordStore.Prefetch(replica.store.hash(of: record), for: .write),
                bytes: UnsafeRawBufferPointer(start: record.start, count: record.size))
        }
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: replica.store)
            let record = RecordView(start: bytes.baseAddress.unsafelyUnwrapped)
            let suffix = AcceptBatchMessage.Suffix(after: record)
            serveAccept(id, record, hash, suffix, from: (position, epoch), context, replica)
        }
        return true
    }

    /// Merges a batch of accepts whose values are deltas. Returns false if the frame is malformed.
    package func handleDeltaBatch(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard let position = context.peers.position(of: peer) else { return true }
        var reader = BatchFrameReader(body)
        var rebuilt = ByteWriter(capacity: 16 << 10)
        while !reader.isAtEnd {
            guard let id = reader.word(), let item = DeltaBatchMessage.Item(from: &reader) else {
                return false
            }
            let hash = replica.store.hash(
                of: item.baseKey, partition: Slot(of: item.baseKey.bytes).partition)
            guard let base = replica.load(item.baseKey, hash, context), item.isBased(on: base)
            else {
                _ = context.send(.deltaBaseMissing, id, to: peer)
                continue
            }
            guard item.rebuild(from: base, into: &rebuilt) else { return false }
            let isValid = rebuilt.bytes.withUnsafeBytes { bytes in
                guard let record = RecordView.validated(bytes, checkingCRC: false),
                    record.size == bytes.count
                else { return false }
                serveAccept(
                    id, record, replica.store.hash(of: record), item.suffix,
                    from: (position, epoch), context,
                    replica)
                return true
            }
            guard isValid else { return false }
        }
        return true
    }

    /// Merges one accept of a batch, and replies.
    @inline(__always)
    private func serveAccept(
        _ id: UInt64, _ record: RecordView, _ hash: KeyHash, _ suffix: AcceptBatchMessage.Suffix,
        from sender: (position: Int, epoch: UInt64), _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let peers = context.peers
        let ballot = record.version
        let wasRefused =
            ballot <= peers.all[sender.position].refusedUpTo
            && !context.configuration.plantedBugs.contains(.forgottenRefusals)
        let reply =
            context.admits(epoch: sender.epoch, for: hash.partition)
            ? replica.accept(
                record, hash, suffix.admission, base: suffix.base.map { wasRefused ? ballot : $0 },
                replies: suffix.replies, context)
            : .notOwner(epoch: context.epoch)
        if case .accepted = reply {
            context.assertCurrent(epoch: sender.epoch, for: hash.partition)
            peers.all[sender.position].outbox.add(
                context.header(of: .writeBatchReply), .writeBatchReply, id)
            return
        }
        if suffix.base != nil, !wasRefused { peers.all[sender.position].refusedUpTo = ballot }
        _ = context.send(WriteReplyMessage(reply), id, to: peers.all[sender.position].id)
    }

    /// Returns nil for a node that is no longer a peer, whose frames are ignored.
    @inline(__always)
    private func outbox(of peer: NodeID, _ context: NodeContext) -> Outbox? {
        guard let index = context.peers.position(of: peer) else { return nil }
        return context.peers.all[index].outbox
    }
}
