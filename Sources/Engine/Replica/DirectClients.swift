package import GrepvineDistCore
import GrepvineStorage
package import GrepvineTransport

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
    package func answer(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, after answered: Int,
        output: inout IOBuffer, _ ground: inout Ground
    ) -> Progress {
        ground.observe(header.clock)
        ground.lastServed = ground.now.instant
        defer {
            outbox.drain { output.append($0) }
            ground.tellDecisions()
        }
        switch FrameKind(rawValue: header.kind) {
        case .write:
            guard let answer = ground.replicaWrite(body, longestValue: ground.limits.value) else {
                return .invalid
            }
            count(answer, &ground)
            let header = ground.header(
                of: .writeReply, request: header.requestID, stamp: ground.clockForClients)
            output.appendFrame(header, body: WriteReplyMessage(answer).encoded())
            return .done
        case .read:
            guard let (wantsValue, key) = ReadMessage.decode(body) else { return .invalid }
            read(key, header.requestID, wantsValue: wantsValue, &output, &ground)
            return .done
        case .writes: return onWrites(body, &ground)
        case .reads: return onReads(body, wantingValues: false, after: answered, &output, &ground)
        case .gets: return onReads(body, wantingValues: true, after: answered, &output, &ground)
        default: return .invalid
        }
    }

    private func onWrites(_ body: UnsafeRawBufferPointer, _ ground: inout Ground) -> Progress {
        var batch = ground.spareBatch.take()
        defer { ground.spareBatch = batch }
        guard batch.append(records: body, most: ClientBatch.mostItems, for: ground.store)
        else { return .invalid }
        let stamp = ground.clockForClients
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: ground.store)
            let record = RecordView(start: bytes.baseAddress.unsafelyUnwrapped)
            let fits = record.valueLength <= ground.limits.value
            let answer = fits ? ground.mergeForeign(record, hash) : .refused(.tooLarge)
            count(answer, &ground)
            if case .accepted = answer {
                outbox.add(ground.header(of: .written, stamp: stamp), .written, id)
            } else {
                let header = ground.header(of: .writeReply, request: id, stamp: stamp)
                _ = outbox.append(header, WriteReplyMessage(answer).encoded())
            }
        }
        return .done
    }

    private func onReads(
        _ body: UnsafeRawBufferPointer, wantingValues: Bool, after answered: Int,
        _ output: inout IOBuffer, _ ground: inout Ground
    ) -> Progress {
        var batch = ground.spareBatch.take()
        defer { ground.spareBatch = batch }
        guard
            batch.append(
                keys: body, wantingValues: wantingValues, most: ClientBatch.mostItems,
                for: ground.store)
        else { return .invalid }
        let (stamp, limit) = (ground.clockForClients, output.count + Self.mostBytes)
        for index in batch.indices.dropFirst(answered) {
            guard output.count + outbox.count < limit else { return .paused(after: index) }
            let (id, hash, key) = batch.item(index, in: ground.store)
            let state = ground.answerInBatch(
                id, key, hash, wantsValue: wantingValues, stamp: stamp, to: outbox)
            if let state {
                if wantingValues { count(state, &ground) }
            } else {
                read(key, id, wantsValue: wantingValues, &output, &ground)
            }
        }
        return .done
    }

    /// Answers a read in a frame of its own.
    private func read(
        _ key: UnsafeRawBufferPointer, _ id: UInt64, wantsValue: Bool, _ output: inout IOBuffer,
        _ ground: inout Ground
    ) {
        let (body, answer) = ground.replicaRead(key, wantsValue: wantsValue)
        if wantsValue, let answer { count(answer.state, &ground) }
        let header = ground.header(of: .readReply, request: id, stamp: ground.clockForClients)
        output.appendFrame(header, body: body)
    }

    private func count(_ answer: WriteCoordinator.Reply, _ ground: inout Ground) {
        ground.metrics.requests += 1
        if case .accepted = answer { ground.metrics.writes += 1 }
    }

    /// One read is counted once: by the owner that was asked for the value.
    private func count(_ state: ReadAnswer.State, _ ground: inout Ground) {
        ground.metrics.requests += 1
        if state == .value { ground.metrics.hits += 1 } else { ground.metrics.misses += 1 }
    }
}

extension Ground {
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
        return hints.keep(ofClient: body, &ground)
    }
}
