package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// This node as one owner for clients that coordinate by themselves (docs/decisions/0008, 0053).
package struct DirectClients {
    package enum Progress: Equatable {
        case done
        /// So many questions of the frame are answered. The rest waits until the client has read.
        case paused(after: Int)
        /// The bytes are no frame of the data path. Nothing was done.
        case invalid
    }

    /// Gathers the answers to one frame; empty between calls.
    private let outbox = Outbox(limit: .max)

    /// Answers to one frame pause after so many bytes (W6).
    private static let mostBytes = 1 << 20

    /// Does at once what a frame asks, and puts the answers into `output`.
    ///
    /// - Parameter answered: what an earlier call for this frame paused after.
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

    /// Answers a read in a frame of its own.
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

    /// One read is counted once: by the owner that was asked for the value.
    private func count(_ state: ReadAnswer.State, _ context: inout NodeContext) {
        context.metrics.requests += 1
        if state == .value { context.metrics.hits += 1 } else { context.metrics.misses += 1 }
    }
}

extension NodeContext {
    /// Learns a client's clock. False when it is too far ahead (V3).
    @discardableResult
    package mutating func observe(_ stamp: UInt64) -> Bool {
        clock.observe(HybridClock(rawValue: stamp), at: now.wall)
    }

    /// What clients are told of this node's clock: the highest stamp that it gave or saw, and its
    /// time when that is later.
    package var clockForClients: HybridClock { max(clock.latest, HybridClock(now.wall)) }
}

extension Node {
    /// A client that coordinated a write says that an owner missed it. False for what says nothing.
    package mutating func keepHint(ofClient body: UnsafeRawBufferPointer) -> Bool {
        defer { passOn() }
        return hints.keep(ofClient: body, &context, replica)
    }
}
