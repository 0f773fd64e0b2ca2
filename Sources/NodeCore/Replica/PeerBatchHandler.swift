package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Decodes a peer's frames of reads or writes, prefetches their records, and has `LocalReplica`
/// serve each item. The methods return false if a frame is malformed, and ignore a frame from a
/// node that is no longer a peer.
package struct PeerBatchHandler {
    /// A buffer that is reused for each frame. Its items point into the frame's body.
    private var spareBatch = ReplicaPrefetchBatch()

    package init() {}

    /// Serves a `writeBatch` or `acceptBatch`.
    package mutating func handleWrites(
        _ body: UnsafeRawBufferPointer, from node: NodeID, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        guard let peer = context.peers.position(of: node) else { return true }
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        var reader = BatchFrameReader(body)
        while !reader.isAtEnd {
            let start = reader.rest
            guard let write = WriteItem(from: &reader) else { return false }
            let hash = replica.store.hash(of: write.record)
            batch.append(write.id, RecordStore.Prefetch(hash, for: .write), bytes: start)
        }
        let sender = ItemSender(role: .peer(peer), epoch: epoch)
        let outbox = context.peers.all[peer].outbox
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: replica.store)
            let reply = replica.serve(WriteItem(validated: bytes), hash, for: sender, context)
            outbox.addWriteReply(id, reply, context)
        }
        return true
    }

    /// Serves a `deltaBatch`.
    package func handleDeltas(
        _ body: UnsafeRawBufferPointer, from node: NodeID, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        guard let peer = context.peers.position(of: node) else { return true }
        let sender = ItemSender(role: .peer(peer), epoch: epoch)
        let outbox = context.peers.all[peer].outbox
        var reader = BatchFrameReader(body)
        var rebuilt = ByteWriter(capacity: 16 << 10)
        while !reader.isAtEnd {
            guard let item = DeltaItem(from: &reader) else { return false }
            let hash = replica.store.hash(
                of: item.baseKey, partition: Slot(of: item.baseKey.bytes).partition)
            guard let base = replica.load(item.baseKey, hash, context), item.isBased(on: base)
            else {
                outbox.addWriteReply(item.id, nil, context)
                continue
            }
            guard item.rebuild(from: base, into: &rebuilt) else { return false }
            let reply = rebuilt.bytes.withUnsafeBytes { bytes -> WriteCoordinator.Reply? in
                guard let record = RecordView.validated(bytes, checkingCRC: false),
                    record.size == bytes.count
                else { return nil }
                let write = WriteItem(
                    id: item.id, terms: item.terms, record: record, replies: item.replies)
                return replica.serve(write, replica.store.hash(of: record), for: sender, context)
            }
            guard let reply else { return false }
            outbox.addWriteReply(item.id, reply, context)
        }
        return true
    }

    /// Serves a frame of reads or prepares.
    package mutating func handleReads(
        _ kind: PeerMessageKind, _ body: UnsafeRawBufferPointer, from node: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard let peer = context.peers.position(of: node) else { return true }
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        var reader = BatchFrameReader(body)
        while !reader.isAtEnd {
            let start = reader.rest
            guard let read = ReadItem(kind, from: &reader) else { return false }
            let hash = replica.store.hash(
                of: read.key, partition: Slot(of: read.key.bytes).partition)
            let prefetch = RecordStore.Prefetch(hash, for: read.wantsValue ? .value : .version)
            batch.append(read.id, prefetch, bytes: start)
        }
        let outbox = context.peers.all[peer].outbox
        for index in batch.indices {
            let (_, hash, bytes) = batch.item(index, in: replica.store)
            var item = BatchFrameReader(bytes)
            guard let read = ReadItem(kind, from: &item) else { return false }
            replica.answer(
                read, hash, toPeerAt: peer, in: outbox, epoch: epoch, mayWait: true, context)
        }
        return true
    }

    /// Counts the reads that a peer reports (rule E2).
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

    /// Releases a batch of promises, without a reply.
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
}
