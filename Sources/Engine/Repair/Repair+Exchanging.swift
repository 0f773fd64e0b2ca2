import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Set reconciliation for partitions that differ. The peer sends coded symbols of a rateless
/// sketch, or its full entry list, until the initiator knows which records each side lacks (A2).
extension Repair {
    /// Starts as many exchanges as the limits allow, serving peers round-robin.
    mutating func startExchanges(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        let now = context.now.instant
        let isServing = lastServed.map { now - $0 < .milliseconds(100) } ?? false
        let most = isServing ? Self.besideClients.entries : Self.mostEntries
        let peers = context.peers.all.map(\.id)
        let first = latestPeer.flatMap { peers.firstIndex(of: $0) }.map { $0 + 1 } ?? 0
        for peer in peers[first...] + peers[..<first] {
            while exchanges.count < Self.mostExchanges,
                case .reconciling(let left)? = pairs[peer]?.stage, !left.isEmpty
            {
                guard nextExchange <= now else {
                    update(peer) { [nextExchange] in $0.due = nextExchange }
                    break
                }
                let group = group(of: left, entries: most, replica)
                if isServing {
                    let entries = group.reduce(0) { $0 + replica.store.keys(in: $1) }
                    nextExchange = now + Self.besideClients.pause * entries
                }
                update(peer) { pair in
                    pair.stage = .reconciling(Array(left.dropFirst(group.count)))
                    pair.running += 1
                }
                latestPeer = peer
                startExchange(of: group, with: peer, &context, replica)
            }
        }
    }

    /// Returns the longest prefix of `partitions` that fits into one exchange, and at least one
    /// partition.
    private func group(
        of partitions: [Partition], entries most: Int, _ replica: borrowing LocalReplica
    )
        -> [Partition]
    {
        var entries = 0
        var count = 0
        while count < partitions.count {
            entries += replica.store.keys(in: partitions[count])
            guard count == 0 || entries <= most else { break }
            count += 1
        }
        return Array(partitions.prefix(count))
    }

    private mutating func startExchange(
        of partitions: [Partition], with peer: NodeID, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        let name = ExchangeName(peer: peer, number: context.nextID())
        let salt = generator.next()
        let limit = HybridClock(context.now.wall + (.zero - context.configuration.repair.settling))
        let (entries, digest) = entries(of: partitions, upTo: limit, salt: salt, replica)
        let deadline = context.now.instant + context.timeouts.operation
        context.metrics.repair.exchanges += 1
        exchanges[name] = RepairExchange(
            partitions: partitions, limit: limit, decoder: SketchDecoder(entries.map(\.name)),
            deadline: deadline)
        sources[name] = RepairSource(
            salt: salt, partitions: PartitionSet(partitions), entries: entries, deadline: deadline)
        let expected = pairs[peer]?.expectedDifferences(in: partitions.count) ?? 0
        let message = SketchMessage.open(
            SketchMessage.Opening(
                partitions: partitions, salt: salt, limit: limit, entries: UInt32(entries.count),
                digest: digest, expected: UInt32(expected)))
        send(message, in: name, &context)
    }

    /// Returns the partitions' entries with timestamps up to `limit`, sorted by entry ID, and their
    /// combined digest.
    private func entries(
        of partitions: [Partition], upTo limit: HybridClock, salt: UInt64,
        _ replica: borrowing LocalReplica
    ) -> ([StoreEntry], PartitionDigest) {
        var entries: [StoreEntry] = []
        var digest = PartitionDigest.empty
        for partition in partitions {
            digest.formSum(
                with: replica.store.entries(of: partition, upTo: limit, salt: salt, into: &entries))
        }
        entries.sort { $0.name < $1.name }
        return (entries, digest)
    }

    /// Sends a message of an exchange and adds its size to the metrics.
    func send<Message: DecodedMessage>(
        _ message: Message, in name: ExchangeName, _ context: inout NodeContext
    ) {
        let body = message.encoded()
        context.metrics.repair.sketchedBytes += UInt64(FrameHeader.size + body.count)
        _ = context.send(Message.kind, name.number, body, to: name.peer)
    }

