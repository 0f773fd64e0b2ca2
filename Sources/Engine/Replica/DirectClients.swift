package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Serves replica reads and writes to clients that coordinate their own quorums (decisions 0008 and
/// 0053).
package struct DirectClients {
    /// The result of handling one frame.
    package enum Progress: Equatable {
        case done
        /// This many requests of the frame have been served. The rest wait until the client has
        /// read its replies.
        case paused(after: Int)
        /// The frame is malformed or is not a replica read or write. Nothing was executed.
        case invalid
    }

    /// Batches the replies to one frame; empty between calls.
    private let outbox = Outbox(limit: .max)

    /// Processing of a frame pauses after this many bytes of replies (W6).
    private static let mostBytes = 1 << 20

    /// Executes the requests of a frame synchronously and appends the replies to `output`.
    ///
    /// - Parameter completed: the count at which an earlier call for this frame paused.
    func answer(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, after answered: Int,
        output: inout IOBuffer, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Progress {
        context.observe(header.clock)
        defer {
            outbox.drain { output.append($0) }
            replica.tellDecisions(&context)
        }
        switch FrameKind(rawValue: header.kind) {
        case .write:
            guard
                let answer = replica.replicaWrite(
                    body, longestValue: context.limits.value, &context)
            else {
                return .invalid
            }
            count(answer, &context)
            let header = context.header(
                of: .writeReply, request: header.requestID, stamp: context.clockForClients)
            output.appendFrame(header, body: WriteReplyMessage(answer).encoded())
            return .done
        case .read:
            guard let (wantsValue, key) = ReadMessage.decode(body) else { return .invalid }
            read(key, header.requestID, wantsValue: wantsValue, &output, &context, &replica)
            return .done
        case .writes: return onWrites(body, &context, &replica)
        case .reads:
            return onReads(body, wantingValues: false, after: answered, &output, &context, &replica)
        case .gets:
            return onReads(body, wantingValues: true, after: answered, &output, &context, &replica)
        default: return .invalid
        }
    }

    private func onWrites(
        _ body: UnsafeRawBufferPointer, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Progress {
        var batch = replica.spareBatch.take()
        defer { replica.spareBatch = batch }
        guard batch.append(records: body, most: ClientBatch.mostItems, for: replica.store)
        else { return .invalid }
        let stamp = context.clockForClients
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: replica.store)
            let record = RecordView(start: bytes.baseAddress.unsafelyUnwrapped)
            let fits = record.valueLength <= context.limits.value
            let answer = fits ? replica.mergeForeign(record, hash, &context) : .refused(.tooLarge)
            count(answer, &context)
            if case .accepted = answer {
                outbox.add(context.header(of: .written, stamp: stamp), .written, id)
            } else {
                let header = context.header(of: .writeReply, request: id, stamp: stamp)
                _ = outbox.append(header, WriteReplyMessage(answer).encoded())
            }
        }
        return .done
    }

    private func onReads(
        _ body: UnsafeRawBufferPointer, wantingValues: Bool, after answered: Int,
        _ output: inout IOBuffer, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Progress {
        var batch = replica.spareBatch.take()
        defer { replica.spareBatch = batch }
        guard
            batch.append(
                keys: body, wantingValues: wantingValues, most: ClientBatch.mostItems,
                for: replica.store)
        else { return .invalid }
        let (stamp, limit) = (context.clockForClients, output.count + Self.mostBytes)
        for index in batch.indices.dropFirst(answered) {
            guard output.count + outbox.count < limit else { return .paused(after: index) }
            let (id, hash, key) = batch.item(index, in: replica.store)
            let state = replica.answerInBatch(
                id, key, hash, wantsValue: wantingValues, stamp: stamp, to: outbox, &context)
            if let state {
                if wantingValues { count(state, &context) }
            } else {
                read(key, id, wantsValue: wantingValues, &output, &context, &replica)
            }
        }
        return .done
    }

    /// Serves one read and replies in a separate frame.
    private func read(
        _ key: UnsafeRawBufferPointer, _ id: UInt64, wantsValue: Bool, _ output: inout IOBuffer,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let (body, answer) = replica.replicaRead(key, wantsValue: wantsValue, &context)
        if wantsValue, let answer { count(answer.state, &context) }
        let header = context.header(of: .readReply, request: id, stamp: context.clockForClients)
        output.appendFrame(header, body: body)
    }

    private func count(_ answer: WriteCoordinator.Reply, _ context: inout NodeContext) {
        context.metrics.requests += 1
        if case .accepted = answer { context.metrics.writes += 1 }
    }

    /// Counts a read. Only the owner that was asked for the value counts it, so each read is
    /// counted once.
    private func count(_ state: ReadAnswer.State, _ context: inout NodeContext) {
        context.metrics.requests += 1
        if state == .value { context.metrics.hits += 1 } else { context.metrics.misses += 1 }
    }
}

extension NodeContext {
    /// Advances the node's clock to a client's timestamp. Returns false if the timestamp is too far
    /// ahead (V3).
    @discardableResult
    package mutating func observe(_ stamp: UInt64) -> Bool {
        clock.observe(HybridClock(rawValue: stamp), at: now.wall)
    }

    /// The clock value sent to clients: the highest timestamp that this node has assigned or seen,
    /// or the current time if that is later.
    package var clockForClients: HybridClock { max(clock.latest, HybridClock(now.wall)) }
}

extension Node {
    /// Stores a hint for a write that a client coordinated and an owner missed. Returns false if
    /// the message is malformed.
    package mutating func keepHint(ofClient body: UnsafeRawBufferPointer) -> Bool {
        defer { passOn() }
        return hints.keep(ofClient: body, &context, replica)
    }
}
