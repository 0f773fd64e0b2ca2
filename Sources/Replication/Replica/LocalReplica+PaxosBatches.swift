package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Batched frames, which carry the prepares or accepts of many Paxos rounds.
extension LocalReplica {
    /// Serves a batch of prepares. The versions of the promised keys are returned in one batch. Any
    /// other item gets an empty `readReply`, after which the proposer repeats it on the general
    /// path. Returns false if the frame is malformed.
    package mutating func handlePrepareBatch(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, epoch: UInt64,
        _ context: inout NodeContext
    ) -> Bool {
        guard let peerIndex = context.peers.position(of: peer) else { return true }
        let outbox = context.peers.all[peerIndex].outbox
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        var reader = BatchItemReader(body)
        while reader.remaining > 0 {
            guard let id = reader.word() else { return false }
            let start = reader
            guard let key = reader.key(), PrepareBatchMessage.Suffix(from: &reader) != nil else {
                return false
            }
            let hash = store.hash(of: key, partition: Slot(of: key.bytes).partition)
            batch.append(
                id, RecordStore.Prefetch(hash, for: .version), bytes: reader.bytes(since: start))
        }
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: store)
            var item = BatchItemReader(bytes)
            guard let key = item.key(), let suffix = PrepareBatchMessage.Suffix(from: &item),
                context.admits(epoch: epoch, for: hash.partition),
                let version = promise(suffix.prepare, on: key, hash, &context)
            else {
                _ = context.send(ReadReplyMessage(nil), id, to: peer)
                continue
            }
            withUnsafeBytes(of: (version.clock.rawValue.littleEndian, version.origin.littleEndian))
            { _ = outbox.add(context.header(of: .versionBatchReply), .versionBatchReply, id, $0) }
        }
        return true
    }

    /// Makes a promise that counts towards a quorum, and returns the key's version. Returns nil if
    /// the prepare is rejected or has to wait, or if this replica is recovering or not an owner.
    mutating func promise(
        _ prepare: PaxosPrepareMessage, on key: UnsafeRawBufferPointer, _ hash: KeyHash,
        sharing keyStorage: Key? = nil, _ context: inout NodeContext
    ) -> Version? {
        guard context.isOwner(of: hash.partition), !mustWait(prepare, hash) else { return nil }
        let reply = readReply(key, store.read(key, hash), hash.partition, context)
        guard !reply.isRecovering,
            handlePrepare(
                prepare, on: keyStorage ?? Key(Array(key)), hash, holding: reply.version, &context)
        else { return nil }
        return reply.version
    }

    /// Merges a batch of accepts. Accepted records are acknowledged in one batch, and the others
    /// individually. Returns false if the frame is malformed.
    package mutating func handleAcceptBatch(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, epoch: UInt64,
        _ context: inout NodeContext
    ) -> Bool {
        guard let peerIndex = context.peers.position(of: peer) else { return true }
        let outbox = context.peers.all[peerIndex].outbox
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        var reader = BatchItemReader(body)
        while reader.remaining > 0 {
            guard let id = reader.word(), let record = reader.record(),
                AcceptBatchMessage.Suffix(from: &reader) != nil
            else { return false }
            batch.append(
                id, RecordStore.Prefetch(store.hash(of: record), for: .write),
                bytes: UnsafeRawBufferPointer(start: record.start, count: record.size))
        }
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: store)
            let record = RecordView(start: bytes.baseAddress.unsafelyUnwrapped)
            let suffix = AcceptBatchMessage.Suffix(after: record)
            serveAccept(id, record, hash, suffix, from: (peer, epoch, outbox), &context)
        }
        return true
    }

    /// Merges a batch of accepts whose values are deltas. Returns false if the frame is malformed.
    package mutating func handleDeltaBatch(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, epoch: UInt64,
        _ context: inout NodeContext
    ) -> Bool {
        guard let peerIndex = context.peers.position(of: peer) else { return true }
        let sender = (peer, epoch, context.peers.all[peerIndex].outbox)
        var (reader, rebuilt) = (BatchItemReader(body), ByteWriter(capacity: 16 << 10))
        while reader.remaining > 0 {
            guard let id = reader.word(), let item = DeltaBatchMessage.Item(from: &reader) else {
                return false
            }
            let hash = store.hash(
                of: item.baseKey, partition: Slot(of: item.baseKey.bytes).partition)
            guard let base = load(item.baseKey, hash, &context), item.isBased(on: base) else {
                _ = context.send(DeltaBaseMissingMessage(), id, to: peer)
                continue
            }
            guard item.rebuild(from: base, into: &rebuilt) else { return false }
            let isValid = rebuilt.bytes.withUnsafeBytes { bytes in
                guard let record = RecordView.validated(bytes, checkingCRC: false),
                    record.size == bytes.count
                else { return false }
                serveAccept(id, record, store.hash(of: record), item.suffix, from: sender, &context)
                return true
            }
            guard isValid else { return false }
        }
        return true
    }

    /// Merges one accept of a batch, and replies.
    @inline(__always)
    private mutating func serveAccept(
        _ id: UInt64, _ record: RecordView, _ hash: KeyHash, _ suffix: AcceptBatchMessage.Suffix,
        from sender: (id: NodeID, epoch: UInt64, outbox: Outbox), _ context: inout NodeContext
    ) {
        let reply =
            context.admits(epoch: sender.epoch, for: hash.partition)
            ? accept(record, hash, suffix.admission, replies: suffix.replies, &context)
            : .notOwner(epoch: context.epoch)
        if case .accepted = reply {
            sender.outbox.add(context.header(of: .writeBatchReply), .writeBatchReply, id)
        } else {
            _ = context.send(WriteReplyMessage(reply), id, to: sender.id)
        }
    }

    /// Handles Paxos phase 2 for a record whose version is its ballot.
    ///
    /// - Parameter replies: The replies to forwarded commands. The proposer does not cache its own.
    mutating func accept(
        _ record: RecordView, _ hash: KeyHash, _ admission: WriteAdmission,
        replies: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0),
        _ context: inout NodeContext
    ) -> WriteCoordinator.Reply {
        guard context.clock.observe(record.clock, at: context.now.wall) else {
            return .refused(.clockSkew)
        }
        replyCache.store(replies, of: record.version, now: context.now.instant)
        return merge(
            record, hash, expected: nil, ballot: record.version, admission: admission, &context)
    }
}