    /// Handles a peer's request to open an exchange or to send more symbols.
    mutating func onSketch(
        _ message: SketchMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let name = ExchangeName(peer: peer, number: request)
        let reply: SketchReplyMessage
        switch message {
        case .open(let opening): reply = open(opening, name, &context, &replica)
        case .more(let count): reply = more(after: Int(count), name, &context)
        }
        send(reply, in: name, &context)
    }

    private mutating func open(
        _ opening: SketchMessage.Opening, _ name: ExchangeName, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> SketchReplyMessage {
        guard sources.count < Self.mostSources, sources[name] == nil else {
            return .busy
        }
        let partitions = PartitionSet(opening.partitions).elements
        guard partitions.allSatisfy({ replica.state(of: $0, context).countsForQuorum }) else {
            return .gone
        }
        let (entries, digest) = entries(
            of: partitions, upTo: opening.limit, salt: opening.salt, replica)
        guard digest != opening.digest else {
            confirm(partitions, upTo: opening.limit, by: name.peer, &context, &replica)
            return .equal
        }
        let deadline = context.now.instant + context.timeouts.operation * 2
        sources[name] = RepairSource(
            salt: opening.salt, partitions: PartitionSet(partitions), entries: entries,
            deadline: deadline)
        leave(opening.partitions, to: name.peer, &context)
        return symbols(
            after: 0, theirs: Int(opening.entries), expected: Int(opening.expected), name, &context)
    }

    /// Records that both replicas match up to `limit`. The time of the match is moved back by the
    /// clock tolerance, because an earlier write from a node with a fast clock can have a timestamp
    /// above `limit`.
    private func confirm(
        _ partitions: [Partition], upTo limit: HybridClock, by peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard context.time.isKnown else { return }
        let age = context.now.wall - limit.wall + VersionClock.tolerance
        replica.confirm(partitions, by: peer, at: context.now.instant - age, context)
    }

    /// Removes partitions from this node's queue because the peer is reconciling them. If both
    /// owners find a difference, only one needs to repair it.
    private mutating func leave(
        _ partitions: [Partition], to peer: NodeID, _ context: inout NodeContext
    ) {
        guard let pair = pairs[peer], case .reconciling(let left) = pair.stage,
            !left.isEmpty
        else { return }
        let taken = PartitionSet(partitions)
        let rest = left.filter { !taken.contains($0) }
        update(peer) { $0.stage = .reconciling(rest) }
        if rest.isEmpty, pair.running == 0 { self.rest(peer, foundEqual: false, &context) }
    }

    private mutating func more(
        after count: Int, _ name: ExchangeName, _ context: inout NodeContext
    ) -> SketchReplyMessage {
        guard let source = sources[name], count <= source.sent else { return .gone }
        extend(name, &context)
        return symbols(after: count, theirs: source.entries.count, expected: 0, name, &context)
    }

    /// Returns the next coded symbols, or the full entry list if that is smaller.
    private mutating func symbols(
        after count: Int, theirs: Int, expected: Int, _ name: ExchangeName,
        _ context: inout NodeContext
    ) -> SketchReplyMessage {
        guard let index = sources.index(forKey: name) else { return .gone }
        let entries = sources.values[index].entries
        switch ReconciliationPlan.next(
            ours: entries.count, theirs: theirs, sent: count, expected: expected)
        {
        case .list: return .list(entries.map(\.name))
        case .symbols(let total):
            return .symbols(
                sources.values[index].symbols(from: count, to: total),
                first: UInt32(count), entries: UInt32(entries.count))
        }
    }

    /// Handles the peer's reply in an exchange that this node initiated.
    mutating func onSketchReply(
        _ message: SketchReplyMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let name = ExchangeName(peer: peer, number: request)
        guard var exchange = exchanges[name], var decoder = exchange.decoder else { return }
        extend(name, &context)
        if message == .equal {
            confirm(exchange.partitions, upTo: exchange.limit, by: peer, &context, &replica)
        }
        switch message {
        case .equal, .busy, .gone:
            exchanges[name]?.isKnownThere = false
            finish(name, &context, replica)
        case .list(let names):
            let entries = sources[name]?.entries.map(\.name) ?? []
            let parts = ReconciliationPlan.difference(entries, names.sorted())
            settle(name, ours: parts.ours, theirs: parts.theirs, &context, &replica)
        case .symbols(let symbols, let first, _):
            guard Int(first) == decoder.count, !symbols.isEmpty else { return }
            decoder.add(symbols)
            if decoder.isBroken { return finish(name, &context, replica) }
            if decoder.isComplete {
                return settle(name, ours: decoder.ours, theirs: decoder.theirs, &context, &replica)
            }
            exchange.decoder = decoder
            exchange.deadline = context.now.instant + context.timeouts.operation
            exchanges[name] = exchange
            send(SketchMessage.more(UInt32(decoder.count)), in: name, &context)
        }
    }

    /// Starts the record transfer once the set difference is known: offers the peer the entries
    /// that it lacks, and fetches the entries that this node lacks.
    private mutating func settle(
        _ name: ExchangeName, ours: [UInt64], theirs: [UInt64], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        context.metrics.repair.differences += UInt64(ours.count + theirs.count)
        let partitions = exchanges[name]?.partitions.count ?? 1
        update(name.peer) {
            $0.noteDifferences(ours.count + theirs.count, in: partitions)
        }
        if context.configuration.plantedBug == .absenceDeletes { drop(ours, name, &replica) }
        let offered = Array(ours.prefix(FetchMessage.most))
        exchanges[name]?.decoder = nil
        exchanges[name]?.offers = !offered.isEmpty
        exchanges[name]?.fetches = !theirs.isEmpty
        if !offered.isEmpty {
            send(OfferMessage(offered), in: name, &context)
        }
        if !theirs.isEmpty {
            let partitions = PartitionSet(exchanges[name]?.partitions ?? [])
            fetch(theirs, of: partitions, name, &context, replica)
        } else if offered.isEmpty {
            finish(name, &context, replica)
        }
    }

    /// Planted bug: deletes local records because the peer lacks them.
    private mutating func drop(
        _ names: [UInt64], _ name: ExchangeName, _ replica: inout LocalReplica
    ) {
        guard let source = sources[name] else { return }
        for entry in names.compactMap({ source.entry(named: $0) }) {
            guard let record = replica.store.find(entry, salt: source.salt)?.record else {
                continue
            }
            replica.removeWithoutTombstone(record, entry.hash)
        }
    }

    /// Ends an exchange that this node initiated, whether or not it succeeded.
    mutating func finish(
        _ name: ExchangeName, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let exchange = exchanges.removeValue(forKey: name) else { return }
        sources[name] = nil
        fetches[name] = nil
        if exchange.isKnownThere {
            send(FetchMessage.done, in: name, &context)
        }
        update(name.peer) { pair in
            pair.running = max(0, pair.running - 1)
            pair.result.add(exchange.result)
        }
        startExchanges(&context, replica)
        guard let pair = pairs[name.peer], pair.running == 0,
            case .reconciling(let left) = pair.stage, left.isEmpty
        else { return }
        // If either store is full, back off as if the replicas were in sync.
        rest(name.peer, foundEqual: pair.result == .noRoom, &context)
        // Compare again soon to verify the transfer.
        guard pair.result == .merged else { return }
        let soon = context.now.instant + context.configuration.repair.settling
        update(name.peer) { pair in
            pair.pace.hasten(soon)
            pair.due = pair.pace.next
        }
    }

    /// Extends the deadlines of an exchange that has made progress.
    mutating func extend(_ name: ExchangeName, _ context: inout NodeContext) {
        let deadline = context.now.instant + context.timeouts.operation
        exchanges[name]?.deadline = deadline
        fetches[name]?.deadline = deadline
        sources[name]?.deadline = deadline + context.timeouts.operation
    }

    /// Removes the snapshots, fetches and exchanges that have timed out.
    mutating func sweepExchanges(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        for name in sources.keys.sorted() where isOver(name, context.now.instant) {
            sources[name] = nil
        }
        for name in fetches.keys.sorted() where isStuck(name, context.now.instant) {
            fetches[name] = nil
        }
        for (name, exchange) in exchanges.sorted(by: { $0.key < $1.key })
        where exchange.deadline <= context.now.instant {
            finish(name, &context, replica)
        }
    }
}
