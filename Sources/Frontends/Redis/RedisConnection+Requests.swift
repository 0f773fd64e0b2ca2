import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineEngine
import GrepvineQueries
import GrepvineReplication
import GrepvineServices
import GrepvineStorage
import GrepvineTransport

/// Sends the requests of a command to the node, and follow-up requests when a response is partial.
extension RedisConnection {
    /// Reserves a command's reply and sends as many of its requests as back-pressure allows. Even
    /// immediate responses are delivered later, as effects.
    func submit(
        _ pendingCommand: PendingCommand, _ arguments: RESPArguments, node: inout Node,
        output: borrowing IOBuffer
    ) {
        var pendingCommand = pendingCommand
        pendingCommand.firstRequestNumber = queue.nextNumber
        if !begin(&pendingCommand, arguments, node: &node, output: output) {
            self.pendingCommand = pendingCommand
        }
    }

    /// Sends the remaining requests of the pending command, if there is one. Returns false if the
    /// connection cannot process further input yet.
    func resumePendingCommand(_ input: inout IOBuffer, node: inout Node, output: inout IOBuffer)
        -> Bool
    {
        guard var pendingCommand else { return true }
        self.pendingCommand = nil
        queue.isSuppressed = !replySuppression.isNone
        defer { queue.isSuppressed = false }
        let start = UnsafeRawPointer(input.readable.baseAddress!)
        let outer = node.context.enter(submittingSpan)
        let isFullySent = pendingCommand.argumentRanges.withUnsafeBufferPointer { ranges in
            begin(&pendingCommand, RESPArguments(of: start, ranges), node: &node, output: output)
        }
        node.context.enter(outer)
        guard isFullySent else {
            self.pendingCommand = pendingCommand
            return false
        }
        if let timer = pendingCommand.timer { attach(timer) }
        finishSubmission()
        input.consume(pendingCommand.length)
        if case .nextCommand = replySuppression { replySuppression = .none }
        queue.isSuppressed = false
        if !deferredPushes.isEmpty { releasePushes(&output) }
        flush(&output, node: &node)
        return !isClosing
    }

    /// Sends the command's requests to the node. Returns true once all are sent, or false if
    /// back-pressure applies first. The size of a reply is not limited, but a client that does not
    /// read its output cannot start more requests (rule W6).
    private func begin(
        _ pendingCommand: inout PendingCommand, _ arguments: RESPArguments, node: inout Node,
        output: borrowing IOBuffer
    ) -> Bool {
        if !holdsChunkedReads, case .readCommand = pendingCommand.format {
            holdsChunkedReads = true
            node.context.replies.holdChunkedReads(of: self.id)
        }
        var hashed = 0..<0
        let mustYield =
            node.context.slice.isOver && !isQuick(pendingCommand, arguments, node)
            || node.pubSub.isBacklogged && mayPublish(pendingCommand)
        while pendingCommand.sentCount < pendingCommand.requestCount {
            if pendingCommand.hasFailed {
                queue.abandonCommand(pendingCommand.format, state.version)
                return true
            }
            guard queue.hasCapacity, !output.isBacklogged else {
                return false
            }
            guard !mustWaitForEarlierCommands(pendingCommand) else { return false }
            guard node.canAcceptRequests, !mustYield else {
                isThrottled = true
                return false
            }
            let id = RequestID(session: self.id, number: queue.nextNumber)
            if pendingCommand.isBarrier { barrierRequest = id.number }
            let index = pendingCommand.sentCount
            pendingCommand.sentCount += 1
            if node.replica.store.hasLargeRecords,
                case .readCommand(_, let key) = pendingCommand.format
            {
                let length = node.replica.valueLength(of: key, Partition(of: key))
                node.context.slice.charge(bytes: length)
            }
            if pendingCommand.isRead, !state.cachesReply,
                beginRead(index, of: pendingCommand, arguments, hashed: &hashed, node: &node)
            {
                continue
            }
            switch pendingCommand.requestKind {
            case .scan(let keyScan): begin(keyScan, id, node: &node)
            case .grep(let query, let timeout):
                queue.append(pendingCommand.format, state.version)
                node.handle(.request(.grep(query), id, deadline: timeout), at: node.now)
            case .publish(let prefix):
                lastPublish = id.number
                queue.append(pendingCommand.format, state.version)
                node.pubSub.publish(
                    Array(arguments[2]), to: prefix + Array(arguments[1]), id, &node.context)
            case .transaction(let transaction):
                let transaction = onBehalfOfClient(transaction)
                transactions[id.number] = transaction
                queue.append(pendingCommand.format, state.version)
                node.run(transaction, id)
            case .flushDatabase:
                queue.append(pendingCommand.format, state.version)
                beginFlush(id, node: &node)
            case .watch:
                queue.append(
                    pendingCommand.format, state.version,
                    isLast: pendingCommand.sentCount == pendingCommand.requestCount,
                    size: node.expectedBytes(arguments[index + 1]))
                node.watch(Key(Array(arguments[index + 1])), id)
            default:
                var (request, size) = request(pendingCommand.requestKind, index, arguments, node)
                if case .atomic(let key, let command) = request {
                    size = max(size, node.expectedReplySize(of: command, on: key))
                    let work = node.replica.workSize(of: command, on: key)
                    if work > 0 {
                        node.context.replies.sessionsWithoutDeadlines.insert(self.id)
                        if node.isKeyIdle(arguments[1], for: self.id) { size = max(size, work) }
                    }
                    if command.isScript { singleKeyScript = (id.number, key, command) }
                }
                queue.append(
                    pendingCommand.format, state.version,
                    isLast: pendingCommand.sentCount == pendingCommand.requestCount, size: size)
                if state.tracking != nil { request = tracked(request, id, node: &node) }
                node.handle(.request(request, id, deadline: nil), at: node.now)
            }
        }
        return true
    }

