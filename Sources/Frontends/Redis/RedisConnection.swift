import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineEngine
package import GrepvineNodeCore
import GrepvineQueries
package import GrepvineServices
package import GrepvineStorage
package import GrepvineTransport

/// The server side of one Redis client connection. It does no I/O: it parses an input buffer, calls
/// the node and fills an output buffer.
///
/// A command passes the `CommandParser` and the `AdmissionGate`, takes one of two routes to the
/// node, and has its reply ordered by the `ReplyQueue`. The fast route serves common commands on
/// one key. The general route calls a handler in `Commands/`. The connection joins these parts and
/// applies back-pressure.
package final class RedisConnection {
    package let id: UInt64
    let address: String
    /// The remote end. The server sets it before the first input.
    package var origin: ConnectionOrigin
    /// The address of this node that the client connected to; nil if unknown.
    package var localAddress: GrepvineAddress?
    private(set) var parser = CommandParser()
    var gate: AdmissionGate
    var queue = ReplyQueue()
    private let started: Instant
    /// Command statistics, shared by all Redis clients of the node.
    let commandStats: CommandMonitoring
    /// Index in `RESPCommandSpec.table` of the most recent command, for CLIENT LIST.
    private var lastCommand: Int?
    /// Set late in a shutdown. The commands that have started are completed, and no other starts.
    package var discardsInput = false
    var state = ClientState() { didSet { gate.adopt(state) } }
    /// The command that the parser holds, because some of its requests have not been sent yet.
    private(set) var pendingCommand: PendingCommand?
    private(set) var deferred = DeferredCommands()
    private var pushOrder = PushOrder()
    /// The reads of several keys that have no reply yet, oldest first. They may be repeated, so
    /// only other such reads and reads of other keys start meanwhile.
    private(set) var snapshots: ArraySlice<SnapshotRead> = []
    /// Whether one of them was repeated. The later ones must then not return older values.
    private var repeatsSnapshots = false
    /// Whether the commands after the current blocking command are dropped unless it finds data.
    private var closesIfBlocked = false
    /// Scripts and transactions in flight, by request number.
    var transactions: [UInt64: Transaction] = [:]
    /// The memory of the latest blocking command in bytes.
    private var blockedBytes = 0
    /// True if the node had no capacity or no time for the next request. The caller must call
    /// `receive` again when it has both.
    package private(set) var isThrottled = false
    /// Tracks the cold values that must be loaded from disk before the next commands run.
    package var coldValueWait = ColdValueWait()
    /// Total size of the buffered GREP replies in bytes.
    private var grepBytes = 0
    /// When input was last processed. TTLs in replies are relative to this time.
    private var lastInputTime: MonotonicAndWallTime
    /// The node's limit on the size of one reply, in bytes.
    private(set) var maxReplySize = Int.max
    /// The start time of the commands that are being executed.
    private var readTime = Instant.start
    package var answered = AnsweredRequests(.redis) {
        RESPCommandSpec.table[$0].name
    }
    /// When input or a response from the node was last processed.
    private var lastActivityTime: MonotonicAndWallTime
    package internal(set) var isClosing = false

    /// Hashes of the next keys of the read command that is being submitted.
    private var readKeys: [RecordStore.Prefetch] = []
    var ownWrites = OwnWrites()
    /// The spans of the commands that have no reply yet, oldest first.
    var tracedCommands: [OpenSpan] = []
    /// Buffer for encoding a reply that must be queued behind earlier ones.
    private var scratch = IOBuffer()

    package init(
        id: UInt64, address: String, commandStats: CommandMonitoring,
        now: MonotonicAndWallTime
    ) {
        self.id = id
        self.address = address
        origin = ConnectionOrigin(address: address)
        self.commandStats = commandStats
        gate = AdmissionGate(ConnectionOrigin(address: address), session: id)
        started = now.instant
        lastInputTime = now
        lastActivityTime = now
    }

    /// Whether `receive` has anything to do: execute more input, or start a deferred command.
    package var wantsInput: Bool {
        deferred.isEmpty ? acceptsCommands : !isClosing && !isThrottled && deferred.isReady(queue)
    }

    private var acceptsCommands: Bool {
        !isClosing && !isThrottled && queue.hasCapacity && queue.barrier == nil
            && !coldValueWait.isWaiting
            && (pendingCommand?.waitsForEarlierCommands != true || queue.isEmpty)
    }

    /// The ID of the request whose part joins the queue next.
    var nextRequest: RequestID { RequestID(session: id, number: queue.nextNumber) }

    /// True if the client is blocked in a command such as BLPOP.
    package var isBlocked: Bool { queue.barrier.flatMap { transactions[$0]?.blockTimeout } != nil }

    /// True while later commands wait for one that may take long: a blocking command or a GREP.
    package var isInLongCommand: Bool { isBlocked || queue.barrier != nil && waitsForGrep }

    package var isIdle: Bool { queue.isEmpty && pendingCommand == nil && !coldValueWait.isWaiting }

    /// True if the client's next command could as well be sent on a new connection. That is not so
    /// in a transaction, nor after a command such as AUTH or PING, which a library sends directly
    /// before the command of its caller.
    package var isBetweenOperations: Bool {
        state.multiState == nil && state.watched == nil && lastCommand.map(Self.isOperation) == true
    }

    private static func isOperation(_ command: Int) -> Bool {
        let spec = RESPCommandSpec.table[command]
        return spec.definition.group != "connection" && !spec.categories.contains("connection")
    }

    /// True if a command has started but is not fully submitted.
    package var isMidCommand: Bool { pendingCommand != nil || deferred.hasUnsubmitted }

    /// True while a GREP is running. A client that half-closes its connection may have stopped
    /// waiting for the reply, while the search still occupies other nodes.
    package var waitsForGrep: Bool { queue.waitsForGrep }

    /// Maximum input size in bytes that `prepare` parses ahead of time. Longer input is a pipeline
    /// or a large value.
    private static let maxPreparedInput = 512
    /// A client that has not logged in is disconnected once this many bytes of replies are unsent.
    private static let maxOutputBeforeLogin = 64 << 10

    /// Parses a short input ahead of time and adds its key to `prefetches`, so that the caller can
    /// prefetch for many connections at once. `receive` must be called before the input changes.
    ///
    /// Returns false if nothing was parsed, as for a long input. A pipeline is prefetched as its
    /// own batch, because prefetching for many pipelines would overflow the CPU caches.
    package func prepare(
        _ input: borrowing IOBuffer, node: Node, output: borrowing IOBuffer,
        into prefetches: inout [RecordStore.Prefetch]
    ) -> Bool {
        guard input.count <= Self.maxPreparedInput, acceptsCommands, deferred.isEmpty,
            gate.caller.isAuthenticated, !output.isBacklogged, !discardsInput
        else { return false }
        return parser.prepare(
            input, database: gate.database, readLevel: state.readLevel, node, into: &prefetches)
    }

    /// Executes complete commands from `input` until none is left or back-pressure applies.
    package func receive(_ input: inout IOBuffer, node: Node, output: inout IOBuffer) {
        defer { node.endBatch() }
        lastInputTime = node.now
        lastActivityTime = node.now
        if maxReplySize == .max { maxReplySize = node.limits.maxReplySize }
        readTime = coldValueWait.readTime(now: node.now.instant)
        isThrottled = node.isHoldingRequests && !input.isEmpty
        guard !isThrottled else { return parser.discardPrepared() }
        queue.maxBytes = 8 * output.highWaterMark
        if !gate.hasCaller { openCaller(node: node) }
        repeat {
            executeCommands(&input, node: node, output: &output)
        } while !deferred.isEmpty && startDeferredCommands(node: node, output: output)
        parser.discardPrepared()
    }

    private func executeCommands(_ input: inout IOBuffer, node: Node, output: inout IOBuffer) {
        guard resumePendingCommand(&input, node: node, output: &output) else { return }
        guard !discardsInput else { return input.removeAll() }
        var batches = 0
        while acceptsCommands, !output.isBacklogged {
            // An inline command cannot be parsed twice, so it never waits.
            if !deferred.isEmpty, input.readable.first != UInt8(ascii: "*") { return }
            if output.count >= Self.maxOutputBeforeLogin, !gate.caller.isAuthenticated {
                isClosing = true
                return
            }
            let database = gate.database
            let batch = parser.nextBatch(
                &input, isAuthenticated: gate.caller.isAuthenticated, database: database,
                readLevel: state.readLevel, node)
            if node.hasColdValues, input.readable.first == UInt8(ascii: "*"),
                startColdValueWait(node)
            {
                return parser.stop(after: 0, &input)
            }
            let count = execute(batch, in: database, node: node, output: &output)
            if pendingCommand != nil { return parser.hold(count, &input) }
            // An error in the input may close the connection, so it waits for deferred commands.
            if isClosing || count == parser.commands.count && (deferred.isEmpty || batch.isValid) {
                parser.finish(batch, &input)
                if !batch.isValid { reject(batch.ending, node, &output) }
                if batch.isExhausted { return }
            } else {
                parser.stop(after: count, &input)
                if gate.database == database { return }
            }
            // Quick commands may exceed the time slice by a few batches.
            batches += 1
            if batches >= 16, !input.isEmpty, node.isSliceOver { isThrottled = true }
        }
    }

    /// Executes the parsed commands until one must wait, or has selected another database than the
    /// one for which they were parsed. Returns how many have sent all of their requests.
    @inline(__always)
    private func execute(
        _ batch: CommandParser.Batch, in database: Int, node: Node, output: inout IOBuffer
    ) -> Int {
        for (position, parsed) in parser.commands.enumerated() {
            guard !isClosing, !output.isBacklogged, queue.barrier == nil, gate.database == database,
                deferred.isEmpty || mayFollowDeferredCommands(parsed)
            else { return position }
            if parsed.kind != .get, parsed.kind != .set {
                node.isBatching =
                    position + 1 < parser.commands.count
                    ? parser.commands[position + 1].hash == parsed.hash : !batch.isExhausted
            }
            let isTraced =
                node.advanceSampleCountdown() && beginSpan(of: parsed, node: node)
            if !takeFastRoute(parsed, node: node, output: &output) {
                takeGeneralRoute(parser.arguments(of: parsed.command), node: node, output: &output)
            }
            if isTraced { leaveSpan(node: node) }
            if pendingCommand != nil { return position }
        }
        return parser.commands.count
    }

    /// Returns true if the batch must wait for cold values. The node loads none for a command that
    /// the caller may not run.
    private func startColdValueWait(_ node: Node) -> Bool {
        guard coldValueWait.shouldCheck(),
            gate.caller.isUnrestricted
                || parser.commands.allSatisfy({ gate.permits(parser.arguments(of: $0.command)) })
        else { return false }
        let values = node.nonResidentValues(of: parser.keyHashes(node))
        return coldValueWait.begin(values, at: node.now.instant)
    }

    /// Answers input that is not an acceptable command.
    private func reject(
        _ ending: CommandParser.Batch.Ending, _ node: Node, _ output: inout IOBuffer
    ) {
        switch ending {
        case .more, .exhausted: return
        case .http: node.warn("http-to-redis-port", ["address": .text(address)])
        case .invalid(let error): reply(error: "ERR \(error)", &output)
        case .tooLarge where !gate.caller.isAuthenticated:
            reply(error: "ERR Protocol error: unauthenticated bulk length", &output)
        case .tooLarge(let violation):
            let text =
                switch violation {
                case .argument(let count): ErrorReply.text(for: node.valueTooLarge(count))
                case .command(let limit):
                    "ERR command exceeds the limit of \(limit) bytes; nothing was executed"
                }
            state.multiState?.isAborted = true
            return reply(error: text, &output)
        }
        isClosing = true
    }

    /// Records the start of the command with table index `number`, for INFO and CLIENT LIST.
    func recordCall(_ number: Int) {
        commandStats.recordCall(number)
        lastCommand = number
    }

    private func takeGeneralRoute(_ arguments: RESPArguments, node: Node, output: inout IOBuffer) {
        if queue.mode == .on {
            dispatch(arguments, node: node, output: &output)
        } else {
            var replies = IOBuffer()
            queue.beginSuppressing()
            dispatch(arguments, node: node, output: &replies)
            queue.endSuppressing()
            // CLIENT REPLY ON and RESET end the suppression, so their own replies are sent.
            if queue.mode == .on { output.append(replies.bytes) }
        }
        if pendingCommand == nil { queue.finishCommand() }
        flush(&output, node: node)
    }

    /// Calls the handler of a command, or queues it for EXEC, if the gate admits it.
    private func dispatch(_ arguments: RESPArguments, node: Node, output: inout IOBuffer) {
        let spec: RESPCommandSpec
        do throws(AdmissionGate.Refusal) {
            spec = try gate.admit(arguments, node: node)
        } catch {
            switch error.effect {
            case .none: break
            case .abortsBlock: state.multiState?.isAborted = true
            case .discardsBlock:
                state.multiState = nil
                state.watched = nil
            }
            return reply(error: error.text, &output)
        }
        if gate.queues(spec) {
            return TransactionCommands.enqueue(self, spec, arguments, node: node, output: &output)
        }
        recordCall(spec.number)
        if commandStats.isMonitored, !spec.traits.contains(.skipMonitor) {
            feedMonitors(arguments, to: node)
        }
        if spec.mayNeedAudit {
            gate.audit(spec, count: arguments.count, node: node) { Array(arguments[$0]) }
        }
        if state.tracking != nil {
            let queued =
                spec.traits.contains(.runsQueue) ? state.multiState?.queued.commands() : nil
            state.tracking?.begin(spec, queued: queued)
        }
        let firstNumber = queue.nextNumber
        spec.handler(self, arguments, node, &output)
        time(spec, arguments, firstNumber: firstNumber)
    }

    /// Sends a command to all clients in MONITOR mode.
    func feedMonitors(_ arguments: RESPArguments, to node: Node) {
        let (text, clients) = commandStats.monitorLine(arguments, from: self, now: node.now.wall)
        for client in clients { node.send(monitorLine: text, to: client) }
    }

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
            + " multi=\(state.multiState?.queued.count ?? -1)"
            + " watch=\(state.watched?.keys.count ?? 0) qbuf=0 qbuf-free=0 argv-mem=0"
            + " multi-mem=\(state.multiState?.bytes ?? 0) rbs=0 rbp=0 obl=0"
            + " oll=\(queue.count) omem=0 tot-mem=0 events=r"
            + " cmd=\(RESPCommandSpec.table[lastCommand ?? 0].name)"
            + " user=\(caller.name) redir=\(state.redirection) resp=\(state.version.rawValue)"
            + " lib-name=\(state.library.name) lib-ver=\(state.library.version)\n"
    }

    /// Ends a search or a blocking command, because the client has sent further commands and closed
    /// the connection. Returns false if these are dropped, as they are in Redis behind a blocking
    /// command that finds no data.
    package func endLongCommand(node: Node, output: inout IOBuffer) -> Bool {
        if isBlocked, let number = queue.barrier {
            guard !node.isWaitingForData(RequestID(session: id, number: number)) else {
                return false
            }
            if !closesIfBlocked { node.timeOutBlockedCommands(of: [id]) }
            closesIfBlocked = true
            return true
        }
        node.cancelGreps(of: id)
        let failure = GrepvineError.notApplied(
            .disconnected, "the client has closed the connection")
        for number in queue.runningGreps {
            complete(number, with: .response(.failure(failure)), node: node, output: &output)
        }
        return true
    }

    /// Stops executing commands, for CLIENT KILL. Replies that are about to arrive are still sent.
    /// A command that is blocked or not fully submitted would never complete, so it is cancelled.
    package func kill(node: Node) {
        isClosing = true
        guard isBlocked || isMidCommand else { return }
        pendingCommand = nil
        transactions = [:]
        discardReplies()
        node.handle(.sessionClosed(id), at: node.now)
    }
}

