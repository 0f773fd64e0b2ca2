import GrepvineDistCore
import GrepvineTransport

/// What peers send. Each kind of frame has one case, so that a forgotten one does not compile.
extension Node {
    /// Whatever its bytes, a frame is understood, or counted and dropped.
    mutating func onFrame(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, from peer: NodeID
    ) {
        ground.metrics.frames += 1
        if let place = ground.peers.position(of: peer) {
            ground.peers.all[place].heard = ground.now.instant
        }
        guard let kind = PeerKind(rawValue: header.kind) else {
            ground.metrics.invalidFrames += 1
            return
        }
        if kind.servesClients { ground.lastServed = ground.now.instant }
        // A stamp too far ahead is not taken, and counted (V3); the frame may still be good.
        _ = ground.clock.observe(HybridClock(rawValue: header.clock), at: ground.now.wall)
        if let epoch = ground.topology?.epoch, header.epoch > epoch { pullTopology(from: peer) }
        if !dispatch(kind, header, body, from: peer) { ground.metrics.invalidFrames += 1 }
    }

    /// False for what makes no sense.
    private mutating func dispatch(
        _ kind: PeerKind, _ header: FrameHeader, _ body: UnsafeRawBufferPointer, from peer: NodeID
    ) -> Bool {
        let id = header.requestID
        switch kind {
        // This node as one of the owners.
        case .write:
            guard let answer = ground.replicaWrite(body, longestValue: .max) else { return false }
            _ = ground.send(.writeReply, id, WriteReplyMessage(answer).encoded(), to: peer)
        case .read:
            guard let reply = ground.replicaRead(body) else { return false }
            _ = ground.send(.readReply, id, reply.body, to: peer)
        case .writes: return ground.onWrites(body, from: peer)
        case .reads: return ground.onReads(body, from: peer)
        case .gets: return ground.onReads(body, wantingValues: true, from: peer)
        case .promise:
            guard let (promise, key) = PromiseMessage.decode(body) else { return false }
            guard ground.grant(promise, on: key, Slot(of: key.bytes).partition) else {
                _ = ground.send(.promiseRefused, id, [], to: peer)
                return true
            }
            let reply = ground.replicaRead(key, wantsValue: promise.wantsValue)
            _ = ground.send(.readReply, id, reply.body, to: peer)
        case .promiseOver:
            guard let (promise, key) = PromiseMessage.decode(body) else { return false }
            ground.releasePromise(
                promise.ballot, on: Key(Array(key)), Slot(of: key.bytes).partition)
        case .letGo: return ground.onLetGo(body, from: peer)

        // What this node has asked owners.
        case .writeReply:
            guard let message = WriteReplyMessage(decoding: body) else { return false }
            if !writes.onWriteReply(message.reply, of: id, from: peer, &ground) {
                hints.onWriteReply(message.reply, of: id, from: peer, &ground)
            }
        case .written: return writes.onWritten(body, from: peer, &ground)
        case .readReply:
            guard let message = ReadReplyMessage(decoding: body) else { return false }
            reads.onReadReply(message.answer, of: id, from: peer, epoch: header.epoch, &ground)
        case .versions: return reads.onVersions(body, from: peer, &ground)
        case .values: return reads.onValues(body, from: peer, &ground)
        case .promiseRefused:
            guard body.isEmpty else { return false }
            reads.fail(.refused(.conflict), of: id, from: peer, &ground)

        // Operations, and what concerns many keys.
        case .operate:
            guard case .operate(let key, let operation)? = try? Request(decoding: body) else {
                return false
            }
            operations.onOperate(operation, on: key, header, from: peer, &ground)
        case .operateReply:
            guard let response = try? Response(decoding: body) else { return false }
            operations.onOperateReply(response, of: id, from: peer, &ground)
        case .reclaim:
            guard let message = ReclaimMessage(decoding: body) else { return false }
            let reply = ground.reclaim(message, for: peer)
            _ = ground.send(.reclaimReply, id, reply.encoded(), to: peer)
        case .reclaimReply:
            guard let reply = ReclaimReply(decoding: body) else { return false }
            operations.onReclaimReply(reply, of: id, from: peer, &ground)
        case .keys:
            guard let message = KeysMessage(decoding: body) else { return false }
            keyQueries.onKeys(message, id, from: peer, &ground)
        case .keysReply:
            guard let page = KeysPage(decoding: body) else { return false }
            keyQueries.onKeysReply(page, id, from: peer, &ground)
        case .flush:
            guard let message = FlushMessage(decoding: body) else { return false }
            flushes.onFlush(message, id, from: peer, &ground)
        case .flushReply:
            guard body.isEmpty else { return false }
            flushes.onFlushReply(id, from: peer, &ground)
        case .publish:
            guard let message = PublishMessage(decoding: body) else { return false }
            publishing.onPublish(message, id, from: peer, &ground)
        case .publishReply:
            guard let message = ListenersMessage(decoding: body) else { return false }
            publishing.onPublishReply(message, id, from: peer, &ground)
        case .subscribers:
            guard let message = SubscribersMessage(decoding: body) else { return false }
            publishing.onSubscribers(message, id, from: peer, &ground)
        case .subscribersReply:
            guard let message = SubscribersReply(decoding: body) else { return false }
            publishing.onSubscribersReply(message, id, from: peer, &ground)

        // Searches.
        case .grepOpen:
            guard let message = GrepOpenMessage(decoding: body) else { return false }
            let budget = Duration.milliseconds(header.deadline == 0 ? 30_000 : Int(header.deadline))
            greps.onGrepOpen(message, id, from: peer, budget: budget, &ground)
        case .grepNext:
            guard body.count == 8 else { return false }
            greps.onGrepNext(id, batch: body.word(at: 0), from: peer, &ground)
        case .grepCancel: greps.onGrepCancel(id, from: peer, &ground)
        case .grepBatch:
            guard let message = GrepBatchMessage(decoding: body) else { return false }
            greps.onGrepBatch(message, of: id, &ground)

        // Owners that hold the same.
        case .compare:
            guard let message = CompareMessage(decoding: body) else { return false }
            repair.onCompare(message, id, from: peer, &ground)
        case .compareReply:
            guard let message = CompareReplyMessage(decoding: body) else { return false }
            repair.onCompareReply(message, id, from: peer, &ground)
        case .sketch:
            guard let message = SketchMessage(decoding: body) else { return false }
            repair.onSketch(message, id, from: peer, &ground)
        case .sketchReply:
            guard let message = SketchReplyMessage(decoding: body) else { return false }
            repair.onSketchReply(message, id, from: peer, &ground)
        case .offer:
            guard let message = OfferMessage(decoding: body) else { return false }
            repair.onOffer(message, id, from: peer, &ground)
        case .fetch:
            guard let message = FetchMessage(decoding: body) else { return false }
            repair.onFetch(message, id, from: peer, &ground)
        case .fetchReply: repair.onFetchReply(body, id, from: peer, &ground)
        case .behind:
            guard let message = BehindMessage(decoding: body) else { return false }
            repair.onBehind(message, &ground)
        case .pull:
            guard let message = PullMessage(decoding: body) else { return false }
            recovery.onPull(message, id, from: peer, &ground)
        case .pullReply: recovery.onPullReply(body, id, from: peer, &ground)
        case .watermark:
            guard body.isEmpty else { return false }
            _ = ground.send(.watermarkReply, id, WatermarkMessage(watermark).encoded(), to: peer)
        case .watermarkReply:
            guard let message = WatermarkMessage(decoding: body) else { return false }
            fences.onWatermarkReply(message, id, from: peer, &ground)
        case .prepare:
            guard let message = RoundMessage(decoding: body) else { return false }
            fences.onPrepare(message, id, from: peer, &ground)
        case .prepared:
            guard let message = PreparedMessage(decoding: body) else { return false }
            fences.onPrepared(message, id, from: peer, &ground)
        case .settled:
            guard let message = RoundMessage(decoding: body) else { return false }
            ground.settle(message.partition, upTo: message.limit)

        // The cluster.
        case .membership: return onMembership(body, from: peer)
        case .topologyPull: sendTopology(to: peer)
        case .topology:
            guard case .topology(let new)? = try? Response(decoding: body) else { return false }
            formation.asked[peer] = nil
            adopt(new)
        case .clock: clocks.onClock(id, to: peer, &ground)
        case .clockReply:
            guard let message = ClockMessage(decoding: body) else { return false }
            clocks.onClockReply(
                message, to: id, stamp: HybridClock(rawValue: header.clock), from: peer, &ground)
        case .keyringState:
            guard let message = KeyringStateMessage(decoding: body) else { return false }
            keyring.onKeyringState(message, id, from: peer, &ground)
        case .keyringOffer: keyring.onKeyringOffer(body, id, from: peer, &ground)
        }
        return true
    }
}