    private func mayPublish(_ command: PendingCommand) -> Bool {
        switch command.requestKind {
        case .publish: return true
        case .transaction(let transaction):
            if case .command = transaction.body { return false }
            return true
        default: return false
        }
    }

    /// Returns whether a command accesses one small value, so that it needs no `TimeSlice`.
    private func isQuick(
        _ command: PendingCommand, _ arguments: RESPArguments, _ node: borrowing Node
    ) -> Bool {
        switch command.requestKind {
        case .atomic(let atomic, let key):
            return !node.replica.mayBeSlow(atomic, on: Key(Array(arguments[key])))
        case .set(let options): return arguments[options.valueIndex].count <= TimeSlice.quickSize
        case .get where command.requestCount == 1:
            return node.expectedBytes(arguments[1]) <= TimeSlice.quickSize
        default: return false
        }
    }

    /// Returns the transaction with the client's rights and its tracking of keys.
    func onBehalfOfClient(_ transaction: Transaction) -> Transaction {
        var transaction = transaction
        transaction.permissions = TransactionPermissions(
            user: caller.name, rights: caller.permissions)
        if state.tracking != nil {
            transaction.tracking = state.cachesReply ? .readsAndWrites : .writes
        }
        return transaction
    }

    private func mustWaitForEarlierCommands(_ command: PendingCommand) -> Bool {
        guard command.waitsForEarlierCommands, command.sentCount == 0, !queue.isEmpty else {
            return false
        }
        // Consecutive messages are pipelined. The previous one has already waited for the commands
        // before it, and each peer receives messages in the order in which they were sent.
        guard case .publish = command.requestKind else { return true }
        return lastPublish != queue.nextNumber &- 1
    }