/// The fast route, which bypasses the command table. GET, SETEX and SET with an optional TTL make
/// up most cache traffic, and do not allocate here. Invalid arguments take the general route.
extension RedisConnection {
    /// Option names in the encoding of `ParsedCommand.packed(_:)`.
    private static let ex: UInt64 = 0x65_78
    private static let px: UInt64 = 0x70_78

    private static let getNumber = RESPCommandSpec.number(of: "get")
    private static let setNumber = RESPCommandSpec.number(of: "set")
    private static let setexNumber = RESPCommandSpec.number(of: "setex")

    private struct FastSet {
        /// The command's index in `RESPCommandSpec.table`.
        let number: Int
        let value: UnsafeRawBufferPointer
        var expiry: GrepvineTime?
    }

    /// Executes a command. Returns false, without side effects, if it needs the general route.
    @inline(__always)
    private func takeFastRoute(_ parsed: ParsedCommand, node: Node, output: inout IOBuffer) -> Bool
    {
        guard queue.mode == .on, queue.hasCapacity, !commandStats.isMonitored,
            !deferred.hasTransactions, snapshots.isEmpty,
            !deferred.hasPushes || !deferred.hasPush(to: parsed.hash)
        else { return false }
        let route = gate.fastRoute(for: parsed, parser.arguments(of: parsed.command), node: node)
        guard route != .closed else { return false }
        if parsed.kind == .get, parsed.command.count == 2 {
            if queue.isEmpty, get(parsed, node: node, output: &output) { return true }
            return begin(get: parsed, node: node)
        }
        guard let write = parseFastSet(parsed) else {
            return route == .any && submitWrite(parsed, node: node)
        }
        return set(write, parsed, node: node, output: &output)
    }

