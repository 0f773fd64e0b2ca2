import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage
package import GrepvineTransport

/// Serves replica reads and writes to clients that coordinate their own quorums
/// (docs/design/client.md).
package struct DirectClientHandler {
    /// The result of handling one frame.
    package enum Progress: Equatable {
        case done
        /// This many requests of the frame have been served. The rest wait until the client has
        /// read its replies.
        case paused(after: Int)
        /// This many requests have been served, and the next waits for the `MemoryBudget`.
        case waiting(after: Int)
        /// The frame is malformed, is not a replica read or write, or reads an internal key.
        /// Nothing was written.
        case invalid
    }

    /// Batches the replies to one frame; empty between calls.
    private let outbox = Outbox(limit: .max)
    /// A buffer that is reused for each batched frame.
    private var spareBatch = ReplicaPrefetchBatch()
    /// Whether the reads of the current frame count for eviction.
    private var countsReads = false

    package init() {}

    /// Executes the requests of a frame synchronously and appends the replies to `output`.
    ///
    /// - Parameter completed: how many of the frame's requests an earlier call served before it
    ///   paused.
    package mutating func handle(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, after completed: Int,
        for holder: MemoryHolder, output: inout IOBuffer, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Progress {
        context.observe(header.clock)
        countsReads = context.countsReads(of: holder.session)
        defer {
            outbox.drain { output.append($0) }
            EvictionExchange.sendNotices(context, replica)
        }
        let kind = FrameKind(rawValue: header.kind)
        switch kind {
        case .write:
            guard let bytes = WriteMessage.record(in: body),
                let record = RecordView.validated(bytes, checkingCRC: false)
            else { return .invalid }
            let hash = replica.store.hash(of: record)
            let reply = write(record, hash, epoch: header.epoch, context, replica)
            let header = context.clientHeader(
                of: .writeReply, request: header.requestID, timestamp: context.clockForClients)
            output.appendFrame(header, body: WriteReplyMessage(reply).encoded())
            return .done
        case .read:
            guard let (wantsValue, key) = ReadMessage.decode(body), !InternalKey.contains(key)
            else { return .invalid }
            if wantsValue, !reserveValue(of: key, for: holder, context, replica) {
                return .waiting(after: 0)
            }
            let item = ReadItem(id: header.requestID, key: key, wantsValue: wantsValue)
            let hash = replica.store.hash(of: key, partition: Slot(of: key.bytes).partition)
            read(item, hash, epoch: header.epoch, context, replica) {
                Self.appendFrame($0, $1, to: item.id, &output, context)
            }
            return .done
        case .writeBatch: return handleWriteBatch(body, epoch: header.epoch, context, replica)
        case .versionBatch, .readBatch:
            return handleReadBatch(
                body, epoch: header.epoch, wantingValues: kind == .readBatch, after: completed,
                for: holder, &output, context, replica)
        default: return .invalid
        }
    }

    private mutating func handleWriteBatch(
        _ body: UnsafeRawBufferPointer, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Progress {
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard
            batch.append(records: body, maxItems: ClientRequestBatcher.maxItems, for: replica.store)
        else { return .invalid }
        let timestamp = context.clockForClients
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: replica.store)
            let record = RecordView(start: bytes.baseAddress.unsafelyUnwrapped)
            let reply = write(record, hash, epoch: epoch, context, replica)
            if case .accepted = reply {
                let kind = FrameKind.writeBatchReply
                outbox.add(context.clientHeader(of: kind, timestamp: timestamp), kind, id)
            } else {
                let header = context.clientHeader(
                    of: .writeReply, request: id, timestamp: timestamp)
                _ = outbox.append(header, WriteReplyMessage(reply).encoded())
            }
        }
        return .done
    }

    private mutating func handleReadBatch(
        _ body: UnsafeRawBufferPointer, epoch: UInt64, wantingValues: Bool, after completed: Int,
        for holder: MemoryHolder,
        _ output: inout IOBuffer, _ context: NodeContext, _ replica: LocalReplica
    ) -> Progress {
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard
            batch.append(
                keys: body, wantingValues: wantingValues, maxItems: ClientRequestBatcher.maxItems,
                for: replica.store)
        else { return .invalid }
        let timestamp = context.clockForClients
        let limit = output.count + output.highWaterMark
        for index in batch.indices.dropFirst(completed) {
            guard output.count + outbox.count < limit else { return .paused(after: index) }
            let (id, hash, key) = batch.item(index, in: replica.store)
            guard !InternalKey.contains(key) else { return .invalid }
            if wantingValues, replica.store.hasLargeRecords,
                !reserveValue(of: key, for: holder, context, replica)
            {
                return .waiting(after: index)
            }
            let item = ReadItem(id: id, key: key, wantsValue: wantingValues)
            read(item, hash, epoch: epoch, context, replica) { status, record in
                if let status, addToBatch(status, record, id, timestamp, context) { return }
                Self.appendFrame(status, record, to: id, &output, context)
            }
        }
        return .done
    }

    /// Returns whether the value of a key may be sent now. If not, the connection is resumed later.
    private func reserveValue(
        of key: UnsafeRawBufferPointer, for holder: MemoryHolder, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        guard context.budget.isShort else { return true }
        let hash = replica.store.hash(of: key, partition: Slot(of: key.bytes).partition)
        let size = replica.store.find(key, hash)?.valueLength ?? 0
        return context.mayReply(with: size, to: holder.session)
            || context.reserve(size, for: holder, then: .effect(.resume(holder.session)))
    }

    @inline(__always)
    private func write(
        _ record: RecordView, _ hash: KeyHash, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> WriteCoordinator.Reply {
        context.sampleDirectWrite(of: record.key, in: hash.partition)
        let reply = replica.serve(
            WriteItem(id: 0, record: record), hash, for: ItemSender(role: .client, epoch: epoch),
            context)
        context.metrics.requests += 1
        if case .accepted = reply { context.metrics.writes += 1 }
        return reply
    }

    /// Serves and counts a read. Only the owner that was asked for the value counts it, so each read
    /// is counted once.
    ///
    /// - Parameter reply: Gets no status if this node does not own the key.
    @inline(__always)
    private func read(
        _ item: ReadItem, _ hash: KeyHash, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica, reply: (ReplicaReadStatus?, RecordView?) -> Void
    ) {
        guard
            case .reply(let status, let record)? = replica.serve(
                item, hash, access: item.wantsValue ? .value : nil,
                for: ItemSender(role: .client, epoch: epoch), context)
        else { return reply(nil, nil) }
        reply(status, item.wantsValue ? record : nil)
        guard item.wantsValue else { return }
        context.countRequest(for: item.key)
        guard status.state == .value else { return replica.countMiss(hash, context) }
        context.metrics.reads.hits += 1
        if countsReads { replica.countRead(of: item.key, hash, context) }
    }

    /// Adds a reply to a batch, which can carry only a small value or a bare version. Returns false
    /// if the reply needs a frame of its own.
    @inline(__always)
    private func addToBatch(
        _ status: ReplicaReadStatus, _ record: RecordView?, _ id: UInt64,
        _ timestamp: HybridTimestamp, _ context: NodeContext
    ) -> Bool {
        guard !status.isRecovering, status.state != .expired, status.state != .evicted else {
            return false
        }
        if status.state == .value, let record {
            guard record.valueLength <= ReadPath.maxSmallValueSize else { return false }
            let kind = FrameKind.readBatchReply
            return outbox.add(
                context.clientHeader(of: kind, timestamp: timestamp), kind, id, record.encoded)
        }
        let kind = FrameKind.versionBatchReply
        var item = outbox.beginItem(
            context.clientHeader(of: kind, timestamp: timestamp), kind.rawValue, id, size: 16)
        item?.write(status.version)
        return true
    }

    private static func appendFrame(
        _ status: ReplicaReadStatus?, _ record: RecordView?, to id: UInt64,
        _ output: inout IOBuffer,
        _ context: NodeContext
    ) {
        let reply = status.map { ReplicaReadReply($0) }
        let body =
            if let reply, let record {
                ReadReplyMessage.encoded(reply, with: record.encoded)
            } else {
                ReadReplyMessage(reply).encoded()
            }
        let header = context.clientHeader(
            of: .readReply, request: id, timestamp: context.clockForClients)
        output.appendFrame(header, body: body)
    }
}

extension NodeContext {
    /// Counts a write that a client sends to all owners towards the hot keys of only one.
    @inline(__always)
    func sampleDirectWrite(of key: UnsafeRawBufferPointer, in partition: Partition) {
        if routes.isPreferredOwner(of: partition) { hotKeys.record(key) }
    }

    fileprivate func clientHeader(
        of kind: FrameKind, request: UInt64 = 0, timestamp: HybridTimestamp
    )
        -> FrameHeader
    {
        FrameHeader(
            kind: kind.rawValue, requestID: request, epoch: epoch, clock: timestamp.rawValue)
    }

    /// Advances the node's clock to a client's timestamp. Returns false if the timestamp is too far
    /// ahead (rule V3).
    @discardableResult
    package func observe(_ timestamp: UInt64) -> Bool {
        clock.observe(HybridTimestamp(rawValue: timestamp), at: now.wall)
    }

    /// The clock value sent to clients: the highest timestamp that this node has assigned or seen,
    /// or the current time if that is later.
    package var clockForClients: HybridTimestamp { max(clock.latest, HybridTimestamp(now.wall)) }

    /// Answers a client's ping with this node's epoch, time and view of the members.
    package func appendPong(to output: inout IOBuffer) {
        let suspects = topology?.members.map(\.id).filter {
            $0 != id && gossip.member($0)?.liveness != .alive
        }
        let header = FrameHeader(
            kind: FrameKind.pong.rawValue, requestID: 0, epoch: epoch,
            clock: clockForClients.rawValue)
        output.appendFrame(header, body: (suspects ?? []).wireBytes)
    }
}