    /// Builds request `index` of a command. Also returns the number of bytes that it is expected to
    /// hold while in flight.
    private func request(
        _ requestKind: PendingCommand.RequestKind, _ index: Int, _ arguments: RESPArguments,
        _ node: borrowing Node
    ) -> (Request, Int) {
        switch requestKind {
        case .atomic(let atomicCommand, let position):
            return atomicRequest(atomicCommand, on: arguments[position], node)
        case .set(let options):
            let value = arguments[options.valueIndex]
            return (
                .set(
                    Key(Array(arguments[1])), value: Array(value), .bytes, options.expiration,
                    state.writeLevel), value.count
            )
        case .setPair:
            let value = arguments[index * 2 + 2]
            return (
                .set(
                    Key(Array(arguments[index * 2 + 1])), value: Array(value), .bytes, .never,
                    state.writeLevel), value.count
            )
        case .flush, .flushDatabase, .watch, .transaction, .scan, .grep, .publish:
            return (.flush, 0)
        case .get, .delete: break
        }
        let key = Key(Array(arguments[index + 1]))
        let size = node.expectedBytes(arguments[index + 1])
        switch requestKind {
        case .delete: return (.delete(key, state.writeLevel), size)
        default: return (.get(key, state.readLevel), size)
        }
    }

    private func atomicRequest(
        _ atomicCommand: AtomicCommand, on key: UnsafeRawBufferPointer, _ node: borrowing Node
    ) -> (Request, Int) {
        // Estimate the bytes held in flight, for back-pressure. A command queued behind others on
        // the same key is batched with them, so the stored value's size is not counted again.
        let startsImmediately = node.isKeyIdle(key, for: id)
        return (
            .atomic(Key(Array(key)), atomicCommand),
            startsImmediately
                ? max(atomicCommand.size, node.expectedBytes(key)) : atomicCommand.size
        )
    }

    /// Starts a key scan or count. SCAN fetches one page; the other commands collect pages as
    /// needed.
    private func begin(_ keyScan: KeyScan, _ request: RequestID, node: inout Node) {
        queue.append(keyScan.format, state.version)
        if let collector = KeyCollector(keyScan) {
            let limit = collector.isScopedPage ? KeyScan.keysPerPage : keyScan.limit
            return requestPage(for: collector, from: keyScan.cursor, limit: limit, request, &node)
        }
        if case .keyCount = keyScan.format {
            return node.keyspaceQueries.count(request, &node.context, node.replica)
        }
        node.keyspaceQueries.scan(
            from: keyScan.cursor, limit: keyScan.limit, kind: keyScan.filter.kind,
            prefixes: keyScan.filter.prefixes, coversMoved: true, request, &node.context,
            node.replica)
    }

    private func requestPage(
        for collector: KeyCollector, from cursor: UInt64, limit: Int = KeyScan.keysPerPage,
        _ request: RequestID, _ node: inout Node
    ) {
        keyCollectors[request.number] = collector
        if case .listing(let selection) = collector.goal {
            return node.listAtQuorum(selection, prefixes: collector.prefixes, from: cursor, request)
        }
        node.keyspaceQueries.scan(
            from: cursor, limit: limit, kind: collector.filter.kind,
            prefixes: collector.prefixes, coversMoved: collector.isScopedPage,
            isSinglePartition: collector.isScopedPage, request,
            &node.context, node.replica)
    }

    /// Adds a page of keys to the scan of request `number`. Returns true if the request needs
    /// another page or resumes its transaction; otherwise `page` holds the final result.
    func collect(_ page: inout KeyspaceQueryResult, _ number: UInt64, node: inout Node) -> Bool {
        guard var collector = keyCollectors.removeValue(forKey: number) else { return false }
        collector.add(page)
        let request = RequestID(session: id, number: number)
        let holder = MemoryHolder(.listings, request)
        guard collector.isWaiting || collector.needsNextPage(after: page) else {
            node.context.budget.release(holder)
            if case .listing(let selection) = collector.goal, var transaction = transactions[number]
            {
                guard !collector.isFull else {
                    node.context.effects.append(
                        .reply(.failure(KeyCollector.replyTooLarge), request))
                    return true
                }
                transaction.listings[selection] = collector.keys
                transactions[number] = transaction
                node.run(transaction, request)
                return true
            }
            page.keys = collector.keys
            if case .randomKey = collector.goal, !page.keys.isEmpty {
                let position =
                    node.keyspaceQueries.randomNumber(&node.context) % UInt64(page.keys.count)
                page.keys = [page.keys[Int(position)]]
            }
            page.count =
                collector.isFull ? KeyspaceQueryResult.rejected.count : UInt64(collector.count)
            return false
        }
        // The end of a wait arrives as an empty page.
        collector.isWaiting = !node.context.reserve(
            collector.footprint, for: holder,
            then: .effect(.keys(KeyspaceQueryResult(cursor: page.cursor), request)))
        keyCollectors[number] = collector
        if !collector.isWaiting { requestPage(for: collector, from: page.cursor, request, &node) }
        return true
    }

