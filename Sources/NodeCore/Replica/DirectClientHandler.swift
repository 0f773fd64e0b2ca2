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
            guard
                let reply = replica.replicaWrite(
                    body, epoch: header.epoch, maxValueSize: context.clusterMaxValueSize,
                    isFromClient: true, context)
            else {
                return .invalid
            }
            recordMetrics(reply, context)
            let header = context.header(
                of: .writeReply, request: header.requestID, timestamp: context.clockForClients)
            output.appendFrame(header, body: WriteReplyMessage(reply).encoded())
            return .done
        case .read:
            guard let (wantsValue, key) = ReadMessage.decode(body), !InternalKey.contains(key)
            else { return .invalid }
            if wantsValue, !reserveValue(of: key, for: holder, context, replica) {
                return .waiting(after: 0)
            }
            read(
                key, header.requestID, epoch: header.epoch, wantsValue: wantsValue, &output,
                context, replica)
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
            context.sampleDirectWrite(of: record.key, in: hash.partition)
            let fits = record.valueLength <= context.clusterMaxValueSize
            let reply: WriteCoordinator.Reply =
                record.isReserved
                ? .refused(.badRequest)
                : !context.admitsClient(epoch: epoch, for: hash.partition)
                    ? .notOwner(epoch: context.epoch)
                    : fits ? replica.mergeRemote(record, hash, context) : .refused(.tooLarge)
            recordMetrics(reply, context)
            if case .accepted = reply {
                context.assertCurrent(epoch: epoch, for: hash.partition)
                outbox.add(
                    context.header(of: .writeBatchReply, timestamp: timestamp), .writeBatchReply, id
                )
            } else {
                let header = context.header(of: .writeReply, request: id, timestamp: timestamp)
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
            let state =
                context.admitsClient(epoch: epoch, for: hash.partition)
                ? replica.appendBatchedReply(
                    id, key, hash, wantsValue: wantingValues, timestamp: timestamp, to: outbox,
                    context) : nil
            if let state {
                context.assertCurrent(epoch: epoch, for: hash.partition)
                if wantingValues { recordMetrics(state, key, hash, context, replica) }
            } else {
                read(key, id, epoch: epoch, wantsValue: wantingValues, &output, context, replica)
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

    /// Serves one read and replies in a separate frame.
    private func read(
        _ key: UnsafeRawBufferPointer, _ id: UInt64, epoch: UInt64, wantsValue: Bool,
        _ output: inout IOBuffer,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let partition = Slot(of: key.bytes).partition
        let (body, reply) =
            context.admitsClient(epoch: epoch, for: partition)
            ? replica.replicaRead(key, wantsValue: wantsValue, context)
            : (ReadReplyMessage(nil).encoded(), nil)
        if reply != nil { context.assertCurrent(epoch: epoch, for: partition) }
        if wantsValue, let reply {
            let hash = replica.store.hash(of: key, partition: partition)
            recordMetrics(reply.state, key, hash, context, replica)
        }
        let header = context.header(of: .readReply, request: id, timestamp: context.clockForClients)
        output.appendFrame(header, body: body)
    }

    private func recordMetrics(_ reply: WriteCoordinator.Reply, _ context: NodeContext) {
        context.metrics.requests += 1
        if case .accepted = reply { context.metrics.writes += 1 }
    }

    /// Counts a read. Only the owner that was asked for the value counts it, so each read is
    /// counted once.
    private func recordMetrics(
        _ state: ReplicaReadReply.State, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        context.countRequest(for: key)
        guard state == .value else { return replica.countMiss(hash, context) }
        context.metrics.reads.hits += 1
        if countsReads { replica.countRead(of: key, hash, context) }
    }
}

extension RecordView {
    /// Whether only a node may write this record. The expiry of a tombstone delays its purge.
    @inline(__always)
    var isReserved: Bool {
        !GrepvineKey.isValid(key) || contentType.isInternal || isStamped
            || isTombstone && expiry != nil
    }
}

extension NodeContext {
    /// Counts a write that a client sends to all owners towards the hot keys of only one.
    @inline(__always)
    func sampleDirectWrite(of key: UnsafeRawBufferPointer, in partition: Partition) {
        if routes.isPreferredOwner(of: partition) { hotKeys.record(key) }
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