    @inline(__always)
    private func parseFastSet(_ parsed: ParsedCommand) -> FastSet? {
        let command = parsed.command
        switch (parsed.kind, command.count) {
        case (.set, 3): return FastSet(number: Self.setNumber, value: parser[command, 2])
        case (.set, 5):
            let option = ParsedCommand.packed(parser[command, 3])
            guard option == Self.ex || option == Self.px,
                let end = expiry(parser[command, 4], inSeconds: option == Self.ex)
            else { return nil }
            return FastSet(number: Self.setNumber, value: parser[command, 2], expiry: end)
        case (.setex, 4):
            guard let end = expiry(parser[command, 2], inSeconds: true) else { return nil }
            return FastSet(number: Self.setexNumber, value: parser[command, 3], expiry: end)
        default: return nil
        }
    }

    /// Converts a TTL argument to an expiry time. Returns nil unless the TTL is a positive integer.
    private func expiry(_ ttl: UnsafeRawBufferPointer, inSeconds: Bool) -> GrepvineTime? {
        guard let number = Int64(argument: ttl), number > 0 else { return nil }
        let (span, overflow) = number.multipliedReportingOverflow(by: inSeconds ? 1000 : 1)
        let (time, carried) = lastInputTime.wall.milliseconds.addingReportingOverflow(span)
        return overflow || carried ? nil : GrepvineTime(milliseconds: time)
    }

    /// Replies to a GET from the local replica. Returns false if the read needs other replicas.
    private func get(_ parsed: ParsedCommand, node: Node, output: inout IOBuffer) -> Bool {
        let key = parser[parsed.command, 1]
        switch node.readLocally(
            key, parsed.partition, parsed.hash, level: state.readLevel, for: id)
        {
        case .needsCoordinator: return false
        case .absent: output.appendNull(state.version)
        case .value(let record) where record.contentType.isCollection:
            reply(error: CommandFailure.wrongType.text, &output)
        case .value(let record):
            guard node.mayReply(with: record.valueLength, to: id) else { return false }
            output.appendBulk(record.value)
        }
        let number = Self.getNumber
        recordCall(number)
        recordImmediateReply(number)
        return true
    }

    /// Starts a GET whose reply has to wait. Returns false if it must take the general route.
    private func begin(get parsed: ParsedCommand, node: Node) -> Bool {
        guard let size = beginRead(parser[parsed.command, 1], parsed.hash, node: node) else {
            return false
        }
        enqueue(parsed.command, Self.getNumber, .get, size: size)
        return true
    }

    /// Starts a SET, or replies to it on a single node. Returns false if it must take the general
    /// route.
    @inline(__always)
    private func set(
        _ write: FastSet, _ parsed: ParsedCommand, node: Node, output: inout IOBuffer
    ) -> Bool {
        switch node.beginSet(
            parser[parsed.command, 1], parsed.hash, to: write.value, expiry: write.expiry,
            level: state.writeLevel, nextRequest, isOnlyRequest: queue.isEmpty)
        {
        case .declined: return false
        case .started:
            enqueue(parsed.command, write.number, .ok, size: write.value.count)
            return true
        case .overloaded: reply(error: ErrorReply.outOfMemory(node), &output)
        case .stored where queue.isEmpty: output.appendOK()
        case .stored:
            let number = queue.nextNumber
            enqueue(parsed.command, write.number, .ok, size: 0)
            _ = queue.receive(.response(Self.written), number)
            return true
        }
        recordCall(write.number)
        recordImmediateReply(write.number)
        return true
    }

    private func enqueue(_ command: RESPCommand, _ number: Int, _ format: ReplyFormat, size: Int) {
        recordCall(number)
        let timed = CommandLatencyTimer(number, parser.arguments(of: command), at: readTime)
        queue.append(format, state.version, size: size, of: timed)
    }
}

/// Starts the reads of all read-only commands without building a `Request`. The node replies
/// through `ConnectionReplies` (docs/design/replication.md).
extension RedisConnection {
    /// Starts read `index` of a command. Returns false, without side effects, if the read must be
    /// submitted as a `Request`.
    ///
    /// - Parameter hashed: The reads whose keys are in `readKeys`. It is advanced as needed.
    private func beginRead(
        _ index: Int, of command: borrowing PendingCommand, _ arguments: RESPArguments,
        hashed: inout Range<Int>, node: Node
    ) -> Bool {
        if !hashed.contains(index) {
            hashed = index..<min(command.requestCount, index + CommandParser.capacity)
            hashKeys(hashed, of: arguments, node)
        }
        let hash = readKeys[index - hashed.lowerBound].hash
        guard let size = beginRead(arguments[index + 1], hash, as: command.readCommand, node: node)
        else { return false }
        queue.append(
            command.format, state.version, isLast: index + 1 == command.requestCount, size: size)
        return true
    }

    /// Starts the read for the next entry of the reply queue, and returns the expected size of its
    /// value. Returns nil, without side effects, if the node declines the read.
    @inline(__always)
    private func beginRead(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, as command: AtomicCommand? = nil, node: Node
    ) -> Int? {
        let size = node.expectedBytes(key, hash)
        guard size < node.minReservedReplySize,
            node.beginGet(
                key, hash, level: state.readLevel, nextRequest, as: command)
        else { return nil }
        return size
    }

    private func hashKeys(_ reads: Range<Int>, of arguments: RESPArguments, _ node: Node) {
        readKeys.removeAll(keepingCapacity: true)
        for index in reads {
            let key = arguments[index + 1]
            let hash = node.hash(of: key, partition: Slot(of: key.bytes).partition)
            readKeys.append(RecordStore.Prefetch(hash, for: .value))
        }
        if reads.count > 1,
            node.accessesStoreImmediately(readingAt: state.readLevel)
        {
            node.prefetch(readKeys)
        }
    }
}

/// Other writes of one key on the fast route, such as INCR, HSET, SET NX and DEL. It submits the
/// request that the command's handler would, without a `PendingCommand`.
/// Reads of single elements take this route too if they run on the key's proposer.
extension RedisConnection {
    /// A write command whose name has at most eight letters.
    private struct WriteCommand {
        enum Kind {
            case atomic
            /// An atomic command if it has a condition.
            case set
            case delete
            /// An atomic command if the collection may be chunked.
            case elementRead
        }

        let kind: Kind
        /// The command's index in `RESPCommandSpec.table`.
        let number: Int
        let arity: Int
        let name: [UInt8]
        let definition: CommandDefinition