    /// Lists keys on behalf of a transaction, which is rerun when the listing is complete.
    package func scanKeys(_ selection: KeySelection, for number: UInt64, node: inout Node) {
        let collector = KeyCollector(KeyFilter(selection), goal: .listing(selection))
        requestPage(for: collector, from: 0, RequestID(session: id, number: number), &node)
    }

    /// Resubmits request `number` as a transaction if it is a single-key script that its proposer
    /// has declined. Returns false if the response is final.
    func continueScript(_ response: Response, _ number: UInt64, node: inout Node) -> Bool {
        guard singleKeyScript?.number == number, let (_, key, command) = singleKeyScript.take(),
            case .atomic(.error(ScriptError.needsTransaction, _), _) = response
        else { return false }
        let arguments = Array(command.arguments[2...])
        let script = Transaction(
            .script(command.arguments[1], keys: [key.bytes], arguments: arguments))
        transactions[number] = script
        node.run(script, RequestID(session: id, number: number))
        return true
    }

    /// Retries a read as an atomic command if it needs chunks that `entry` does not contain, as
    /// happens just after a collection was split into chunks. Returns true if it retried.
    func retryIfChunked(of entry: Entry, _ number: UInt64, node: inout Node) -> Bool {
        var retry: Request?
        if let (atomicCommand, key) = queue.pendingRead(number) {
            var value: StoredValue? = StoredValue(entry)
            _ = encoder.result(of: atomicCommand, on: &value)
            if value?.missingChunks.isEmpty == false {
                node.recordChunkedKey(key)
                retry = .atomic(key, atomicCommand)
            }
        }
        node.continueChunkedRead(RequestID(session: id, number: number), with: retry)
        return retry != nil
    }

    /// Maximum total size of one connection's buffered GREP replies, in bytes.
    private static let maxGrepBytes = 16 << 20

    /// Buffers a batch of grep hits and requests the next one, until the summary arrives. Cancels
    /// the search if the buffer is full.
    func collect(_ batch: GrepBatch, _ number: UInt64, node: inout Node, output: inout IOBuffer) {
        guard let grep = queue.pendingGrep(number) else { return }
        let (before, wasTruncated) = (grep.size, grep.isTruncated)
        let hasCapacity = grep.add(
            batch.hits, capacity: Self.maxGrepBytes - grepBytes, isOnlyBuffer: grepBytes == before)
        grepBytes += grep.size - before
        if grep.isTruncated, !wasTruncated { node.context.metrics.grep.repliesTruncated += 1 }
        if let summary = batch.summary {
            grepBytes -= grep.size
            grep.finish(summary, capacity: Self.maxGrepBytes - grepBytes, now: node.now.instant) {
                node.greps.cursor(at: $0, of: grep.query, node.context)
            }
            grepBytes += grep.size
            _ = queue.receive(.response(.hits(GrepBatch(stream: 0, hits: []))), number)
            return flush(&output, node: &node)
        }
        if !batch.hits.isEmpty {
            node.greps.streams[batch.stream]?.collectedBytes = max(grep.size, grep.hits.memory)
        }
        let next: Request =
            hasCapacity ? .grepNext(stream: batch.stream) : .grepCancel(stream: batch.stream)
        node.handle(
            .request(next, RequestID(session: id, number: number), deadline: nil), at: node.now)
    }
}
