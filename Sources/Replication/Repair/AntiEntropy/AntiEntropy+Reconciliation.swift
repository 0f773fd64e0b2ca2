package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Finds the records that differ within partitions whose hashes differ. The peer sends either its
/// full list of record IDs or more and more of a sketch (a compact encoding of that list, in units
/// called coded symbols), until the initiator knows which records each side lacks (rule A2).
extension AntiEntropy {
    /// Starts as many exchanges (sessions that find and transfer differing records) as the
    /// concurrency and pacing limits allow, serving peers round-robin.
    mutating func startExchanges(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        let now = context.now.instant
        let isServing = lastServed.map { now - $0 < .milliseconds(100) } ?? false
        let maxEntries = isServing ? Self.limitsUnderLoad.entries : Self.maxEntries
        let peers = context.peers.all.map(\.id)
        let first = latestPeer.flatMap { peers.firstIndex(of: $0) }.map { $0 + 1 } ?? 0
        for peer in peers[first...] + peers[..<first] {
            while exchanges.count < Self.maxExchanges,
                case .reconciling(let remaining)? = peerStates[peer]?.stage, !remaining.isEmpty
            {
                guard nextExchange <= now else {
                    update(peer) { [nextExchange] in $0.deadline = nextExchange }
                    break
                }
                let group = nextGroup(of: remaining, maxEntries: maxEntries, replica)
                if isServing {
                    let entries = group.reduce(0) { $0 + replica.store.keys(in: $1) }
                    nextExchange = now + Self.limitsUnderLoad.pause * entries
                }
                update(peer) { state in
                    state.stage = .reconciling(Array(remaining.dropFirst(group.count)))
                    state.runningExchanges += 1
                }
                latestPeer = peer
                startExchange(of: group, with: peer, &context, replica)
            }
        }
    }

    /// Returns the longest prefix of `partitions` that fits into one exchange, and at least one
    /// partition.
    private func nextGroup(
        of partitions: [Partition], maxEntries limit: Int, _ replica: borrowing LocalReplica
    )
        -> [Partition]
    {
        var entries = 0
        var count = 0
        while count < partitions.count {
            entries += replica.store.keys(in: partitions[count])
            guard count == 0 || entries <= limit else { break }
            count += 1
        }
        return Array(partitions.prefix(count))
    }