        init?(_ definition: CommandDefinition) {
            self.definition = definition
            name = Array(definition.name.utf8)
            number = RESPCommandSpec.number(of: definition.name)
            arity = definition.arity
            let readsElements =
                definition.readsElements && ReadExtent(of: AtomicCommand(definition.name)) == nil
            guard definition.isWrite || readsElements, name.count <= 8,
                name.allSatisfy({ $0 >= 97 && $0 <= 122 }),
                !RESPCommandSpec.table[number].mayNeedAudit
            else { return nil }
            switch definition.route {
            case .set: kind = .set
            case .delete: kind = .delete
            case nil: kind = readsElements ? .elementRead : .atomic
            default: return nil
            }
        }
    }

    /// The write commands by their packed names.
    private static let writeCommands = Dictionary(
        uniqueKeysWithValues: AtomicCommand.commands.compactMap(WriteCommand.init).map {
            ($0.name.withUnsafeBytes(ParsedCommand.packed), $0)
        })

    /// Submits a write of one key. Returns false, without side effects, if the command needs the
    /// general route.
    private func submitWrite(_ parsed: ParsedCommand, node: Node) -> Bool {
        let count = parsed.command.count
        guard let write = Self.writeCommands[parsed.name], node.canAcceptRequests,
            write.arity >= 0 ? count == write.arity : count >= -write.arity
        else { return false }
        let arguments = parser.arguments(of: parsed.command)
        let id = nextRequest
        switch write.kind {
        case .atomic:
            guard
                !write.definition.wakesClients
                    || awaitedEnd(ofPush: write.definition, to: parsed.hash) == nil
            else { return false }
        case .elementRead:
            guard count - 2 <= DataCommands.maxRepeats,
                node.mayBeChunked(arguments[1], readBy: self.id)
            else { return false }
        case .set: guard SetOptions.needsAtomicCommand(arguments) else { return false }
        case .delete:
            guard count == 2 else { return false }
            let size = node.expectedBytes(arguments[1], parsed.hash)
            pushOrder.add(id.number, write.definition, on: parsed.hash)
            enqueue(parsed.command, write.number, .existingCount, size: size)
            let isIdle = node.isKeyIdle(arguments[1], for: self.id)
            node.submit(
                .delete(GrepvineKey(Array(arguments[1])), state.writeLevel), id,
                as: isIdle ? nil : AtomicCommand(droppingKeyOf: arguments), isFollowed: false)
            return true
        }
        let command = AtomicCommand(droppingKeyOf: arguments)
        if write.definition.traits.contains(.removes), command.arguments.popsMany { return false }
        // A command that is queued behind others on its key is batched with them, so the stored
        // value is counted only once.
        let isIdle = node.isKeyIdle(arguments[1], for: self.id)
        let size = max(command.size, isIdle ? node.expectedBytes(arguments[1], parsed.hash) : 0)
        let key = GrepvineKey(Array(arguments[1]))
        if node.workSize(of: command, on: key) > TimeSlice.quickSize { return false }
        if node.isSliceOver, node.mayBeSlow(command, on: key) { return false }
        let format =
            write.kind == .elementRead ? .readCommand(command, of: key) : command.writeFormat
        pushOrder.add(id.number, write.definition, on: parsed.hash)
        enqueue(parsed.command, write.number, format, size: size)
        if write.definition.isPush { queue.markNewestAsPush() }
        // `isBatching` is not updated for SET.
        let isFollowed = node.isBatching && parsed.kind != .set
        let request = Request.atomic(key, command)
        waitForZone(after: request, id, node: node)
        node.submit(request, id, isFollowed: isFollowed)
        return true
    }
}

extension AtomicCommand {
    /// The format of the reply to a write command.
    var writeFormat: ReplyFormat { nullEncoding == .array ? .nullableArray : .commandReply }
}

/// Sends the requests of a command to the node, and follow-up requests when a response is partial.
extension RedisConnection {
    /// Reserves a command's reply and sends as many of its requests as back-pressure allows. Even
    /// immediate responses are delivered later, as effects.
    func submit(
        _ pendingCommand: PendingCommand, _ arguments: RESPArguments, node: Node,
        output: borrowing IOBuffer
    ) {
        var pendingCommand = pendingCommand
        if deferred.hasPushes || deferred.groupsWrites {
            followPushes(&pendingCommand, arguments, node)
        }
        if pendingCommand.isSnapshot
            ? !mayBeginSnapshot(arguments, node)
            : !snapshots.isEmpty && !mayFollowSnapshots(pendingCommand, arguments, node)
        {
            pendingCommand.waitsForEarlierCommands = true
        }
        if case .transaction = pendingCommand.requestKind, !mayDefer {
            pendingCommand.isBarrier = true
        }
        if pendingCommand.isBarrier || deferred.hasTransactions && !pendingCommand.isDeferred {
            pendingCommand.waitsForEarlierCommands = true
        }
        if !begin(&pendingCommand, arguments, node: node, output: output) {
            self.pendingCommand = pendingCommand
        }
    }

    /// Sends the remaining requests of the pending command, if there is one. Returns false if the
    /// connection cannot process further input yet.
    private func resumePendingCommand(_ input: inout IOBuffer, node: Node, output: inout IOBuffer)
        -> Bool
    {
        guard pendingCommand != nil, var command = pendingCommand.take() else { return true }
        if queue.mode != .on { queue.beginSuppressing() }
        let outer = node.enter(submittingSpan)
        let isFullySent = begin(
            &command, parser.heldArguments(in: input), node: node, output: output)
        node.enter(outer)
        queue.endSuppressing()
        guard isFullySent else {
            pendingCommand = command
            return false
        }
        if let timer = command.timer { attach(timer) }
        finishSubmission()
        parser.release(&input)
        queue.finishCommand()
        if !queue.heldPushes.isEmpty { releasePushes(&output) }
        flush(&output, node: node)
        return !isClosing
    }

    /// Sends the command's requests to the node. Returns true once all are sent, or false if
    /// back-pressure applies first. The size of a reply is not limited, but a client that does not
    /// read its output cannot start more requests (rule W6).
    private func begin(
        _ pendingCommand: inout PendingCommand, _ arguments: RESPArguments, node: Node,
        output: borrowing IOBuffer
    ) -> Bool {
        invariant(
            gate.caller.isAuthenticated, rule: "U1", "client \(id) sends requests without a login")
        var hashed = 0..<0
        let mustYield =
            node.isSliceOver && !pendingCommand.isDeferred
            && !isQuick(pendingCommand, arguments, node)
            || node.pubSub.isBacklogged && mayPublish(pendingCommand)
        while pendingCommand.sentCount < pendingCommand.requestCount {
            if pendingCommand.hasFailed {
                queue.abandonCommand(pendingCommand.format, state.version)
                return true
            }
            // No part of a snapshot leaves the queue before its last one has a result.
            let isInSnapshot = pendingCommand.isSnapshot && pendingCommand.sentCount > 0
            guard isInSnapshot || queue.hasCapacity && !output.isBacklogged else { return false }
            guard
                !pendingCommand.waitsForEarlierCommands || pendingCommand.sentCount > 0
                    || queue.isEmpty
            else { return false }
            guard node.canAcceptRequests, !mustYield else {
                if isInSnapshot { interruptSnapshot(of: pendingCommand, arguments, node) }
                isThrottled = true
                return false
            }
            let id = nextRequest
            if pendingCommand.sentCount == 0 {
                pendingCommand.firstRequestNumber = id.number
                if pendingCommand.isSnapshot { hashed = beginSnapshot(arguments, node) }
            }
            if pendingCommand.isBarrier { queue.setBarrier(at: id.number) }
            let index = pendingCommand.sentCount
            pendingCommand.sentCount += 1
            if node.hasLargeRecords,
                case .readCommand(let read, let key) = pendingCommand.format,
                read.stringAccess == .value || read.definition?.traits.contains(.fast) != true
            {
                node.chargeSlice(forValueOf: key)
            }
            if case .get = pendingCommand.requestKind,
                case .readCommand(let read, let key) = pendingCommand.format,
                let definition = read.definition
            {
                pushOrder.add(id.number, definition, on: node.hash(of: key))
            }
            if pendingCommand.isRead, !state.cachesReply, state.watched == nil,
                beginRead(index, of: pendingCommand, arguments, hashed: &hashed, node: node)
            {
                continue
            }
            if pendingCommand.isSnapshot { interruptSnapshot(of: pendingCommand, arguments, node) }
            send(index, of: pendingCommand, arguments, id, node: node, output: output)
        }
        return true
    }

