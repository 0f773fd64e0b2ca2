import GrepvineDistCore
import GrepvineGossip
import GrepvineNodeCore
import GrepvineQueries
import GrepvineServices
import GrepvineStorage
import GrepvineTransport

/// A message from a peer or from this node, and the table of the components that handle each kind.
struct IncomingMessage {
    private struct Malformed: Error {}

    private let kind: PeerMessageKind
    private let envelope: MessageEnvelope
    /// The body of a peer's frame, which points into the connection's buffer. Decoders get it as a
    /// span. Only a handler that passes records or keys on to the store in place gets the pointer,
    /// because a `RecordView` and a `ReplicaPrefetchBatch` hold pointers.
    private var body = UnsafeRawBufferPointer(start: nil, count: 0)
    /// A message from this node, which was never encoded.
    private var local: (any DecodablePeerMessage)?

    private var sender: NodeID { envelope.sender }
    private var request: UInt64 { envelope.request }
    private var epoch: UInt64 { envelope.header.epoch }

    init(_ kind: PeerMessageKind, _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope) {
        self.kind = kind
        self.envelope = envelope
        self.body = body
    }

    init(_ kind: PeerMessageKind, local: (any DecodablePeerMessage)?, _ envelope: MessageEnvelope) {
        self.kind = kind
        self.envelope = envelope
        self.local = local
    }

    /// Passes the message to the component that handles it. Returns false if it is malformed.
    @discardableResult
    func deliver(to node: Node) -> Bool { (try? dispatch(to: node)) != nil }

    private func decode<Message: DecodablePeerMessage>(_: Message.Type = Message.self)
        throws(Malformed) -> Message
    {
        precondition(Message.kind == kind, "\(kind) is decoded as \(Message.self)")
        guard let message = local == nil ? Message(decoding: body.bytes) : local as? Message else {
            throw Malformed()
        }
        return message
    }

    /// Checks the result of a handler that parses the body in place.
    private func require(_ isValid: Bool) throws(Malformed) {
        guard isValid else { throw Malformed() }
    }