    private mutating func startExchange(
        of partitions: [Partition], with peer: NodeID, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: context.nextID())
        let salt = random.next()
        let span = context.beginTrace("merkle repair", .repair, with: peer)
        span?.set("grepvine.partitions", partitions.count)
        let limit = HybridTimestamp(
            context.now.wall + (.zero - context.configuration.repair.gracePeriod))
        let (entries, digest) = collectEntries(of: partitions, upTo: limit, salt: salt, replica)
        let deadline = context.now.instant + context.timeouts.operation
        context.metrics.antiEntropy.exchanges += 1
        exchanges[id] = AntiEntropyExchange(
            partitions: partitions, limit: limit, decoder: RatelessIBLTDecoder(entries.map(\.name)),
            deadline: deadline, span: span)
        snapshots[id] = ExchangeSnapshot(
            salt: salt, partitions: PartitionSet(partitions), entries: entries, deadline: deadline)
        let expected = peerStates[peer]?.expectedDifferences(in: partitions.count) ?? 0
        let message = SketchMessage.open(
            SketchMessage.OpenRequest(
                partitions: partitions, salt: salt, limit: limit, entryCount: UInt32(entries.count),
                digest: digest, expectedDifferences: UInt32(expected)))
        send(message, in: id, &context)
    }

    /// Returns a summary entry for each record of the partitions with a timestamp up to `limit`,
    /// sorted by entry ID, and the combined digest of these records.
    private func collectEntries(
        of partitions: [Partition], upTo limit: HybridTimestamp, salt: UInt64,
        _ replica: borrowing LocalReplica
    ) -> ([AntiEntropyEntry], PartitionDigest) {
        var entries: [AntiEntropyEntry] = []
        var digest = PartitionDigest.empty
        for partition in partitions {
            digest.formSum(
                with: replica.store.entries(of: partition, upTo: limit, salt: salt, into: &entries))
        }
        entries.sort { $0.name < $1.name }
        return (entries, digest)
    }

    /// Sends a message of an exchange and adds its size to the metrics.
    func send<Message: DecodablePeerMessage>(
        _ message: Message, in id: AntiEntropyExchangeID, _ context: inout NodeContext
    ) {
        let body = message.encoded()
        context.metrics.antiEntropy.sketchedBytes += UInt64(FrameHeader.size + body.count)
        let outer = context.enter(exchanges[id].map(\.span) ?? context.currentSpan)
        defer { context.enter(outer) }
        _ = context.send(Message.kind, id.number, body, to: id.peer)
    }

    /// Handles a peer's request to start reconciling partitions, or to send more of the sketch from
    /// which the peer decodes which records differ.
    package mutating func handleSketch(
        _ message: SketchMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: request)
        let reply: SketchReplyMessage
        switch message {
        case .open(let opening): reply = openExchange(opening, id, &context, &replica)
        case .more(let count): reply = continueExchange(after: Int(count), id, &context)
        }
        send(reply, in: id, &context)
    }

    private mutating func openExchange(
        _ opening: SketchMessage.OpenRequest, _ id: AntiEntropyExchangeID,
        _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> SketchReplyMessage {
        guard snapshots.count < Self.maxSnapshots, snapshots[id] == nil else {
            return .busy
        }
        let partitions = PartitionSet(opening.partitions).elements
        guard partitions.allSatisfy({ replica.state(of: $0, context).countsForQuorum }) else {
            return .unavailable
        }
        let (entries, digest) = collectEntries(
            of: partitions, upTo: opening.limit, salt: opening.salt, replica)
        guard digest != opening.digest else {
            recordMatch(partitions, upTo: opening.limit, by: id.peer, &context, &replica)
            return .equal
        }
        let deadline = context.now.instant + context.timeouts.operation * 2
        snapshots[id] = ExchangeSnapshot(
            salt: opening.salt, partitions: PartitionSet(partitions), entries: entries,
            deadline: deadline)
        cedePartitions(opening.partitions, to: id.peer, &context)
        return nextSymbols(
            after: 0, theirs: Int(opening.entryCount), expected: Int(opening.expectedDifferences),
            id, &context)
    }

    /// Returns a time before which all writes have timestamps up to `limit`, even those from a node
    /// with a fast clock; nil if the cluster time is unknown.
    private func time(coveredBy limit: HybridTimestamp, _ context: borrowing NodeContext)
        -> Instant?
    {
        guard context.time.isKnown else { return nil }
        return context.now.instant - (context.now.wall - limit.wall + VersionClock.tolerance)
    }

    /// Records that both replicas match up to `limit`.
    private mutating func recordMatch(
        _ partitions: [Partition], upTo limit: HybridTimestamp, by peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let time = time(coveredBy: limit, context)
        update(peer) { $0.record(reconciled: partitions, before: time) }
        if let time { replica.recordMatch(partitions, by: peer, at: time, context) }
    }

    /// Removes partitions from this node's queue because the peer is reconciling them. If both
    /// owners find a difference, only one needs to repair it.
    private mutating func cedePartitions(
        _ partitions: [Partition], to peer: NodeID, _ context: inout NodeContext
    ) {
        guard let state = peerStates[peer], case .reconciling(let remaining) = state.stage,
            !remaining.isEmpty
        else { return }
        let taken = PartitionSet(partitions)
        let retained = remaining.filter { !taken.contains($0) }
        update(peer) { $0.stage = .reconciling(retained) }
        if retained.isEmpty, state.runningExchanges == 0 {
            self.scheduleNextComparison(peer, wasInSync: false, &context)
        }
    }

    private mutating func continueExchange(
        after count: Int, _ id: AntiEntropyExchangeID, _ context: inout NodeContext
    ) -> SketchReplyMessage {
        guard let snapshot = snapshots[id], count <= snapshot.sentSymbols else {
            return .unavailable
        }
        extendDeadlines(id, &context)
        return nextSymbols(after: count, theirs: snapshot.entries.count, expected: 0, id, &context)
    }

    /// Returns the next coded symbols of the sketch from which the peer decodes which records
    /// differ, or the full list of record IDs if that is smaller.
    private mutating func nextSymbols(
        after count: Int, theirs: Int, expected: Int, _ id: AntiEntropyExchangeID,
        _ context: inout NodeContext
    ) -> SketchReplyMessage {
        guard let index = snapshots.index(forKey: id) else { return .unavailable }
        let entries = snapshots.values[index].entries
        switch ReconciliationEncoding.next(
            ours: entries.count, theirs: theirs, sent: count, expected: expected)
        {
        case .list: return .list(entries.map(\.name))
        case .symbols(let total):
            return .symbols(
                snapshots.values[index].symbols(from: count, to: total),
                first: UInt32(count), entries: UInt32(entries.count))
        }
    }

    /// Handles the peer's reply in an exchange that this node initiated.
    package mutating func handleSketchReply(
        _ message: SketchReplyMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: request)
        guard var exchange = exchanges[id], var decoder = exchange.decoder else { return }
        extendDeadlines(id, &context)
        if message == .equal {
            recordMatch(exchange.partitions, upTo: exchange.limit, by: peer, &context, &replica)
        }
        switch message {
        case .equal, .busy, .unavailable:
            exchanges[id]?.peerMayHaveState = false
            finish(id, &context, replica)
        case .list(let entryIDs):
            let entries = snapshots[id]?.entries.map(\.name) ?? []
            let difference = ReconciliationEncoding.difference(entries, entryIDs.sorted())
            startTransfer(id, ours: difference.ours, theirs: difference.theirs, &context, &replica)
        case .symbols(let symbols, let first, _):
            guard Int(first) == decoder.count, !symbols.isEmpty else { return }
            decoder.add(symbols)
            if decoder.hasFailed { return finish(id, &context, replica) }
            if decoder.isComplete {
                return startTransfer(
                    id, ours: decoder.ours, theirs: decoder.theirs, &context, &replica)
            }
            exchange.decoder = decoder
            exchange.deadline = context.now.instant + context.timeouts.operation
            exchanges[id] = exchange
            send(SketchMessage.more(UInt32(decoder.count)), in: id, &context)
        }
    }

    /// Starts the record transfer once the set difference is known: offers the peer the entries
    /// that it lacks, and fetches the entries that this node lacks.
    private mutating func startTransfer(
        _ id: AntiEntropyExchangeID, ours: [UInt64], theirs: [UInt64], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        context.metrics.antiEntropy.differences += UInt64(ours.count + theirs.count)
        exchanges[id]?.span?.set("grepvine.differences", ours.count + theirs.count)
        let partitions = exchanges[id]?.partitions.count ?? 1
        update(id.peer) {
            $0.recordDifferences(ours.count + theirs.count, in: partitions)
        }
        if context.configuration.plantedBugs.contains(.absenceDeletes) {
            deleteMissingOnPeer(ours, id, &replica)
        }
        let offered = Array(ours.prefix(AntiEntropyFetchMessage.maxEntries))
        exchanges[id]?.decoder = nil
        exchanges[id]?.isOffering = !offered.isEmpty
        exchanges[id]?.isFetching = !theirs.isEmpty
        if !offered.isEmpty {
            send(AntiEntropyOfferMessage(offered), in: id, &context)
        }
        if !theirs.isEmpty {
            let partitions = PartitionSet(exchanges[id]?.partitions ?? [])
            fetch(theirs, of: partitions, id, &context, replica)
        } else if offered.isEmpty {
            finish(id, &context, replica)
        }
    }

    /// Planted bug: deletes local records because the peer lacks them.
    private mutating func deleteMissingOnPeer(
        _ entryIDs: [UInt64], _ id: AntiEntropyExchangeID, _ replica: inout LocalReplica
    ) {
        guard let snapshot = snapshots[id] else { return }
        for entry in entryIDs.compactMap({ snapshot.entry(withID: $0) }) {
            guard let stored = replica.store.find(entry, salt: snapshot.salt),
                let record = replica.store.original(of: stored)?.record
            else { continue }
            replica.removeWithoutTombstone(record, entry.hash)
        }
    }

    /// Ends an exchange that this node initiated, whether or not it succeeded.
    mutating func finish(
        _ id: AntiEntropyExchangeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let exchange = exchanges.removeValue(forKey: id) else { return }
        snapshots[id] = nil
        fetches[id] = nil
        if exchange.peerMayHaveState {
            let outer = context.enter(exchange.span)
            send(AntiEntropyFetchMessage.done, in: id, &context)
            context.enter(outer)
        }
        exchange.span?.end(exchange.deadline <= context.now.instant ? .timedOut : nil)
        let time = time(coveredBy: exchange.limit, context)
        update(id.peer) { state in
            state.runningExchanges = max(0, state.runningExchanges - 1)
            state.result.combine(exchange.result)
            if exchange.isComplete { state.record(reconciled: exchange.partitions, before: time) }
        }
        startExchanges(&context, replica)
        guard let state = peerStates[id.peer], state.runningExchanges == 0,
            case .reconciling(let remaining) = state.stage, remaining.isEmpty
        else { return }
        // If this node's or the peer's store is full, comparing again soon would not help, so back
        // off as if the replicas were in sync.
        scheduleNextComparison(id.peer, wasInSync: state.result == .storeFull, &context)
        // Nothing reports that space was freed, so that backoff stays short.
        if state.result == .storeFull {
            let latest = context.now.instant + context.configuration.repair.interval * 8
            update(id.peer) { $0.deadline = min($0.deadline, latest) }
        }
        // Compare again soon to verify the transfer.
        guard state.result == .merged else { return }
        let soon = context.now.instant + context.configuration.repair.gracePeriod
        update(id.peer) { state in
            state.schedule.expedite(soon)
            state.deadline = state.schedule.next
        }
    }

    /// Extends the deadlines of an exchange that has made progress.
    mutating func extendDeadlines(_ id: AntiEntropyExchangeID, _ context: inout NodeContext) {
        let deadline = context.now.instant + context.timeouts.operation
        exchanges[id]?.deadline = deadline
        fetches[id]?.deadline = deadline
        snapshots[id]?.deadline = deadline + context.timeouts.operation
    }

    /// Removes the snapshots, fetches and exchanges that have timed out.
    package mutating func expireExchanges(
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        for id in snapshots.keys.sorted() where isSnapshotExpired(id, context.linkTime(of: id.peer))
        {
            snapshots[id] = nil
        }
        for id in fetches.keys.sorted() where isFetchOverdue(id, context.linkTime(of: id.peer)) {
            fetches[id] = nil
        }
        for (id, exchange) in exchanges.sorted(by: { $0.key < $1.key })
        where exchange.deadline <= context.linkTime(of: id.peer) {
            finish(id, &context, replica)
        }
    }
}