    /// Gives request `index` of a command its place in the queue, and passes it to the node.
    private func send(
        _ index: Int, of command: borrowing PendingCommand, _ arguments: RESPArguments,
        _ id: RequestID, node: Node, output: borrowing IOBuffer
    ) {
        let format = command.format
        let isLast = index + 1 == command.requestCount
        func key(_ position: Int) -> GrepvineKey { GrepvineKey(Array(arguments[position])) }
        let request: Request
        var size = 0
        var isPush = false
        switch command.requestKind {
        case .scan(let keyScan):
            queue.append(format, state.version)
            return node.scanKeys(keyScan, id)
        case .grep(let query, let timeout):
            queue.append(format, state.version)
            return node.handle(.request(.grep(query), id, deadline: timeout), at: node.now)
        case .publish(let prefix):
            let channel = prefix + Array(arguments[1])
            let payload = Array(arguments[2])
            return publish(payload, to: channel, format, node: node, output: output)
        case .transaction(let work):
            let transaction = onBehalfOfClient(work, node)
            guard command.isBarrier else {
                return add(.transaction(transaction), format, size: work.size)
            }
            transactions[id.number] = transaction
            if work.blockTimeout != nil { blockedBytes = BlockedClients.footprint(of: work) }
            queue.append(format, state.version)
            return node.run(transaction, id)
        case .flushDatabase:
            queue.append(format, state.version)
            let rights = caller.permissions
            return node.flush(
                database: state.database,
                like: onBehalfOfClient(Transaction(.command(ArgumentVector(arguments))), node),
                mayFlushAll: rights.isUnrestricted || rights.settable.covers(.all), id)
        case .watch:
            size = node.expectedBytes(arguments[index + 1])
            queue.append(format, state.version, isLast: isLast, size: size)
            return node.watch(key(index + 1), id)
        case .flush: request = .flush
        case .get:
            request = .get(key(index + 1), state.readLevel)
            size = node.expectedBytes(arguments[index + 1])
        case .delete:
            request = .delete(key(index + 1), state.writeLevel)
            pushOrder.add(
                id.number, Self.deleteCommand, on: node.hash(of: key(index + 1)))
            size = node.expectedBytes(arguments[index + 1])
        case .set(let options):
            let value = Array(arguments[options.valueIndex])
            request = .set(key(1), value: value, .bytes, options.expiration, state.writeLevel)
            size = value.count
        case .setPair:
            let value = Array(arguments[index * 2 + 2])
            request = .set(key(index * 2 + 1), value: value, .bytes, .never, state.writeLevel)
            size = value.count
        case .atomic(let atomic):
            let key = GrepvineKey(Array(arguments[1]))
            request = .atomic(key, atomic)
            let work = node.workSize(of: atomic, on: key)
            if work > 0 { node.liftWriteDeadlines(of: self.id) }
            size = max(atomic.size, node.expectedReplySize(of: atomic, on: key))
            // A command that is queued behind others on its key is batched with them, so the stored
            // value is counted only once.
            if node.isKeyIdle(arguments[1], for: self.id) {
                size = max(size, work, node.expectedBytes(arguments[1]))
            }
            guard let definition = atomic.definition else { break }
            let hash = node.hash(of: key)
            let end = definition.wakesClients ? awaitedEnd(ofPush: definition, to: hash) : nil
            pushOrder.add(id.number, definition, on: hash)
            isPush = definition.isPush
            guard let end else { break }
            add(.push(key, hash, atomic, awaitedEnd: end), format, size: size)
            if isPush { queue.markNewestAsPush() }
            return
        }
        queue.append(format, state.version, isLast: isLast, size: size)
        if isPush { queue.markNewestAsPush() }
        guard state.tracking == nil, let atomic = command.atomicForm(arguments) else {
            return submit(request, id, as: command.readCommand, node: node)
        }
        node.submit(request, id, as: atomic, isFollowed: false)
        if !node.isBatching { node.endBatch() }
    }

    /// Passes a request that has its place in the queue to the node.
    ///
    /// - Parameter command: The command for which a read fetches the value.
    func submit(_ request: Request, _ id: RequestID, as command: AtomicCommand? = nil, node: Node) {
        waitForZone(after: request, id, node: node)
        let request = state.tracking == nil ? request : tracked(request, id, node: node)
        guard let command else {
            return node.handle(.request(request, id, deadline: nil), at: node.now)
        }
        node.submit(request, id, as: command, isFollowed: false)
        if !node.isBatching { node.endBatch() }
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
        _ command: PendingCommand, _ arguments: RESPArguments, _ node: Node
    ) -> Bool {
        switch command.requestKind {
        case .atomic(let atomic):
            return !node.mayBeSlow(atomic, on: GrepvineKey(Array(arguments[1])))
        case .set(let options): return arguments[options.valueIndex].count <= TimeSlice.quickSize
        case .get where command.requestCount == 1:
            return node.expectedBytes(arguments[1]) <= TimeSlice.quickSize
        default: return false
        }
    }

    private func writesAtLocalQuorum(_ node: Node) -> Bool {
        state.writeLevel ?? node.configuration.writeConsistency == .localQuorum
    }

    /// Makes an atomic command at LOCAL_QUORUM visible to the connection's next read (rule R4).
    private func waitForZone(after request: Request, _ id: RequestID, node: Node) {
        guard writesAtLocalQuorum(node), case .atomic(let key, let command) = request,
            command.mayWrite
        else { return }
        node.waitForZone(of: key, beforeReplyingTo: id)
    }

    /// Returns the transaction with the client's rights, its level and its tracking of keys.
    func onBehalfOfClient(_ transaction: Transaction, _ node: Node) -> Transaction {
        var transaction = transaction
        transaction.waitsForZone = writesAtLocalQuorum(node)
        transaction.permissions = TransactionPermissions(
            user: gate.caller.name, rights: gate.caller.permissions)
        if state.tracking != nil {
            transaction.tracking = state.cachesReply ? .readsAndWrites : .writes
        }
        return transaction
    }

    /// Maximum total size of one connection's buffered GREP replies, in bytes.
    private static let maxGrepBytes = 16 << 20

    /// Buffers a batch of grep hits and requests the next one, until the summary arrives. Cancels
    /// the search if the buffer is full.
    private func collect(_ batch: GrepBatch, _ number: UInt64, node: Node, output: inout IOBuffer) {
        guard case .grep(let grep) = queue.waiting(number)?.format else { return }
        let before = grep.size
        let hasCapacity = grep.add(
            batch.hits, capacity: Self.maxGrepBytes - grepBytes, isOnlyBuffer: grepBytes == before)
        grepBytes += grep.size - before
        if let summary = batch.summary {
            grepBytes -= grep.size
            grep.finish(summary, capacity: Self.maxGrepBytes - grepBytes, now: node.now.instant) {
                node.grepCursor(at: $0, of: grep.query)
            }
            grepBytes += grep.size
            let end = Response.hits(GrepBatch(stream: 0, hits: []))
            return complete(number, with: .response(end), node: node, output: &output)
        }
        if !batch.hits.isEmpty {
            node.greps.streams[GrepStreamID(batch.stream)]?.collectedBytes = max(
                grep.size, grep.hits.memory)
        }
        let next: Request =
            hasCapacity ? .grepNext(stream: batch.stream) : .grepCancel(stream: batch.stream)
        node.handle(
            .request(next, RequestID(session: id, number: number), deadline: nil), at: node.now)
    }
}

/// Starts the connection's `DeferredCommands`, and receives their responses.
extension RedisConnection {
    private static let multiNumber = RESPCommandSpec.number(of: "multi")

    /// Whether transactions may be pipelined. Push messages and the lines of MONITOR could not keep
    /// their place among them.
    var mayDefer: Bool { state.tracking == nil && !state.isSubscribed && !commandStats.isMonitored }