    private func dispatch(to node: Node) throws(Malformed) {
        let context = node.context
        let replica = node.replica
        switch kind {
        case .writeBatch, .acceptBatch:
            try require(
                node.peerBatches.handleWrites(body, from: sender, epoch: epoch, context, replica))
        case .deltaBatch:
            try require(
                node.peerBatches.handleDeltas(body, from: sender, epoch: epoch, context, replica))
        case .writeBatchReply:
            try require(node.writes.handleReplies(body, from: sender, context, replica))
        case .versionBatch, .readBatch, .projectionBatch, .prepareBatch:
            try require(
                node.peerBatches.handleReads(
                    kind, body, from: sender, epoch: epoch, context, replica))
        case .readBatchReply:
            try require(node.reads.handleReplies(body, from: sender, context, replica))
        case .topologyPull: context.sendTopology(to: sender)
        case .topology: try deliverTopology(to: node)
        case .partialFrame:
            guard let index = context.peers.position(of: sender) else { return }
            context.recordDelivery(at: index)
        case .merkleCompare:
            let message = try decode(MerkleCompareMessage.self)
            // Nodes in different epochs may disagree on the partitions that they share.
            guard epoch == context.epoch else { return }
            node.antiEntropy.handleCompare(message, request, from: sender, context, replica)
        case .merkleCompareReply:
            let message = try decode(MerkleCompareReplyMessage.self)
            guard epoch == context.epoch else { return }
            node.antiEntropy.handleCompareReply(message, request, from: sender, context, replica)
        case .pull: try deliverPull(to: node)
        case .pullReply:
            node.recovery.handlePullReply(body, request, from: sender, context, replica)
        case .sketch:
            node.antiEntropy.handleSketch(try decode(), request, from: sender, context, replica)
        case .sketchReply:
            node.antiEntropy.handleSketchReply(
                try decode(), request, from: sender, context, replica)
        case .fetch:
            node.antiEntropy.handleFetch(try decode(), request, from: sender, context, replica)
        case .fetchReply:
            node.antiEntropy.handleFetchReply(body, request, from: sender, context, replica)
        case .grepOpen:
            let now = node.now.instant
            let budget = envelope.deadline.map { $0 - now } ?? .seconds(30)
            node.searches.handleGrepOpen(
                try decode(), request, from: sender, epoch: epoch, budget: budget, node.greps,
                context, replica)
        case .grepNext:
            node.searches.handleGrepNext(try decode(), request, from: sender, context, replica)
        case .grepCancel: node.searches.handleGrepCancel(request, from: sender, context)
        case .grepBatch:
            node.greps.handleGrepBatch(
                try decode(), of: SearchID(request), from: sender, epoch: epoch, context, replica)
        case .keys:
            node.keyspaceQueries.handleKeys(
                try decode(), request, from: sender, epoch: epoch, deadline: envelope.deadline,
                context, replica)
        case .keysDeclined:
            node.keyspaceQueries.handleDecline(
                try decode(), KeyspaceStepID(request), from: sender, epoch: epoch, context, replica)
        case .barrier:
            node.barrier.handleRequest(
                try decode(), request, from: sender, epoch: epoch, context, replica)
        case .barrierReply:
            node.barrier.handleReply(
                try decode(), request, from: sender, epoch: epoch, context, replica)
        case .keysReply:
            node.keyspaceQueries.handleKeysReply(
                try decode(), KeyspaceStepID(request), from: sender, epoch: epoch, context, replica)
        case .keyringState:
            node.keyring.handleKeyringState(try decode(), request, from: sender, context)
        case .keyringOffer:
            node.keyring.handleKeyringOffer(body.bytes, request, from: sender, context)
        case .membership: try deliverMembership(to: node)
        case .offer:
            node.antiEntropy.handleOffer(
                try decode(AntiEntropyOfferMessage.self), request, from: sender, context, replica)
        case .watermark:
            let reply = WatermarkReplyMessage(node.watermark)
            _ = context.send(reply, request, to: sender)
        case .watermarkReply:
            node.tombstoneGC.handleWatermarkReply(
                try decode(), request, from: sender, context, replica)
        case .horizonPropose:
            let message = try decode(HorizonProposeMessage.self)
            guard context.admits(epoch: epoch, for: message.partition) else { return }
            node.tombstoneGC.handlePropose(message, request, from: sender, context, replica)
        case .horizonAck:
            node.tombstoneGC.handleAck(try decode(), request, from: sender, context, replica)
        case .horizonSynced:
            node.tombstoneGC.handleSynced(
                try decode(HorizonSyncedMessage.self).partition, request, from: sender)
        case .horizonStable:
            let message = try decode(HorizonStableMessage.self)
            replica.completePurgeRound(message.partition, upTo: message.limit, context)
        case .evict:
            try require(EvictionExchange.handleNotices(body, from: sender, context, replica))
        case .readReport: try require(node.peerBatches.handleReadReport(body, replica))
        case .roomRequest:
            EvictionExchange.handleRoomRequest(try decode(), from: sender, context, replica)
        case .behind: node.antiEntropy.handleBehind(try decode(), context, replica)
        case .memberReport: try deliverMemberReport(to: node)
        case .clock: deliverClockRequest(to: node)
        case .clockReply: node.clockSync.handleClockReply(try decode(), envelope, context, replica)
        case .promiseRelease:
            try require(node.peerBatches.handleReleases(body.bytes, context, replica))
        case .forwardReply:
            node.atomicCommands.handleForwardReply(
                try decode(ForwardCommandReplyMessage.self).response, of: request, from: sender,
                context, replica)
        case .flush: node.flushes.handleFlush(try decode(), request, from: sender, context, replica)
        case .flushReply: node.flushes.handleFlushReply(try decode(), envelope, context, replica)
        case .publish: node.pubSub.handlePublish(try decode(), request, from: sender, context)
        case .pubSubStatus: node.pubSub.handleStatus(try decode(), from: sender, context, replica)
        case .keyEvents: context.keyEventNames.add(try decode())
        case .publishReply:
            node.pubSub.handlePublishReply(try decode(), request, from: sender, context)
        case .subscribers:
            node.pubSub.handleSubscribers(try decode(), request, from: sender, context)
        case .subscribersReply:
            node.pubSub.handleSubscribersReply(try decode(), request, from: sender, context)
        case .outcomeQuery:
            let reply = replica.handleOutcomeQuery(try decode(), for: sender, epoch: epoch, context)
            _ = context.send(reply, request, to: sender)
        case .outcomeReply:
            node.atomicCommands.handleOutcomeReply(
                try decode(), of: request, from: sender, context, replica)
        case .spaceQuery:
            replica.compress(toFit: try decode(SpaceQueryMessage.self).need)
            let reply = SpaceReplyMessage(free: replica.freeSpace)
            _ = context.send(reply, request, to: sender)
        case .spaceReply:
            node.transactions.handleFreeSpace(
                try decode(SpaceReplyMessage.self).free, of: sender,
                for: TransactionID(rawValue: request), context, replica)
        case .transactionProgress:
            let message = try decode(TransactionProgressMessage.self)
            node.promiseResolver.recordProgress(of: message.transaction, by: sender, context)
        case .chunksPinned:
            replica.pinnedChunks.pin(
                allChunksOf: try decode(ChunksPinnedMessage.self).collection,
                now: context.now.instant)
        case .rebalanceReport:
            node.rebalancer.record(try decode(RebalanceReport.self), of: sender, context)
            node.rebalancer.scheduleWake(context)
        case .registerRequest: node.register.handleRequest(try decode(), envelope, context)
        case .registerReply:
            node.register.handleReply(try decode(RegisterReply.self), envelope, context)
        case .journalSubscribe:
            node.journalService.subscribe(
                try decode(JournalSubscribeMessage.self), as: .init(envelope), context, replica)
        case .journalCredit:
            node.journalService.grant(
                try decode(JournalCreditMessage.self), to: .init(envelope), context)
        case .journalCancel: node.journalService.cancel(.init(envelope), context)
        case .journalBatch:
            let message = try decode(JournalBatchMessage.self)
            node.feeds.recipient(of: request)?.receive(message, envelope, context)
        case .journalInspect:
            let reply = node.journalService.inspect(
                try decode(JournalInspectMessage.self), context, replica)
            _ = context.send(reply, request, to: sender)
        case .journalInspectReply:
            let message = try decode(JournalInspectReply.self)
            node.feeds.recipient(of: request)?.inspection?.receive(message, envelope)
        case .journalActivation:
            node.journalService.activate(
                for: try decode(JournalActivationMessage.self).remaining, context, replica)
        case .journalMoves:
            let message = try decode(JournalMovesMessage.self)
            for move in message.moves { replica.keyChanges.journal?.append(move) }
        case .journalProbe: try deliverJournalProbe(to: node)
        case .journalProbeReply:
            let message = try decode(JournalProbeReply.self)
            node.feeds.recipient(of: request)?.receive(message, envelope)
        case .statusQuery:
            let reply = StatusReplyMessage(response: node.report(try decode()))
            _ = context.send(reply, request, to: sender)
        case .statusReply:
            node.statusQueries.finish(
                request, try decode(StatusReplyMessage.self).response, context)
        case .jobNotice: node.jobs.handle(try decode(JobNotice.self), context)
        case .forwardBatch:
            try require(
                node.atomicCommands.proposer.handleForwardBatch(
                    body.bytes, from: sender, context, replica))
        case .forwardBatchReply:
            try require(
                node.atomicCommands.handleForwardBatchReply(
                    body.bytes, from: sender, context, replica))
        case .track:
            node.trackingTable.handle(try decode(TrackMessage.self), envelope, context, replica)
        case .invalidate: node.tracker.handle(try decode(InvalidateMessage.self), envelope, context)
        }
    }

