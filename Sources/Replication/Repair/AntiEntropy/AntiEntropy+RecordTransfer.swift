package import GrepvineDistCore
import GrepvineStorage

/// Record transfer of an exchange. Each side pulls the records that it lacks, newest first. It
/// requests a page only after merging the previous one, and within the bandwidth limit (rule A2).
extension AntiEntropy {
    mutating func fetch(
        _ entryIDs: [UInt64], of partitions: PartitionSet, _ id: AntiEntropyExchangeID,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        fetches[id] = AntiEntropyFetch(
            entryIDs: entryIDs, partitions: partitions,
            deadline: context.now.instant + context.timeouts.operation)
        fetchMore(isFirst: true, id, &context, replica)
    }

    /// Requests the next page as soon as the bandwidth limit allows.
    private mutating func fetchMore(
        isFirst: Bool, _ id: AntiEntropyExchangeID, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        fetches[id]?.startsNewBatch = isFirst
        guard rateLimiter.readyAt <= context.now.instant else {
            fetches[id]?.isRateLimited = true
            return context.timers.add(.fetch(id), due: rateLimiter.readyAt)
        }
        sendFetch(id, &context, replica)
    }

    package mutating func resumeFetch(
        _ id: AntiEntropyExchangeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let fetch = fetches[id], fetch.isRateLimited else { return }
        guard rateLimiter.readyAt <= context.now.instant else {
            return context.timers.add(.fetch(id), due: rateLimiter.readyAt)
        }
        sendFetch(id, &context, replica)
    }

    private mutating func sendFetch(
        _ id: AntiEntropyExchangeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard var fetch = fetches[id] else { return }
        var message = AntiEntropyFetchMessage.next
        if fetch.startsNewBatch {
            message = .first(
                Array(fetch.entryIDs.prefix(AntiEntropyFetchMessage.maxEntries)),
                HorizonList(fetch.partitions.elements, in: replica.horizons))
            fetch.entryIDs.removeFirst(
                min(fetch.entryIDs.count, AntiEntropyFetchMessage.maxEntries))
        }
        fetch.isRateLimited = false
        fetches[id] = fetch
        extendDeadlines(id, &context)
        send(message, in: id, &context)
    }

    /// Starts fetching the entries that the initiator of an exchange offers.
    package mutating func handleOffer(
        _ message: AntiEntropyOfferMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: request)
        guard let snapshot = snapshots[id], fetches[id] == nil,
            exchanges[id] == nil, !message.entryIDs.isEmpty
        else { return }
        fetch(message.entryIDs, of: snapshot.partitions, id, &context, replica)
    }

    /// Serves a page of records to the peer, or handles the end of its fetch or of the exchange.
    package mutating func handleFetch(
        _ message: AntiEntropyFetchMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: request)
        switch message {
        case .done:
            snapshots[id] = nil
            fetches[id] = nil
            return
        case .ended(let result):
            exchanges[id]?.result.combine(result)
            exchanges[id]?.isOffering = false
            return finishIfDone(id, &context, replica)
        case .first(let entryIDs, let horizons):
            // Adopt the peer's purge horizons before reading any records from the store.
            replica.adoptHorizon(horizons, &context)
            snapshots[id]?.setRequested(entryIDs)
        case .next: break
        }
        guard snapshots[id] != nil else {
            return sendPage(.unknownExchange, [], id, &context, replica)
        }
        extendDeadlines(id, &context)
        let records = nextPage(id, &context, &replica)
        let isLast = snapshots[id]?.hasRequested == false
        sendPage(isLast ? .last : .page, records, id, &context, replica)
    }

    private mutating func sendPage(
        _ status: AntiEntropyFetchReplyMessage.Status, _ records: [UInt8],
        _ id: AntiEntropyExchangeID,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        context.metrics.antiEntropy.sentBytes += UInt64(records.count)
        let horizons = HorizonList(snapshots[id]?.partitions.elements ?? [], in: replica.horizons)
        let body = AntiEntropyFetchReplyMessage(status, horizons).encoded(with: records)
        _ = context.send(.fetchReply, id.number, body, to: id.peer)
    }

    /// Encodes one page of the requested records that still exist. The first record is included
    /// even if it exceeds the page size.
    private mutating func nextPage(
        _ id: AntiEntropyExchangeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> [UInt8] {
        var records: [UInt8] = []
        guard let salt = snapshots[id]?.salt else { return records }
        let maxBytes = min(Self.pageBytes, max(4096, context.configuration.repair.bandwidth / 4))
        if replica.store.hasColdValues {
            // Prefetch the page's cold values, so that the disk reads run in parallel.
            for entry in snapshots[id]?.upcomingRequested ?? [] {
                replica.store.find(entry, salt: salt)?.fetch()
            }
        }
        var corrupt: [Key] = []
        defer { replica.dropCorrupt(corrupt, &context) }
        while let entry = snapshots[id]?.popRequested() {
            guard let stored = replica.store.find(entry, salt: salt) else { continue }
            guard let record = replica.store.original(of: stored) else {
                corrupt.append(Key(Array(stored.key)))
                continue
            }
            if !records.isEmpty, records.count + record.size > maxBytes {
                snapshots[id]?.requeue(entry)
                break
            }
            records.append(contentsOf: record.encoded)
        }
        return records
    }

    /// Merges a received page of records, then requests the next page or ends the fetch.
    package mutating func handleFetchReply(
        _ body: UnsafeRawBufferPointer, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: request)
        guard let fetch = fetches[id], !fetch.isRateLimited,
            let (message, records) = AntiEntropyFetchReplyMessage.decode(body)
        else { return }
        rateLimiter.spend(records.count, now: context.now.instant)
        context.metrics.antiEntropy.receivedBytes += UInt64(records.count)
        // A former owner's page may hold a write that was reported as not applied since (rule C6).
        guard let topology = context.topology,
            fetch.partitions.elements.allSatisfy({ topology.isOwner(peer, of: $0) })
        else { return endFetch(id, &context, replica) }
        replica.adoptHorizon(message.horizons, &context)
        guard
            let merged = replica.mergeCopies(
                records, from: message.horizons, accepts: { fetch.partitions.contains($0) },
                &context)
        else {
            context.metrics.invalidFrames += 1
            return endFetch(id, &context, replica)
        }
        context.metrics.antiEntropy.applied += UInt64(merged.accepted)
        context.sendEvictionNotices(merged.evictionNotices, to: id.peer)
        fetches[id]?.result.combine(merged.result)
        // The store is full, so the remaining records would be rejected too.
        if merged.result == .storeFull { return endFetch(id, &context, replica) }
        switch message.status {
        case .page: fetchMore(isFirst: false, id, &context, replica)
        case .last where !fetch.entryIDs.isEmpty: fetchMore(isFirst: true, id, &context, replica)
        case .last, .unknownExchange: endFetch(id, &context, replica)
        }
    }

    private mutating func endFetch(
        _ id: AntiEntropyExchangeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let result = fetches.removeValue(forKey: id)?.result ?? .unchanged
        guard exchanges[id] != nil else {
            // The peer initiated the exchange and is waiting for the result.
            send(AntiEntropyFetchMessage.ended(result), in: id, &context)
            return
        }
        exchanges[id]?.result.combine(result)
        exchanges[id]?.isFetching = false
        finishIfDone(id, &context, replica)
    }

    private mutating func finishIfDone(
        _ id: AntiEntropyExchangeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let exchange = exchanges[id], exchange.decoder == nil, !exchange.isFetching,
            !exchange.isOffering
        else { return }
        finish(id, &context, replica)
    }
}