    /// Whether a command can be executed before the deferred ones have finished. One that changes
    /// or reports the state of the connection cannot.
    private func mayFollowDeferredCommands(_ parsed: ParsedCommand) -> Bool {
        guard parsed.kind == .other else { return true }
        guard let spec = RESPCommandSpec.named(parser[parsed.command, 0]) else { return false }
        let definition = spec.definition
        return spec.number == Self.multiNumber || spec.traits.contains(.runsQueue)
            || definition.traits.contains(.publishes)
            || definition.runsInTransaction && definition.access.command.reach == nil
    }

    private func add(_ work: DeferredCommands.Work, _ format: ReplyFormat, size: Int) {
        deferred.append(work, number: queue.nextNumber, size: size)
        queue.append(format, state.version, size: size)
    }

    /// Publishes a message after the earlier commands, as part of their pipeline if they have one.
    private func publish(
        _ payload: [UInt8], to channel: [UInt8], _ format: ReplyFormat, node: Node,
        output: borrowing IOBuffer
    ) {
        let size = channel.count + payload.count
        guard !deferred.hasTransactions else {
            let isShard = channel.starts(with: ShardChannel.prefix)
            let name = isShard ? Array(channel.dropFirst(ShardChannel.prefix.count)) : channel
            let command: ArgumentVector = [
                Array((isShard ? "spublish" : "publish").utf8), name, payload,
            ]
            return add(.transaction(Transaction(.command(command))), format, size: size)
        }
        add(.publish(channel: channel, payload: payload), format, size: size)
        _ = startDeferredCommands(node: node, output: output)
    }

    /// Starts the commands whose turn has come. Returns true if it has sent the last of them, so
    /// that any command may follow.
    private func startDeferredCommands(node: Node, output: borrowing IOBuffer) -> Bool {
        while !isClosing, !output.isBacklogged, deferred.isReady(queue) {
            guard node.canAcceptRequests, !node.pubSub.isBacklogged, !node.isSliceOver
            else {
                isThrottled = true
                return false
            }
            invariant(gate.caller.isAuthenticated, rule: "U2", "client \(id) outlives its account")
            let (number, work) = deferred.start()
            let request = RequestID(session: id, number: number)
            let outer = node.enter(node.span(of: request))
            defer { node.enter(outer) }
            switch work {
            case .publish(let channel, let payload):
                node.publish(payload, to: channel, request)
                if deferred.isEmpty { return true }
            case .push(let key, _, let command, _):
                var push = Request.atomic(key, command)
                waitForZone(after: push, request, node: node)
                if state.tracking != nil { push = tracked(push, request, node: node) }
                node.submit(push, request, isFollowed: deferred.hasPushes)
                if deferred.isEmpty { return true }
            case .transaction(let transaction):
                transactions[number] = transaction
                guard let script = transaction.asAtomicCommand else {
                    node.run(transaction, request)
                    continue
                }
                waitForZone(after: script, request, node: node)
                node.submit(script, request, isFollowed: false)
            }
        }
        return false
    }

    private func finishDeferredCommands(
        with response: Response, _ number: UInt64, node: Node, output: inout IOBuffer
    ) {
        if case .atomic(.error(_, .needsTransaction), _) = response,
            let script = transactions[number]
        {
            return node.run(script, RequestID(session: id, number: number))
        }
        transactions[number] = nil
        for (number, response) in deferred.finish(with: response) {
            node.forgetLostAttempt(of: RequestID(session: id, number: number))
            if finishExec(response, number, node: node, output: &output) { continue }
            _ = queue.receive(.response(response), size: response.valueBytes, number)
        }
        flush(&output, node: node)
    }
}

/// Keeps pushes behind the earlier commands of their pipeline.
extension RedisConnection {
    private static let deleteCommand = RESPCommandSpec.table[RESPCommandSpec.number(of: "del")]
        .definition

    /// Returns the number before which all requests must finish before the next one, a push, can
    /// start. Returns nil if it can start now.
    private func awaitedEnd(ofPush command: CommandDefinition, to key: KeyHash) -> UInt64? {
        guard !queue.isEmpty else { return nil }
        let end = pushOrder.awaitedEnd(of: queue.nextNumber, command, on: key)
        guard deferred.isEmpty else { return end }
        if end <= pushOrder.finishedEnd { return nil }
        guard queue.hasResults(from: pushOrder.finishedEnd, before: end, exceptPushes: true) else {
            return end
        }
        pushOrder.finishedEnd = end
        return nil
    }

    /// Keeps a command from overtaking a deferred push to its key.
    ///
    /// If each push of a long pipeline is followed by such a command, as by EXPIRE, each would take
    /// round trips of its own. The writes then become transactions, which commit together.
    private func followPushes(
        _ command: inout PendingCommand, _ arguments: RESPArguments, _ node: Node
    ) {
        guard !command.isDeferred else { return }
        var isWrite = true
        var isPush = false
        switch command.requestKind {
        case .atomic(let atomic):
            isWrite = atomic.mayWrite
            isPush = atomic.definition?.wakesClients == true
        case .get where command.requestCount == 1: isWrite = false
        case .set: break
        case .delete where command.requestCount == 1: break
        default:
            command.waitsForEarlierCommands = true
            return
        }
        let hash = node.hash(of: GrepvineKey(Array(arguments[1])))
        guard deferred.groupsWrites || !isPush && deferred.hasPush(to: hash) else { return }
        guard isWrite, mayDefer,
            deferred.groupsWrites || parser.commands.count == CommandParser.capacity,
            state.writeLevel ?? node.configuration.writeConsistency == .quorum
        else {
            command.waitsForEarlierCommands = true
            return
        }
        command = PendingCommand(Transaction(.command(ArgumentVector(arguments))), command.format)
        deferred.groupsWrites = true
    }
}

/// Reads of several keys.
extension RedisConnection {
    /// Whether the keys have no earlier command of the connection in flight, other than such reads.
    private func mayBeginSnapshot(_ arguments: RESPArguments, _ node: Node) -> Bool {
        guard !repeatsSnapshots else { return false }
        return queue.isEmpty || snapshots.first?.firstNumber == queue.headNumber
            || arguments.dropFirst().allSatisfy { node.isKeyIdle($0, for: id) }
    }

    /// Whether a command may start although the snapshots before it may still be repeated.
    private func mayFollowSnapshots(
        _ command: PendingCommand, _ arguments: RESPArguments, _ node: Node
    ) -> Bool {
        if command.isDeferred { return true }
        // The search below is linear.
        guard command.isRead, command.requestCount == 1, snapshots.count <= 16 else { return false }
        let hash = node.hash(of: GrepvineKey(Array(arguments[1])))
        return !snapshots.contains { $0.mayInclude(hash) }
    }

    /// Notes the local versions before the first read. Returns the reads that are in `readKeys`.
    private func beginSnapshot(_ arguments: RESPArguments, _ node: Node) -> Range<Int> {
        // A single node answers all reads at once, unless `interruptSnapshot` is called.
        guard
            !node.isSoleOwner || !snapshots.isEmpty || state.cachesReply
                || state.watched != nil || node.hasLargeRecords
        else { return 0..<0 }
        let reads = 0..<arguments.count - 1
        hashKeys(reads, of: arguments, node)
        addSnapshot(from: queue.nextNumber, arguments, hashes: readKeys, node)
        return reads
    }

    /// Makes a single node repeat a command of which it has not answered all reads at once.
    private func interruptSnapshot(
        of command: borrowing PendingCommand, _ arguments: RESPArguments, _ node: Node
    ) {
        let number = command.firstRequestNumber
        guard snapshots.last?.firstNumber != number else { return }
        addSnapshot(from: number, arguments, hashes: nil, node)
    }

    private func addSnapshot(
        from number: UInt64, _ arguments: RESPArguments, hashes: [RecordStore.Prefetch]?,
        _ node: Node
    ) {
        let block = onBehalfOfClient(Transaction(.command(ArgumentVector(arguments))), node)
        snapshots.append(SnapshotRead(block, firstNumber: number, arguments, hashes: hashes, node))
    }

