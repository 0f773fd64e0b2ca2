import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineEngine
package import GrepvineReplication
package import GrepvineServices
package import GrepvineStorage
package import GrepvineTransport

/// The server side of one Redis client connection. It does no I/O: it parses an input buffer, calls
/// the node and fills an output buffer.
///
/// The connection applies back-pressure and keeps replies in order. Apart from the fast path for
/// GET and SET, commands are implemented in `Commands/` and see only a `RedisCommandContext`.
///
/// Commands are parsed in batches, so that their keys can be prefetched before they execute. A
/// command that needs no other node is replied to immediately.
///
/// Hot properties are `@exclusivity(unchecked)`. This is safe because one thread runs the
/// connection and nothing that it calls re-enters it.
package final class RedisConnection {
    package let id: UInt64
    let address: String
    /// The remote end. The server sets it before the first input.
    package var origin: ConnectionOrigin
    /// The address of this node that the client connected to; nil if unknown.
    package var localAddress: Address?
    /// The connection's user and its rights. It has none until the first input arrives.
    @exclusivity(unchecked) package var caller: Caller
    @exclusivity(unchecked) var hasCaller = false
    @exclusivity(unchecked) var pendingLogin: PendingLogin?
    private let started: Instant
    /// Command statistics, shared by all Redis clients of the node.
    let commandStats: CommandMonitoring
    /// Index in `RESPCommandSpec.table` of the most recent command, for CLIENT LIST.
    @exclusivity(unchecked) private var lastCommand = 0
    @exclusivity(unchecked) var state = ClientState() { didSet { updateDispatchPath() } }
    @exclusivity(unchecked) var queue = ReplyQueue()
    /// The command at the head of the input, if some of its requests have not been sent yet.
    @exclusivity(unchecked) var pendingCommand: PendingCommand?
    /// Selects the commands whose replies are suppressed (CLIENT REPLY).
    var replySuppression = ReplySuppression.none {
        didSet {
            updateDispatchPath()
            queue.isSuppressed = queue.isSuppressed && !replySuppression.isNone
        }
    }
    /// True if the client's state rules out the fast path for GET and SET.
    @exclusivity(unchecked) private var needsGeneralPath: Bool
    private let allowsFastPath: Bool
    /// The number of a request that must complete before any later command starts.
    @exclusivity(unchecked) var barrierRequest: UInt64?
    /// Whether `ClientReplies.holdChunkedReads` has been called for this connection.
    @exclusivity(unchecked) var holdsChunkedReads = false
    /// The request number of the latest PUBLISH or SPUBLISH.
    var lastPublish: UInt64?
    /// Scripts and transactions in flight, by request number.
    @exclusivity(unchecked) var transactions: [UInt64: Transaction] = [:]
    /// The script that is in flight as an atomic command, if any.
    @exclusivity(unchecked) var singleKeyScript: (number: UInt64, key: Key, command: AtomicCommand)?
    /// The keys that each running scan has collected, by request number.
    @exclusivity(unchecked) var keyCollectors: [UInt64: KeyCollector] = [:]
    @exclusivity(unchecked) var databaseFlush: DatabaseFlush?
    @exclusivity(unchecked) var prefixedCommand = PrefixedCommand()
    /// The partial result of the oldest command, if only some of its keys have completed.
    @exclusivity(unchecked) var multiKeyResult = MultiKeyResult()
    /// True if the node had no capacity or no time for the next request. The caller must call
    /// `receive` again when it has both.
    @exclusivity(unchecked) package internal(set) var isThrottled = false
    /// Tracks the cold values that must be loaded from disk before the next commands run.
    @exclusivity(unchecked) package var coldValueWait = ColdValueWait()
    /// Total size of the buffered GREP replies in bytes.
    @exclusivity(unchecked) var grepBytes = 0
    /// When input was last processed. TTLs in replies are relative to this time.
    @exclusivity(unchecked) var lastInputTime: MonotonicAndWallTime
    /// The node's limit on the size of one reply, in bytes.
    @exclusivity(unchecked) var maxReplySize = Int.max
    /// The start time of the commands that are being executed.
    @exclusivity(unchecked) var readTime = Instant.start
    @exclusivity(unchecked) package var answered = AnsweredRequests(.redis) {
        RESPCommandSpec.table[$0].name
    }
    /// When input or a response from the node was last processed.
    @exclusivity(unchecked) var lastActivityTime: MonotonicAndWallTime
    @exclusivity(unchecked) package internal(set) var isClosing = false

    @exclusivity(unchecked) var batch = CommandBatch()
    /// Hashes of the next keys of the read command that is being submitted.
    @exclusivity(unchecked) var readKeys: [RecordStore.Prefetch] = []
    @exclusivity(unchecked) var ownWrites = OwnWrites()
    /// Whether the client has cached a key of another database under its prefixed name.
    var usesStoredNames = false
    /// Encoded push messages that wait for the end of a reply.
    @exclusivity(unchecked) var deferredPushes: [UInt8] = []
    /// The spans of the commands that have no reply yet, oldest first.
    @exclusivity(unchecked) var tracedCommands: [OpenSpan] = []
    /// Buffer for encoding a reply that must be queued behind earlier ones.
    var scratch = IOBuffer()

    package init(
        id: UInt64, address: String, limits: NodeLimits, commandStats: CommandMonitoring,
        now: MonotonicAndWallTime
    ) {
        self.id = id
        self.address = address
        origin = ConnectionOrigin(address: address)
        self.commandStats = commandStats
        caller = Caller(origin: ConnectionOrigin(address: address), session: id)
        started = now.instant
        (allowsFastPath, needsGeneralPath) = (limits.allowsFastPath, !limits.allowsFastPath)
        (lastInputTime, lastActivityTime) = (now, now)
    }

    package var wantsInput: Bool {
        !isClosing && !isThrottled && queue.hasCapacity && !isWaitingForBarrier
            && !coldValueWait.isWaiting
            && (pendingCommand?.waitsForEarlierCommands != true || queue.isEmpty)
    }

    /// True while a command that must complete before any later command starts is waiting for its
    /// reply.
    private var isWaitingForBarrier: Bool { barrierRequest != nil && !queue.isEmpty }

    /// True if the client is blocked in a command such as BLPOP.
    package var isBlocked: Bool { barrierRequest.flatMap { transactions[$0]?.blockTimeout } != nil }

    /// True while later commands wait for one that may take long: a blocking command or a GREP.
    package var isInLongCommand: Bool { isBlocked || isWaitingForBarrier && waitsForGrep }

    package var isIdle: Bool { queue.isEmpty && pendingCommand == nil && !coldValueWait.isWaiting }

    /// True if a command has started but is not fully submitted.
    package var isMidCommand: Bool { pendingCommand != nil }

    /// True while a GREP is running. A client that half-closes its connection may have stopped
    /// waiting for the reply, while the search still occupies other nodes.
    package var waitsForGrep: Bool { queue.waitsForGrep }

    /// Maximum input size in bytes that `prepare` parses ahead of time. Longer input is a pipeline
    /// or a large value.
    private static let maxPreparedInput = 512

    /// Parses a short input ahead of time and adds its key to `prefetches`, so that the caller can
    /// prefetch for many connections at once. `receive` must be called before the input changes.
    ///
    /// Returns false if nothing was parsed, as for a long input. A pipeline is prefetched as its
    /// own batch, because prefetching for many pipelines would overflow the CPU caches.
    package func prepare(
        _ input: borrowing IOBuffer, node: borrowing Node, output: borrowing IOBuffer,
        into prefetches: inout [RecordStore.Prefetch]
    ) -> Bool {
        guard input.count <= Self.maxPreparedInput, wantsInput, caller.isAuthenticated,
            !output.isBacklogged,
            pendingCommand == nil, !batch.isSkipping
        else { return false }
        batch.prepare(input.readable, readLevel: state.readLevel, node, into: &prefetches)
        return true
    }

    /// Executes complete commands from `input` until none is left or back-pressure applies.
    package func receive(_ input: inout IOBuffer, node: inout Node, output: inout IOBuffer) {
        defer { node.endBatch() }
        (lastInputTime, lastActivityTime) = (node.now, node.now)
        if maxReplySize == .max { maxReplySize = node.context.limits.maxReplySize }
        readTime = coldValueWait.readTime(now: node.now.instant)
        (isThrottled, queue.maxBytes) = (false, 8 * output.highWaterMark)
        if !hasCaller { openCaller(node: &node) }
        if isMidCommand, !resumePendingCommand(&input, node: &node, output: &output) { return }
        var ahead = batch.takePrepared(if: wantsInput && !output.isBacklogged)
        var batches = 0
        while wantsInput, !output.isBacklogged {
            if output.count >= Self.maxOutputBeforeLogin, !caller.isAuthenticated {
                isClosing = true
                return
            }
            if ahead == nil, !skipRejectedCommand(&input, &output) { return }
            let parsedBatch =
                ahead
                ?? batch.parse(
                    input.readable, isAuthenticated: caller.isAuthenticated,
                    readLevel: state.readLevel, node)
            ahead = nil
            if node.replica.store.hasColdValues, startColdValueWait(input.readable.first, node) {
                return
            }
            var consumed = 0
            for (position, parsed) in batch.commands.enumerated()
            where !isClosing && !output.isBacklogged {
                if parsed.kind != .get, parsed.kind != .set {
                    node.isBatching =
                        position + 1 < batch.commands.count
                        ? batch.commands[position + 1].hash == parsed.hash
                        : !parsedBatch.isExhausted
                }
                let isTraced =
                    node.context.advanceSampleCountdown() && beginSpan(of: parsed, node: &node)
                execute(parsed, node: &node, output: &output)
                if isTraced { leaveSpan(node: &node) }
                if pendingCommand != nil {
                    // The command must be at the head of the input, also after empty lines.
                    consumed = parsed.end - parsed.command.length
                    break
                }
                consumed = parsed.end
                if prefixedCommand.encoded != nil || isWaitingForBarrier { break }
            }
            let isBatchDone = isClosing || consumed == batch.commands.last?.end ?? 0
            batch.finish()
            if let command = prefixedCommand.encoded {
                prefixedCommand.encoded = nil
                // The command counts towards sampling when it is executed with its prefix.
                node.context.sampler.countdown &+= 1
                batch.discard()
                input.consume(consumed)
                input.prepend(command)
                continue
            }
            guard isBatchDone else {
                // Commands that were parsed but not executed stay in the input and are parsed
                // again.
                batch.discard()
                return input.consume(consumed)
            }
            input.consume(parsedBatch.length)
            if let violation = parsedBatch.limitViolation { reject(violation, node, &output) }
            if let error = parsedBatch.error { closeWithError(error, &output) }
            if parsedBatch.isHTTP {
                node.context.warn("http-to-redis-port", ["address": .text(address)])
                isClosing = true
            }
            if parsedBatch.isExhausted { return }
            // Quick commands may exceed the time slice by a few batches.
            batches += 1
            if batches >= 16, !input.isEmpty, node.context.slice.isOver { isThrottled = true }
        }
    }

    /// Returns true if the batch must wait for cold values, in which case it is discarded and
    /// parsed again later. An inline command never waits, because it cannot be parsed twice.
    private func startColdValueWait(_ first: UInt8?, _ node: borrowing Node) -> Bool {
        guard first == UInt8(ascii: "*"), coldValueWait.shouldCheck(), mayRunBatch(),
            coldValueWait.begin(
                node.replica.store.nonResidentValues(of: batch.keyHashes(node)),
                at: node.now.instant)
        else { return false }
        batch.discard()
        return true
    }

    /// Discards the remaining bytes of an oversized command. Returns false while more of them are
    /// expected.
    private func skipRejectedCommand(_ input: inout IOBuffer, _ output: inout IOBuffer) -> Bool {
        guard batch.isSkipping else { return true }
        do throws(RESPProtocolError) {
            input.consume(try batch.skip(over: input.readable))
        } catch {
            closeWithError(error, &output)
        }
        return !batch.isSkipping
    }

    private func reject(
        _ violation: RESPLimitViolation, _ node: borrowing Node, _ output: inout IOBuffer
    ) {
        guard caller.isAuthenticated else {
            reply(&output) { $0.appendError("ERR Protocol error: unauthenticated bulk length") }
            isClosing = true
            return
        }
        let text =
            switch violation {
            case .argument(let count): ErrorReply.text(for: node.context.valueTooLarge(count))
            case .command(let limit):
                "ERR command exceeds the limit of \(limit) bytes; nothing was executed"
            }
        state.multiState?.isAborted = true
        // The database prefix may be what made the command too large.
        prefixedCommand = PrefixedCommand()
        reply(&output) { $0.appendError(text) }
    }

    private func closeWithError(_ error: RESPProtocolError, _ output: inout IOBuffer) {
        reply(&output) { $0.appendError("ERR \(error)") }
        isClosing = true
    }

    /// Executes a command on the fast path if possible, otherwise through the command table.
    @inline(__always)
    private func execute(_ parsed: ParsedCommand, node: inout Node, output: inout IOBuffer) {
        if !needsGeneralPath, !commandStats.isMonitored,
            caller.isUnrestricted || mayTakeFastPath(parsed),
            executeFastPath(parsed, node: &node, output: &output)
        {
            return
        }
        executeGeneralPath(parsed, node: &node, output: &output)
    }

    /// Records the start of the command with table index `number`, for INFO and CLIENT LIST.
    func recordCall(_ number: Int) {
        commandStats.recordCall(number)
        lastCommand = number
    }

    private func updateDispatchPath() {
        needsGeneralPath = state.needsGeneralPath || !replySuppression.isNone || !allowsFastPath
    }

    private func executeGeneralPath(
        _ parsed: ParsedCommand, node: inout Node, output: inout IOBuffer
    ) {
        if replySuppression.isNone {
            executeGeneralPath(parsed, node: &node, replies: &output)
        } else {
            var replies = IOBuffer()
            queue.isSuppressed = true
            executeGeneralPath(parsed, node: &node, replies: &replies)
            queue.isSuppressed = false
            // CLIENT REPLY ON and RESET end the suppression, so their own replies are sent.
            if replySuppression.isNone { output.append(replies.bytes) }
            if case .nextCommand(isNew: false) = replySuppression, pendingCommand == nil,
                prefixedCommand.encoded == nil
            {
                replySuppression = .none
            }
        }
        if case .nextCommand(isNew: true) = replySuppression {
            replySuppression = .nextCommand(isNew: false)
        }
        flush(&output, node: &node)
    }

    private func executeGeneralPath(
        _ parsed: ParsedCommand, node: inout Node, replies output: inout IOBuffer
    ) {
        let command = parsed.command
        let name = batch[command, 0]
        let known = RESPCommandSpec.named(name)
        let database = state.multiState?.database ?? state.database
        if database > 0, let known, known.accepts(arguments: command.count),
            prefixedCommand.addPrefix(of: database, to: batch.arguments(of: command), known)
        {
            return
        }
        guard
            caller.isUnrestricted
                || admit(
                    known, batch.arguments(of: command), database: database, node: &node,
                    output: &output)
        else { return }
        if state.multiState != nil, known?.traits.contains(.notQueued) != true {
            return TransactionCommands.enqueue(
                RedisCommandContext(self), known, batch.arguments(of: command),
                unknown: unknownCommandError(command), node: node,
                output: &output)
        }
        guard let spec = known else {
            return reply(&output) { $0.appendError(unknownCommandError(command)) }
        }
        guard spec.accepts(arguments: command.count) else {
            return reply(&output) {
                $0.appendError("ERR wrong number of arguments for '\(spec.name)' command")
            }
        }
        guard !state.isInSubscribedMode || spec.traits.contains(.allowedWhileSubscribed) else {
            return reply(&output) {
                $0.appendError(
                    "ERR Can't execute '\(spec.name)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE /"
                        + " PING / QUIT / RESET are allowed in this context")
            }
        }
        let arguments = batch.arguments(of: command)
        if let moved = ClusterCommands.redirection(spec, arguments, node) {
            return reply(&output) { $0.appendError(moved) }
        }
        recordCall(spec.number)
        if commandStats.isMonitored, !spec.traits.contains(.skipMonitor) {
            feedMonitors(arguments, to: &node)
        }
        if spec.mayNeedAudit {
            audit(spec, count: arguments.count, node: &node) { Array(arguments[$0]) }
        }
        if state.tracking != nil {
            let queued = spec.traits.contains(.runsQueue) ? state.multiState?.commands : nil
            state.tracking?.begin(spec, queued: queued)
        }
        let firstNumber = queue.nextNumber
        spec.handler(RedisCommandContext(self), arguments, &node, &output)
        time(spec, arguments, firstNumber: firstNumber)
        if pendingCommand != nil {
            pendingCommand?.argumentRanges = arguments.savedRanges
            pendingCommand?.length = command.length
        }
    }

    /// Sends a command to all clients in MONITOR mode.
    func feedMonitors(_ arguments: RESPArguments, to node: inout Node) {
        let (text, clients) = commandStats.monitorLine(arguments, from: self, now: node.now.wall)
        for client in clients { node.context.effects.append(.monitorLine(text, to: client)) }
    }

    private func unknownCommandError(_ command: RESPCommand) -> String {
        let quoted = (1..<min(command.count, 8)).map {
            "'\(String(decoding: batch[command, $0].prefix(64), as: UTF8.self))'"
        }
        let name = String(decoding: batch[command, 0].prefix(64), as: UTF8.self)
        return "ERR unknown command '\(name)', with args beginning with: "
            + quoted.joined(separator: " ")
    }

    /// Returns this connection's line in CLIENT LIST.
    package func clientListLine(_ subscriptions: Subscriptions, now: Instant) -> String {
        let age = max(0, (now - started).wholeMilliseconds / 1000)
        let idle = max(0, (now - lastInputTime.instant).wholeMilliseconds / 1000)
        let counts = [Subscriptions.Kind.channel, .pattern, .shard].map {
            subscriptions.names($0, of: id).count
        }
        // Keep Redis's field order, because some client libraries read the fields by position.
        let local = localAddress?.description ?? ""
        return "id=\(id) addr=\(address) laddr=\(local) fd=-1 name=\(state.name)"
            + " age=\(age) idle=\(idle) flags=\(state.flags)"
            + " db=\(state.database) sub=\(counts[0]) psub=\(counts[1]) ssub=\(counts[2])"
            + " multi=\(state.multiState?.commands.count ?? -1)"
            + " watch=\(state.watched?.keys.count ?? 0) qbuf=0 qbuf-free=0 argv-mem=0"
            + " multi-mem=\(state.multiState?.bytes ?? 0) rbs=0 rbp=0 obl=0"
            + " oll=\(queue.count) omem=0 tot-mem=0 events=r"
            + " cmd=\(RESPCommandSpec.table[lastCommand].name)"
            + " user=\(caller.name) redir=\(state.redirection) resp=\(state.version.rawValue)"
            + " lib-name=\(state.library.name) lib-ver=\(state.library.version)\n"
    }

    /// Stops executing commands, for CLIENT KILL. Replies that are about to arrive are still sent.
    /// A command that is blocked or not fully submitted would never complete, so it is cancelled.
    package func kill(node: inout Node) {
        isClosing = true
        guard isBlocked || isMidCommand else { return }
        (pendingCommand, barrierRequest) = (nil, nil)
        (transactions, keyCollectors, databaseFlush) = ([:], [:], nil)
        queue.removeAll()
        node.handle(.sessionClosed(id), at: node.now)
    }
}