    private func deliverTopology(to node: Node) throws(Malformed) {
        // Every peer sends each new topology, so most of them need not be decoded.
        if epoch != node.context.epoch || node.context.topology?.plan == nil {
            node.adopt(try decode(TopologyMessage.self).topology)
        }
        // A newer topology that this node refuses must not make it ask again at once.
        if let current = node.context.topology, current.epoch < epoch { return }
        node.formation.stopWaiting(for: sender)
    }

    private func deliverPull(to node: Node) throws(Malformed) {
        let message = try decode(RecoveryPullMessage.self)
        let limit = node.recovery.limitOfLostWrites(node.context)
        let awaitsPurge = node.tombstoneGC.awaitsResult(for: message.partition, node.replica)
        let reply = node.replica.handlePull(
            message, epoch: epoch, resetLimit: limit, awaitsPurge: awaitsPurge, node.context)
        guard let reply else { return }
        _ = node.context.send(.pullReply, request, reply, to: sender)
    }

    /// Answers the request that every peer sends once a second, with all periodic reports.
    private func deliverClockRequest(to node: Node) {
        node.reporter.sendReport(to: sender, node.context, node.replica)
        node.pubSub.sendStatus(to: sender, node.context)
        let grant = node.register.grantLease(to: sender, node.context)
        node.clockSync.handleClock(request, to: sender, grant: grant, node.context)
    }

    private func deliverMembership(to node: Node) throws(Malformed) {
        var isMessage = false
        node.stepGossip {
            isMessage = $0.receive(stream: Array(body)[...], from: sender, now: $1, into: &$2)
        }
        try require(isMessage)
    }

    private func deliverMemberReport(to node: Node) throws(Malformed) {
        let message = try decode(MemberReportMessage.self)
        if node.reporter.handle(message, from: sender, node.context) {
            node.register.forgetVotes(node.context)
            node.recovery.startForOldCopy(seenBy: sender, node.context, node.replica)
        }
        if node.context.topology == nil { node.seekTopology() }
        node.maintenance.resumeEviction(node.context, node.replica)
    }

    private func deliverJournalProbe(to node: Node) throws(Malformed) {
        let message = try decode(JournalProbeMessage.self)
        let verified = node.antiEntropy.peerStates.mapValues(\.verifiedAt)
        guard let reply = node.journalService.probe(message, verified, node.context, node.replica)
        else { return }
        _ = node.context.send(reply, request, to: sender)
        if node.journalService.takeDueComparison(for: message, node.context) {
            node.antiEntropy.compareNow(node.context)
        }
    }
}