    /// Returns whether the oldest command, which has its `count` results, may be answered. If not,
    /// it has been started again as a transaction.
    private func confirmSnapshot(_ count: Int, node: Node) -> Bool {
        guard let snapshot = snapshots.first, snapshot.firstNumber <= queue.headNumber else {
            return true
        }
        let wasRepeated = snapshot.firstNumber < queue.headNumber
        guard
            wasRepeated || !repeatsSnapshots && snapshot.isConfirmed(node)
                || queue.hasFailure(inOldest: count)
        else {
            repeatsSnapshots = true
            node.run(snapshot.block, RequestID(session: id, number: queue.restartOldest(count)))
            return false
        }
        snapshots.removeFirst()
        if snapshots.isEmpty {
            snapshots = []
            repeatsSnapshots = false
        }
        return true
    }
}

extension Transaction {
    private static let evalName = KeyOperation.script.tag

    /// A single script on one key as an atomic command, which the key's proposer batches with those
    /// of all nodes. That node knows neither the caller's rights nor its database. It declines a
    /// script that needs more than the key.
    fileprivate var asAtomicCommand: Request? {
        guard case .script(let text, let call) = body, pipeline.isEmpty, database == 0, !isReadOnly,
            permissions == nil, let (keys, arguments) = call.scriptInputs, keys.count == 1,
            let key = keys.first.map({ Array($0) }), GrepvineKey.isValid(key)
        else { return nil }
        let script = ArgumentVector([Self.evalName, text], followedBy: arguments)
        return .atomic(GrepvineKey(key), AtomicCommand(script))
    }
}

/// Receives responses and push messages, and writes replies in the order of their commands.
extension RedisConnection {
    /// Writes a reply immediately, or queues it if earlier commands are still waiting.
    func reply(_ output: inout IOBuffer, _ write: (inout IOBuffer) -> Void) {
        guard queue.isEmpty else {
            write(&scratch)
            queue.append(ready: scratch.bytes)
            scratch.removeAll()
            return scratch.shrink(keeping: Connection.readSize)
        }
        let start = output.count
        write(&output)
        countIfError(in: output, at: start)
    }

    func reply(error text: String, _ output: inout IOBuffer) {
        reply(&output) { $0.appendError(text) }
    }

    /// Handles the node's response to request `number`, then writes every reply that is complete
    /// and next in order.
    package func deliver(
        _ response: Response, _ number: UInt64, node: Node, output: inout IOBuffer
    ) {
        var size = 0
        lastActivityTime = node.now
        if ownWrites.hasInFlight { finishOwnWrite(response, number, node: node) }
        defer { if !queue.heldPushes.isEmpty { releasePushes(&output) } }
        if gate.pendingLogin == number {
            return finishLogin(response, number, node: node, output: &output)
        }
        switch response {
        case .hits(let batch):
            return collect(batch, number, node: node, output: &output)
        case .entry(let entry?) where entry.contentType.isChunked:
            if case .readCommand? = queue.waiting(number)?.format {
                invariantFailure("client \(id) must evaluate a command without its chunks")
            }
        case .entry, .atomic: size = response.valueBytes
        case .failure: pendingCommand?.recordFailure(number)
        default: break
        }
        if deferred.running == number {
            return finishDeferredCommands(with: response, number, node: node, output: &output)
        }
        if closesIfBlocked, queue.barrier == number {
            closesIfBlocked = false
            if case .atomic(.null, _) = response {
                transactions[number] = nil
                isClosing = true
                return discardReplies()
            }
        }
        if !transactions.isEmpty {
            transactions[number] = nil
            if finishExec(response, number, node: node, output: &output) { return }
        }
        complete(number, with: .response(response), size: size, node: node, output: &output)
    }

    /// Stores the result of a request, unless it was cancelled, and writes the replies that are due.
    func complete(
        _ number: UInt64, with result: ReplyQueue.PartResult, size: Int = 0, node: Node,
        output: inout IOBuffer
    ) {
        if queue.receive(result, size: size, number) { flush(&output, node: node) }
    }

    package func deliver(
        _ page: KeyspaceQueryResult, _ number: UInt64, node: Node, output: inout IOBuffer
    ) {
        let size = page.keys.reduce(0) { $0 + $1.bytes.count }
        complete(number, with: .page(page), size: size, node: node, output: &output)
    }

    private static let written = Response.written(
        GrepvineWriteReceipt(version: .zero, acks: 0, owners: 0))

    /// Handles a result from `ConnectionReplies`. If the command is the oldest one, as it
    /// usually is, the reply is written directly.
    package func deliver(
        _ reply: ConnectionReplies.Reply, of replies: borrowing ConnectionReplies, node: Node,
        output: inout IOBuffer
    ) {
        lastActivityTime = node.now
        let record: RecordView? =
            switch reply.kind {
            case .ok, .absent: nil
            case .value(let start): replies.record(at: start)
            case .retained(let index): replies.retained[index].view
            }
        guard let (format, version, command) = queue.removeIfOldest(reply.number) else {
            let isReceived =
                switch reply.kind {
                case .ok: queue.receive(.response(Self.written), reply.number)
                case .absent, .value: queue.receive(record: record, reply.number)
                case .retained(let index):
                    queue.receive(retained: replies.retained[index], reply.number)
                }
            if isReceived, queue.isReady { flush(&output, node: node) }
            return
        }
        let start = output.count
        switch format {
        case .ok: output.appendOK()
        case .get: ReplyEncoder.appendString(record.map(FetchedValue.init), version, to: &output)
        default: encoder.append(record.map(FetchedValue.init), format, version, to: &output)
        }
        countIfError(in: output, at: start)
        if let command { recordReply(command) }
        endSpans()
        if queue.isReady || pendingCommand != nil { flush(&output, node: node) }
    }

    package func deliver(_ text: String, _ number: UInt64, node: Node, output: inout IOBuffer) {
        complete(number, with: .text(text), size: text.utf8.count, node: node, output: &output)
    }

    /// A subscriber is disconnected when its output buffer reaches this many bytes, as in Redis.
    private static let maxPubSubOutput = 32 << 20

    /// Returns whether the output has room for a push message, and closes the connection if not.
    func hasRoomForPush(_ output: borrowing IOBuffer) -> Bool {
        guard output.count + queue.bytes + queue.heldPushes.count >= Self.maxPubSubOutput else {
            return true
        }
        isClosing = true
        if deferred.hasUnsubmitted { discardReplies() }
        return false
    }

    /// Sends a push message after the replies to all earlier commands, including a command whose
    /// requests have been submitted only in part.
    ///
    /// - Parameter waitsForExec: Whether the message must also follow the reply to a running EXEC.
    func push(_ output: inout IOBuffer, waitsForExec: Bool, _ write: (inout IOBuffer) -> Void) {
        guard isInsideReply || waitsForExec && isExecRunning else { return reply(&output, write) }
        var message = IOBuffer()
        write(&message)
        queue.hold(push: message.bytes)
    }

    /// Sends the held push messages, unless they must still wait.
    private func releasePushes(_ output: inout IOBuffer) {
        guard !isInsideReply, !isExecRunning else { return }
        let messages = queue.takeHeldPushes()
        reply(&output) { $0.append(messages) }
    }

    private var isInsideReply: Bool { pendingCommand?.sentCount ?? 0 > 0 }

    private var isExecRunning: Bool {
        if case .exec = queue.barrier.flatMap({ queue.waiting($0) })?.format { true } else { false }
    }

    /// Sends a Pub/Sub message, after the replies to all earlier commands.
    package func deliver(
        _ message: PublishedMessage, _ payloads: SharedPayloads, output: inout IOBuffer
    ) {
        guard gate.mayReceive(message), hasRoomForPush(output) else { return }
        let prefix = ShardChannel.prefix
        let isShardChannel = message.channel.starts(with: prefix)
        func appendHeader(to buffer: inout IOBuffer) {
            buffer.appendPushHeader(message.pattern == nil ? 3 : 4, state.version)
            buffer.appendBulk(
                isShardChannel ? "smessage" : message.pattern == nil ? "message" : "pmessage")
            if let pattern = message.pattern { buffer.appendBulk(pattern) }
            buffer.appendBulk(
                isShardChannel ? Array(message.channel.dropFirst(prefix.count)) : message.channel)
        }
        let size = message.payload.count
        guard size >= ReplyQueue.minSharedSize, !isInsideReply,
            !queue.isEmpty || output.count + size > ReplyQueue.sharedWindow
        else {
            return push(&output, waitsForExec: false) {
                appendHeader(to: &$0)
                $0.appendBulk(message.payload)
            }
        }
        reply(&output) {
            appendHeader(to: &$0)
            $0.append(text: "$\(size)\r\n")
        }
        queue.append(shared: payloads.share(message.payload))
    }

