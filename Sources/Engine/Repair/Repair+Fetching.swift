import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Record transfer of an exchange. Each side pulls the records that it lacks, newest first. It
/// requests a page only after merging the previous one, and within the bandwidth limit (A2).
extension Repair {
    mutating func fetch(
        _ names: [UInt64], of partitions: PartitionSet, _ name: ExchangeName,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        fetches[name] = RepairFetch(
            names: names, partitions: partitions,
            deadline: context.now.instant + context.timeouts.operation)
        fetchMore(isFirst: true, name, &context, replica)
    }

    /// Requests the next page as soon as the bandwidth limit allows.
    private mutating func fetchMore(
        isFirst: Bool, _ name: ExchangeName, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        fetches[name]?.isFirst = isFirst
        guard budget.ready <= context.now.instant else {
            fetches[name]?.isWaiting = true
            return context.timers.add(.fetch(name), due: budget.ready)
        }
        sendFetch(name, &context, replica)
    }

    mutating func fetchDue(
        _ name: ExchangeName, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let fetch = fetches[name], fetch.isWaiting else { return }
        guard budget.ready <= context.now.instant else {
            return context.timers.add(.fetch(name), due: budget.ready)
        }
        sendFetch(name, &context, replica)
    }

    private mutating func sendFetch(
        _ name: ExchangeName, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard var fetch = fetches[name] else { return }
        var message = FetchMessage.next
        if fetch.isFirst {
            message = .first(
                Array(fetch.names.prefix(FetchMessage.most)),
                MarkList(fetch.partitions.elements, in: replica.fenceTable))
            fetch.names.removeFirst(min(fetch.names.count, FetchMessage.most))
        }
        fetch.isWaiting = false
        fetches[name] = fetch
        extend(name, &context)
        send(message, in: name, &context)
    }

    /// Starts fetching the entries that the initiator of an exchange offers.
    mutating func onOffer(
        _ message: OfferMessage, _ request: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        let name = ExchangeName(peer: peer, number: request)
        guard let source = sources[name], fetches[name] == nil,
            exchanges[name] == nil, !message.names.isEmpty
        else { return }
        fetch(message.names, of: source.partitions, name, &context, replica)
    }

    /// Serves a page of records to the peer, or handles the end of its fetch or of the exchange.
    mutating func onFetch(
        _ message: FetchMessage, _ request: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let name = ExchangeName(peer: peer, number: request)
        switch message {
        case .done:
            sources[name] = nil
            fetches[name] = nil
            return
        case .ended(let result):
            exchanges[name]?.result.add(result)
            exchanges[name]?.offers = false
            return finishIfDone(name, &context, replica)
        case .first(let names, let marks):
            // Adopt the peer's purge horizons before reading any records from the store.
            replica.learn(marks, &context)
            sources[name]?.want(names)
        case .next: break
        }
        guard sources[name] != nil else {
            return answer(.gone, [], name, &context, replica)
        }
        extend(name, &context)
        let records = nextPage(name, &context, &replica)
        let isLast = sources[name]?.hasWanted == false
        answer(isLast ? .last : .page, records, name, &context, replica)
    }

    private mutating func answer(
        _ status: FetchReplyMessage.Status, _ records: [UInt8], _ name: ExchangeName,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        context.metrics.repair.sentBytes += UInt64(records.count)
        let marks = MarkList(sources[name]?.partitions.elements ?? [], in: replica.fenceTable)
        let body = FetchReplyMessage(status, marks).encoded(with: records)
        _ = context.send(.fetchReply, name.number, body, to: name.peer)
    }

    /// Encodes one page of the requested records that still exist. The first record is included
    /// even if it exceeds the page size.
    private mutating func nextPage(
        _ name: ExchangeName, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> [UInt8] {
        var records: [UInt8] = []
        guard let salt = sources[name]?.salt else { return records }
        let most = min(Self.pageBytes, max(4096, context.configuration.repair.bandwidth / 4))
        if replica.store.hasColdValues {
            // Prefetch the page's cold values, so that the disk reads run in parallel.
            for entry in sources[name]?.soonWanted ?? [] {
                replica.store.find(entry, salt: salt)?.fetch()
            }
        }
        var damaged: [Key] = []
        defer { replica.drop(damaged, &context) }
        while let entry = sources[name]?.nextWanted() {
            guard let record = replica.store.find(entry, salt: salt) else { continue }
            guard record.isWholeSound else {
                damaged.append(Key(Array(record.key)))
                continue
            }
            if !records.isEmpty, records.count + record.size > most {
                sources[name]?.unwant(entry)
                break
            }
            records.append(contentsOf: record.encoded)
        }
        return records
    }

    /// Merges a received page of records, then requests the next page or ends the fetch.
    mutating func onFetchReply(
        _ body: UnsafeRawBufferPointer, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let name = ExchangeName(peer: peer, number: request)
        guard let fetch = fetches[name], !fetch.isWaiting,
            let (message, records) = FetchReplyMessage.decode(body)
        else { return }
        budget.spend(records.count, now: context.now.instant)
        context.metrics.repair.receivedBytes += UInt64(records.count)
        replica.learn(message.marks, &context)
        guard
            let merged = replica.mergeCopies(
                records, from: message.marks, accepts: { fetch.partitions.contains($0) }, &context)
        else {
            context.metrics.invalidFrames += 1
            return endFetch(name, &context, replica)
        }
        context.metrics.repair.applied += UInt64(merged.accepted)
        context.sendDecisions(merged.decisions, to: name.peer)
        fetches[name]?.result.add(merged.result)
        // The store is full, so the remaining records would be rejected too.
        if merged.result == .noRoom { return endFetch(name, &context, replica) }
        switch message.status {
        case .page: fetchMore(isFirst: false, name, &context, replica)
        case .last where !fetch.names.isEmpty: fetchMore(isFirst: true, name, &context, replica)
        case .last, .gone: endFetch(name, &context, replica)
        }
    }

    private mutating func endFetch(
        _ name: ExchangeName, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let result = fetches.removeValue(forKey: name)?.result ?? .nothing
        guard exchanges[name] != nil else {
            // The peer initiated the exchange and is waiting for the result.
            send(FetchMessage.ended(result), in: name, &context)
            return
        }
        exchanges[name]?.result.add(result)
        exchanges[name]?.fetches = false
        finishIfDone(name, &context, replica)
    }

    private mutating func finishIfDone(
        _ name: ExchangeName, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let exchange = exchanges[name], exchange.decoder == nil, !exchange.fetches,
            !exchange.offers
        else { return }
        finish(name, &context, replica)
    }
}
