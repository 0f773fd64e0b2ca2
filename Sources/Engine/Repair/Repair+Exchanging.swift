import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Reconciliation of partitions that differ: coded symbols or a list, until this node knows what
/// each side lacks (A2).
extension Repair {
    /// Begins as many exchanges as may run. Peers take turns.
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

    /// As many of the first partitions as make one exchange.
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

    /// What this node holds of partitions, ascending by name.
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

    /// Sends a message of an exchange, and counts its bytes.
    func send<Message: DecodedMessage>(
        _ message: Message, in name: ExchangeName, _ context: inout NodeContext
    ) {
        let body = message.encoded()
        context.metrics.repair.sketchedBytes += UInt64(FrameHeader.size + body.count)
        _ = context.send(Message.kind, name.number, body, to: name.peer)
    }

    /// A co-owner begins an exchange, or wants more symbols.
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

    /// Both hold the same of what is stamped up to a limit. What another node wrote before may have
    /// a later stamp, because its clock is ahead.
    private func confirm(
        _ partitions: [Partition], upTo limit: HybridClock, by peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard context.time.isKnown else { return }
        let age = context.now.wall - limit.wall + VersionClock.tolerance
        replica.confirm(partitions, by: peer, at: context.now.instant - age, context)
    }

    /// Leaves partitions to the peer: when both owners find a difference, only one reconciles it.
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

    /// The next symbols, or everything when that is shorter.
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

    /// The peer answers in an exchange that this node began.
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

    /// Both differences are known: the peer is told what it lacks, and this node fetches the rest.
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

    /// A fault on purpose.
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

    /// An exchange that this node began is over, well or not.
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
        // What one of the two has no room for is tried ever more rarely.
        rest(name.peer, foundEqual: pair.result == .noRoom, &context)
        // What was moved is checked soon.
        guard pair.result == .merged else { return }
        let soon = context.now.instant + context.configuration.repair.settling
        update(name.peer) { pair in
            pair.pace.hasten(soon)
            pair.due = pair.pace.next
        }
    }

    /// Something happens in an exchange, so it goes on.
    mutating func extend(_ name: ExchangeName, _ context: inout NodeContext) {
        let deadline = context.now.instant + context.timeouts.operation
        exchanges[name]?.deadline = deadline
        fetches[name]?.deadline = deadline
        sources[name]?.deadline = deadline + context.timeouts.operation
    }

    /// Forgets what nothing was heard of for too long.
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