    /// Sends a line of MONITOR output. The line is dropped if the client's output buffer is full.
    package func deliver(line: [UInt8], output: inout IOBuffer) {
        guard output.count + queue.bytes < IOBuffer.outputHighWaterMark else { return }
        reply(&output) { $0.append(line) }
    }

    /// Writes the replies of completed commands in order, stopping at the first command that is
    /// still waiting.
    func flush(_ output: inout IOBuffer, node: Node) {
        while queue.sharedBytes == 0 || queue.writeSharedPayload(to: &output),
            let count = queue.oldestCompletePartCount()
        {
            guard snapshots.isEmpty || confirmSnapshot(count, node: node) else { return }
            if queue[0].isSuppressed {
                var discarded = IOBuffer()
                guard writeReply(count, to: &discarded, node: node) else { return }
            } else {
                guard writeReply(count, to: &output, node: node) else { return }
            }
            if let command = queue[count - 1].command { recordReply(command) }
            queue.remove(count)
            endSpans()
            if ownWrites.hasFinished { appendOwnInvalidations(to: &output) }
        }
        let count = queue.partialPartCount
        guard count > 0, pendingCommand?.isSnapshot == false,
            let total = pendingCommand?.requestCount
        else { return }
        if queue[0].isSuppressed {
            var discarded = IOBuffer()
            guard combine(count, of: total, into: &discarded, node: node) else { return }
        } else {
            guard combine(count, of: total, into: &output, node: node) else { return }
        }
        queue.remove(count)
    }

    /// Writes the reply to the oldest command from the results of its `count` queued requests.
    /// Returns false if a failure aborted a partly written reply.
    private func writeReply(_ count: Int, to output: inout IOBuffer, node: Node) -> Bool {
        let start = output.count
        if queue.needsCombining(count) {
            guard combine(count, of: nil, into: &output, node: node) else { return false }
        } else if queue.isFetched(at: 0) {
            queue.withValue(at: 0) {
                encoder.append($0, queue[0].format, queue[0].version, to: &output)
            }
        } else {
            append(queue[0], to: &output)
        }
        countIfError(in: output, at: start, parts: count)
        return true
    }

    var encoder: ReplyEncoder {
        ReplyEncoder(now: lastInputTime, database: state.database, maxReplySize: maxReplySize)
    }

    /// Writes the reply to a command that made a single request, and updates the connection state
    /// that depends on it.
    private func append(_ part: ReplyQueue.Part, to output: inout IOBuffer) {
        switch part.format {
        case .grep(let grep): grepBytes -= grep.size
        case .watch: recordWatchedVersions(1)
        case .channels(let rule):
            guard case .response(.atomic(let names, let version)) = part.result else { break }
            var visible = part
            visible.result = .response(.atomic(gate.visibleChannels(in: names, rule), version))
            return encoder.append(visible, to: &output)
        default: break
        }
        encoder.append(part, to: &output)
    }

    /// Calls `ReplyQueue.combine`. If a key fails in a partly written reply, closes the connection
    /// and returns false, because RESP has no other way to signal the error.
    private func combine(_ count: Int, of total: Int?, into output: inout IOBuffer, node: Node)
        -> Bool
    {
        if case .watch = queue[0].format { recordWatchedVersions(count) }
        guard let failure = queue.combine(count, of: total, into: &output) else { return true }
        node.warn(
            "reply-aborted", ["address": .text(address), "reason": .text(failure.message)])
        pendingCommand = nil
        isClosing = true
        discardReplies()
        return false
    }

    private func recordWatchedVersions(_ count: Int) {
        for position in 0..<count {
            if case .response(.atomic(_, let version)) = queue[position].result {
                state.watched?.versions.append(version)
            }
        }
    }
}

/// The memory of a connection beyond its buffers.
extension RedisConnection {
    package var memory: SessionMemory {
        SessionMemory(
            requests: state.footprint + queue.resultBytes + parser.footprint + deferred.bytes
                + (isBlocked ? blockedBytes : 0),
            replies: queue.encodedBytes + queue.heldPushes.count, shared: queue.sharedBytes)
    }

    /// Moves shared messages from the reply queue to the output, which the client has emptied.
    /// Returns whether there is new output.
    package func refill(_ output: inout IOBuffer, node: Node) -> Bool {
        guard queue.sharedBytes > 0 else { return false }
        flush(&output, node: node)
        return !output.isEmpty
    }

    /// Releases the queued replies, because the connection is closed.
    package func discardReplies() {
        deferred = DeferredCommands()
        snapshots = []
        repeatsSnapshots = false
        queue.removeAll()
    }

    /// Copies the values that waiting replies read in the store, so that they keep no segment alive.
    package func releaseSegments() { queue.releaseSegments() }

    /// Releases the memory that earlier commands have needed. Call this when the buffers are empty.
    package func shrink() {
        parser.shrink()
        queue.shrink()
        scratch.shrink()
        guard isIdle else { return }
        readKeys = []
        if transactions.isEmpty { transactions = [:] }
    }
}

/// Notes the commands and errors of a Redis connection for the metrics and the slow log.
extension RedisConnection {
    /// Notes a command whose reply was written while it was executed.
    @inline(__always)
    private func recordImmediateReply(_ number: Int) { answered.add(number, startedAt: readTime) }

    /// Notes a command whose reply has waited in the queue.
    @inline(__always)
    private func recordReply(_ command: CommandLatencyTimer) {
        answered.add(
            command.spec, startedAt: command.isTimed ? command.startedAt : AnsweredRequests.untimed)
        if command.isLogged { commandStats.logIfSlow(command, for: self, now: lastActivityTime) }
    }

    /// Times a command of the general route after its handler has run.
    ///
    /// - Parameter firstNumber: The queue's `nextNumber` before the handler ran.
    private func time(_ spec: RESPCommandSpec, _ arguments: RESPArguments, firstNumber: UInt64) {
        guard pendingCommand != nil || !queue.isEmpty && queue.nextNumber != firstNumber else {
            return recordImmediateReply(spec.number)
        }
        var timer = CommandLatencyTimer(spec.number, arguments, at: readTime)
        timer.isTimed = !spec.traits.contains(.untimed)
        timer.isLogged = !spec.traits.contains(.skipMonitor)
        if pendingCommand != nil { pendingCommand?.timer = timer } else { attach(timer) }
    }

    /// Gives the timer to the newest entry of the queue, which is the last one of its command.
    private func attach(_ timer: CommandLatencyTimer) {
        var timer = timer
        if isBlocked { timer.isTimed = false }
        queue.attach(timer)
    }

    /// Counts the reply that begins at offset `start` of the output if it is an error.
    ///
    /// - Parameter parts: The number of entries at the front of the queue that produced the reply.
    @inline(__always)
    private func countIfError(in output: borrowing IOBuffer, at start: Int, parts: Int = 0) {
        guard output.count > start, output.readable[start] == UInt8(ascii: "-") else { return }
        countError(UnsafeRawBufferPointer(rebasing: output.readable[start...]), parts: parts)
    }

    @inline(never)
    private func countError(_ reply: UnsafeRawBufferPointer, parts: Int) {
        for position in 0..<parts {
            guard case .response(.failure(let failure)) = queue[position].result else { continue }
            failSpan(failure.code.rawValue, parts: parts)
            return answered.addError(failure.code.rawValue)
        }
        let prefix = reply.dropFirst().prefix(16).prefix { $0 > UInt8(ascii: " ") }
        let code = ErrorReply.code(ofPrefix: String(decoding: prefix, as: UTF8.self))
        failSpan(code, parts: parts)
        answered.addError(code)
    }
}
