package import GrepvineDistCore
@_spi(Runtime) package import GrepvineEngine
package import GrepvineFrontends
package import GrepvineNodeCore
import GrepvineServices
package import GrepvineStorage
package import GrepvineTransport

/// The open connections of a node, and the rules for all of them: which one runs when, which one is
/// paused, and which one is closed (docs/design/node.md).
///
/// The table has no descriptor and reads no clock; its time is the node's. A runtime moves bytes
/// between its sockets and the sessions' buffers, and reports the outcome of each transfer. Any call
/// may close sessions, whose sockets the runtime releases after `takeClosed`.
package final class SessionTable {
    /// What the runtime does with a socket after a write.
    package enum FlushSequel: Equatable {
        /// Nothing: the session is closed, or has more output and is flushed again.
        case none
        /// Shuts down sending, and reads until the client closes too.
        case linger
        /// Reads if the session `isReading`, and waits for room to write if `wantsToWrite`.
        case watch(wantsToWrite: Bool)
    }

    /// The runtime replaces the node when it restarts in place.
    package var node: Node { didSet { context = NodeInternals.context(of: node) } }
    private var context: NodeContext
    /// Records Redis clients' commands for MONITOR and SLOWLOG.
    package let commandStats = CommandMonitoring()
    /// The time that a client may take to send a request or to read a reply.
    private let clientTimeout: Duration

    private var sessions: [UInt64: ServerSession] = [:]
    /// The number of inbound connections whose remote end is a member.
    package private(set) var peerCount = 0
    /// Open sessions by the low bits of their IDs. Hashing would cost a lone command 1 % more.
    private var recent: [ServerSession?] = Array(repeating: nil, count: SessionTable.recentCount)
    private static let recentCount: Int = 256
    /// The sessions to flush in this turn.
    private var dirty: [ServerSession] = []
    /// The sessions with remaining work, to be resumed in the next turn.
    private var runnable: [ServerSession] = []
    /// The sessions whose next command waits for the node to have capacity, or for a time slice.
    private var throttled: [ServerSession] = []
    /// The Redis sessions that have received input in this turn, and the keys that it accesses.
    private var prepared: [ServerSession] = []
    private var prefetches: [RecordStore.Prefetch] = []
    /// The closed sessions that the runtime has not taken yet, oldest first.
    private var closed: ArraySlice<ServerSession> = []
    /// Replies to plain GETs and SETs, taken from the node for delivery to their sessions.
    private var connectionReplies = ConnectionReplies()
    /// Whether a session processed more input while output was being flushed.
    private var hasResumed = false
    /// The number of turns so far.
    package private(set) var turnCount: UInt64 = 0
    private var eviction = ClientEviction()
    private var nextMemoryCheck = Instant.start

    package init(_ node: Node, clientTimeout: Duration) {
        self.node = node
        context = NodeInternals.context(of: node)
        self.clientTimeout = clientTimeout
    }

    private var now: Instant { context.now.instant }

    package subscript(id: UInt64) -> ServerSession? {
        let slot: Int = Self.recentSlot(of: id)
        if let session = recent[slot], session.id == id { return session }
        guard let session = sessions[id] else { return nil }
        recent[slot] = session
        return session
    }

    private static func recentSlot(of id: UInt64) -> Int { Int(id % UInt64(recentCount)) }

    package var count: Int { sessions.count }

    /// The open sessions in no particular order.
    package var all: Dictionary<UInt64, ServerSession>.Values { sessions.values }

    /// The open sessions, oldest first.
    package var inOrder: [ServerSession] { sessions.values.sorted { $0.id < $1.id } }

    package func add(_ session: ServerSession) {
        let previous = sessions.updateValue(session, forKey: session.id)
        invariant(previous == nil, "session \(session.id) is opened twice")
        context.metrics.connections += 1
        context.metrics.openConnections = sessions.count
        countMemory(of: session)
        session.partialInput = session.isHandshaking ? (now, 0) : nil
    }

    /// Exempts a session from the limits on clients, because its handshake has identified a member.
    package func admitAsPeer(_ session: ServerSession) {
        session.isPeer = true
        session.budget.close(&context.budget)
        peerCount += 1
    }

    /// Ends a session and notifies the node, which releases the session's state.
    package func close(_ session: ServerSession) {
        guard sessions.removeValue(forKey: session.id) != nil else { return }
        session.isOpen = false
        closed.append(session)
        recent[Self.recentSlot(of: session.id)] = nil
        context.metrics.openConnections = sessions.count
        if session.isPeer { peerCount -= 1 }
        guard session.link == nil else { return }
        commandStats.forget(session.id)
        if !context.configuration.plantedBugs.contains(.unreleasedClientMemory) {
            session.budget.close(&context.budget)
        }
        session.release(node: node)
        session.recordAnsweredRequests(in: &context.metrics.operations, at: now)
        node.handle(.sessionClosed(session.id), at: context.now)
    }

    /// Returns the next closed session, whose socket the runtime must release.
    @inline(__always)
    package func takeClosed() -> ServerSession? {
        guard !closed.isEmpty else { return nil }
        defer { if closed.isEmpty { closed = [] } }
        return closed.removeFirst()
    }

    /// Forgets all sessions without telling the node, which has stopped.
    package func removeAll() {
        for session in sessions.values { session.isOpen = false }
        sessions = [:]
    }
}

/// Input.
extension SessionTable {
    /// Returns whether more input of the connection may be read or decompressed. The runtime asks
    /// before each read.
    @inline(__always)
    package func reserveInput(of session: ServerSession) -> Bool {
        session.hasHadInput = true
        // The input of a client in this process takes memory whether or not it is read.
        guard session.isClient, !session.isInProcess else { return true }
        return session.budget.reserveInput(session.memory, session.stream.input, context)
    }

    /// Handles the outcome of a read. A short Redis command waits for `executePrepared`.
    package func handleInput(_ outcome: Connection.FillResult, of session: ServerSession) {
        guard session.lingerDeadline == nil else { return discardInput(outcome, of: session) }
        switch outcome {
        case .read:
            if session.prepare(node: node, into: &prefetches) { return prepared.append(session) }
            execute(session)
        case .wouldBlock: break
        case .full: if session.budget.isWaiting { session.partialInput = nil }
        case .closed: session.isHalfClosed = true
        case .failed:
            guard session.outlivesFailure else { return close(session) }
            session.isHalfClosed = true
            session.hasClientGone = true
        }
        markDirty(session)
    }

    /// Handles the end of a connection whose input waits for memory. The commands that a Redis
    /// client has sent still run, but a blocked client that has gone must not be given an element.
    package func handleHangUp(ofWaiting session: ServerSession) {
        guard session.outlivesFailure, !session.isBlocked else { return close(session) }
        session.hasClientGone = true
        markDirty(session)
    }

    /// Passes a peer's frames to its session in place of the session's input.
    package func receive(frames: inout IOBuffer, on session: ServerSession) {
        session.receive(frames: &frames, node: node)
        trackPartialInput(session)
        markDirty(session)
    }

    /// Executes the commands received from Redis clients in this turn. All their keys are prefetched
    /// first, so that CPU cache misses overlap.
    ///
    /// - Parameters:
    ///   - repliesEarly: Whether a client gets its replies before the next one's commands execute.
    ///   - flush: Writes the output of a session; see `beginFlush`.
    package func executePrepared(repliesEarly: Bool, flush: (ServerSession) -> Void) {
        guard !prepared.isEmpty else { return }
        if prefetches.count > 1 { node.prefetch(prefetches) }
        prefetches.removeAll(keepingCapacity: true)
        for session in prepared where session.isOpen {
            execute(session)
            // The session's commands are waiting for other replicas, so it needs no flush yet.
            if session.stream.output.isEmpty, session.isWaiting, !session.isPaused,
                !session.hasAnsweredRequests
            {
                if session.isBlocked { countMemory(of: session) }
            } else if repliesEarly, context.isDrained, !session.isDirty {
                flush(session)
            } else {
                markDirty(session)
            }
        }
        prepared.removeAll(keepingCapacity: true)
    }

    /// Passes the buffered input to the session's protocol handler.
    func execute(_ session: ServerSession) {
        session.receive(node: node)
        trackPartialInput(session)
    }

    /// Records when a partially received command started waiting, for the client timeout.
    private func trackPartialInput(_ session: ServerSession) {
        if !session.awaitsClient {
            session.partialInput = nil
        } else if session.partialInput == nil {
            session.partialInput = (now, session.stream.bytesReceived)
        }
    }
}

/// Round-robin scheduling of sessions whose input cannot be processed in one turn.
extension SessionTable {
    package func beginTurn() { turnCount += 1 }

    /// Whether a session can make progress without waiting for I/O.
    package var hasWork: Bool {
        // Calling `canGrant` copies the budget, which `hasWaiters` avoids.
        hasRunnable || hasBacklog || context.budget.hasWaiters && context.budget.canGrant
    }

    /// Whether a session has work that needs no time slice.
    package var hasRunnable: Bool { !runnable.isEmpty }

    /// Whether sessions or the node wait only for a time slice.
    package var hasBacklog: Bool {
        !context.slice.deferred.isEmpty || !throttled.isEmpty && node.canAcceptRequests
    }

    /// Resumes the sessions that had work left after the last turn.
    package func resumeRunnable() {
        node.endBatch()
        for session in exchange(&runnable, with: []) {
            session.isQueued = false
            markDirty(session)
        }
    }

    /// Gives the rest of the time slice to the throttled sessions.
    package func resumeThrottled() {
        throttled.sort { $0.turn.rank < $1.turn.rank }
        var served = 0
        let waiting = throttled.count
        while served < waiting, node.canAcceptRequests, !context.slice.isOver {
            let session = throttled[served]
            served += 1
            session.isQueued = false
            guard session.isOpen else { continue }
            let remaining = context.slice.remaining
            execute(session)
            session.turn.length = min(max(0, remaining - context.slice.remaining), 1 << 32)
            if session.isThrottled { throttle(session) }
            markDirty(session)
        }
        throttled.removeFirst(served)
    }

    /// Continues a session whose cold values, which `beginFlush` has returned, are in memory.
    package func coldValuesLoaded(for session: ServerSession) {
        session.coldValuesLoaded()
        makeRunnable(session)
    }

    private func makeRunnable(_ session: ServerSession) {
        guard !session.isQueued else { return }
        session.isQueued = true
        runnable.append(session)
    }

    /// Queues a session that waits for capacity or for a time slice. The longer its last turn took,
    /// the more sessions may overtake it.
    private func throttle(_ session: ServerSession) {
        guard !session.isQueued else { return }
        let delay = 2 * session.turn.length * Int64(throttled.count + 1)
        session.turn.rank = now.nanoseconds + delay
        session.isQueued = true
        throttled.append(session)
    }

    /// Resumes the commands that backpressure left in a session's input. This happens at most once
    /// per turn, so that one fast client cannot starve the others.
    private func resume(_ session: ServerSession) {
        guard session.canResume, session.lastResumedTurn != turnCount else { return }
        if session.hasYielded, !reserveInput(of: session) { return }
        session.lastResumedTurn = turnCount
        // The commands may queue frames for peers, which need another pass.
        hasResumed = true
        execute(session)
    }
}

/// Output.
extension SessionTable {
    /// The time after which a turn stops refilling the output of a fast subscriber.
    private static let maxTurn = Duration.milliseconds(50)
    /// How long to wait for a client to close its end after the node has shut down sending.
    private static let lingerTimeout = Duration.seconds(2)

    /// Schedules the session to be flushed in this turn, because its output or its interest in input
    /// may have changed.
    package func markDirty(_ session: ServerSession) {
        if session.stream.output.count > ConnectionBudget.allowance { countMemory(of: session) }
        guard !session.isDirty else { return }
        session.isDirty = true
        dirty.append(session)
    }

    package var hasDirty: Bool { !dirty.isEmpty }

    /// Whether the runtime must perform effects and flush again before the turn ends.
    package var needsAnotherPass: Bool { !context.isDrained || !dirty.isEmpty || hasResumed }

    /// Calls `flush` for the open sessions that are marked dirty. A session that is marked meanwhile
    /// is left for the next call.
    package func flushDirty(_ flush: (ServerSession) -> Void) {
        let count = dirty.count
        guard count > 0 else { return }
        for index in 0..<count {
            let session = dirty[index]
            session.isDirty = false
            if session.isOpen { flush(session) }
        }
        dirty.removeFirst(count)
    }

    /// Lets a paused session produce more output. The runtime then writes, unless the session
    /// `hasClientGone`, and calls `finishFlush`.
    ///
    /// - Returns: The values that the runtime must load from disk for the next commands, if any.
    package func beginFlush(of session: ServerSession) -> [ColdValueLocation]? {
        resume(session)
        guard !session.wantsInput else { return nil }
        if session.isThrottled { throttle(session) }
        return session.takeAwaitedValues()
    }

    /// Handles the outcome of a write.
    ///
    /// - Parameters:
    ///   - durableEnd: The offset in the output after which replies wait for an fsync.
    ///   - time: The present time, which is later than the node's in a long turn.
    package func finishFlush(
        of session: ServerSession, _ outcome: Connection.FlushResult, durableEnd: UInt64 = .max,
        at time: @autoclosure () -> Instant
    ) -> FlushSequel {
        var outcome = outcome
        if case .failed = outcome, session.outlivesFailure { session.hasClientGone = true }
        if session.hasClientGone {
            session.stream.output.removeAll()
            outcome = .done
        }
        if outcome == .done, session.refill(node: node) {
            // A subscriber that reads quickly must not keep the turn for all of a large message.
            let mayContinue = session.isQueued || time() < now + Self.maxTurn
            if mayContinue { markDirty(session) } else { makeRunnable(session) }
            return .none
        }
        if session.hasAnsweredRequests {
            session.recordAnsweredRequests(
                in: &context.metrics.operations, at: time(), durableEnd: durableEnd)
        }
        countMemory(of: session)
        switch outcome {
        case .done:
            session.stalledOutput = nil
            if let sequel = continueAfterOutput(session) { return sequel }
        case .withheld where session.stream.isOverOutputLimit,
            .wouldBlock where session.stream.isOverOutputLimit:
            disconnectSlow(session, "output-limit")
            return .none
        case .withheld:
            session.stalledOutput = nil
            if session.canResume { makeRunnable(session) }
        case .wouldBlock: session.stalledOutput = session.stalledOutput ?? (now, session.progress)
        case .failed:
            close(session)
            return .none
        }
        session.isReading = session.shouldReadSocket && !session.isHalfClosed
        return .watch(wantsToWrite: outcome == .wouldBlock)
    }

    /// Continues or ends a session whose output is sent. Returns nil if it continues.
    private func continueAfterOutput(_ session: ServerSession) -> FlushSequel? {
        // The frames held in the peer's outbox can follow.
        if let link = session.link, context.peers.isBlocked(link.peer) { markDirty(session) }
        if session.canResume {
            makeRunnable(session)
        } else if session.isHalfClosed && !session.repliesAfterHalfClose {
            guard session.endLongCommand(node: node) else {
                close(session)
                return FlushSequel.none
            }
            if !session.isBlocked { markDirty(session) }
        } else if session.isClosing && !session.isWaiting {
            return beginLingeringClose(session)
        }
        return nil
    }

    /// Waits up to `lingerTimeout` for the client to close after its last reply. Closing while the
    /// client is still sending would cause a TCP reset, which can discard that reply.
    private func beginLingeringClose(_ session: ServerSession) -> FlushSequel {
        guard session.lingerDeadline == nil else { return .none }
        guard session.link == nil, !node.isShuttingDown || session.frontend == .resp else {
            close(session)
            return .none
        }
        session.lingerDeadline = now + Self.lingerTimeout
        discardInput(.wouldBlock, of: session)
        session.isReading = true
        return .linger
    }

    /// Drops input during a lingering close. Many HTTP clients read only after their upload, so
    /// each byte extends the wait by a millisecond, until the idle timeout closes the connection.
    private func discardInput(_ outcome: Connection.FillResult, of session: ServerSession) {
        let extra = Duration.milliseconds(session.stream.input.count)
        session.stream.input.removeAll()
        if let deadline = session.lingerDeadline, session.idleSince != nil, !session.isOverflow {
            let latest = now + max(clientTimeout, Self.lingerTimeout)
            session.lingerDeadline = min(deadline + extra, latest)
        }
        switch outcome {
        case .closed, .failed: close(session)
        case .read, .wouldBlock, .full: break
        }
    }
}

/// The node's replies and messages to its clients.
extension SessionTable {
    /// The rounds of effects after which output is sent, although these have caused more effects.
    private static let maxEffectRounds = 16

    /// Takes the node's effects and passes them to the runtime in order, which hands those for
    /// clients to `reply` and `perform`. Also delivers the replies that are not effects.
    package func performEffects(_ perform: (NodeEffect) -> Void) {
        hasResumed = false
        var rounds = 0
        while !context.isDrained, rounds < Self.maxEffectRounds {
            rounds += 1
            var effects: [NodeEffect] = []
            context.swapEffects(with: &effects)
            for effect in effects { perform(effect) }
            // Growing the array again in every turn would make malloc merge its free lists.
            if context.effects.isEmpty, effects.capacity < 1 << 14 {
                effects.removeAll(keepingCapacity: true)
                context.swapEffects(with: &effects)
            }
            deliverConnectionReplies()
        }
    }

    private func deliverConnectionReplies() {
        guard !context.replies.connections.isEmpty else { return }
        swap(&connectionReplies, &context.replies.connections)
        var next = 0
        while next < connectionReplies.replies.count {
            let run = connectionReplies.sessionRange(from: next)
            next = run.upperBound
            guard let session = self[connectionReplies.replies[run.lowerBound].session] else {
                continue
            }
            session.deliver(run, of: connectionReplies, node: node)
            markDirty(session)
        }
        connectionReplies.removeAll()
        // If the two buffers took turns, both would grow to the size of the largest batch.
        if context.replies.connections.isEmpty {
            swap(&connectionReplies, &context.replies.connections)
        }
    }

    /// Delivers a response. Returns false if the request belongs to no open session.
    @discardableResult
    package func reply(_ response: Response, to id: RequestID) -> Bool {
        guard let session = self[id.session] else { return false }
        session.deliver(response, id.number, node: node)
        markDirty(session)
        return true
    }

    /// Performs an effect that concerns the connections of clients.
    package func perform(_ effect: NodeEffect) {
        switch effect {
        case .reply(let response, let id): reply(response, to: id)
        case .keys(let page, let id):
            update(id.session) {
                $0.resp?.deliver(page, id.number, node: node, output: &$0.stream.output)
            }
        case .message(let message, let client):
            guard let session = self[client] else { return }
            session.deliver(message, context.budget.shared)
            if session.isClosing { node.pubSub.subscriptions.removeAll(of: client) }
            // Unlike payloads, names are copied for each receiver.
            let nameBytes = message.channel.count + (message.pattern?.count ?? 0)
            if nameBytes > 256 { countMemory(of: session) }
            finishPush(to: session)
        case .invalidation(let message, let client):
            guard let session = self[client] else { return }
            session.deliver(message)
            finishPush(to: session)
        case .monitorLine(let line, let client):
            update(client) { $0.resp?.deliver(line: line, output: &$0.stream.output) }
        case .listClients(let filter, let id): listClients(filter, to: id)
        case .disconnect(let filter, let id): disconnect(filter, for: id)
        case .closeSubscriber(let client): if let session = sessions[client] { close(session) }
        case .resume(let client): update(client) { $0.resume(context.budget) }
        case .accessChanged: revalidateAll()
        default: invariantFailure("the runtime must perform \(effect)")
        }
    }

    /// Changes a session and marks it dirty, unless it has been closed.
    package func update(_ id: UInt64, _ change: (ServerSession) -> Void) {
        guard let session = self[id] else { return }
        change(session)
        markDirty(session)
    }

    /// Push messages reserve no memory, and one turn can copy too many to wait for the eviction.
    private func finishPush(to session: ServerSession) {
        markDirty(session)
        guard context.budget.bytes / 2 > context.budget.limit,
            context.budget.bytes(ofSession: session.id) > MemoryBudget.largeSize
        else { return }
        disconnectSlow(session, "output-limit")
        session.stream.output.removeAll()
        session.stream.output.trim()
    }

    private func listClients(_ filter: ClientFilter, to id: RequestID) {
        let subscriptions = node.pubSub.subscriptions
        let lines = matchingClients(filter).compactMap {
            $0.resp?.clientListLine(subscriptions, now: now)
        }
        update(id.session) {
            $0.resp?.deliver(lines.joined(), id.number, node: node, output: &$0.stream.output)
        }
    }

    private func matchingClients(_ filter: ClientFilter) -> [ServerSession] {
        inOrder.filter { session in
            session.frontend == .resp && !session.isClosing
                && filter.accepts(session.id, session.address, node.pubSub.subscriptions)
        }
    }

    /// Implements CLIENT KILL: replies to the requester, then closes the matching clients once
    /// their pending replies are sent. A blocked client is closed at once.
    private func disconnect(_ filter: ClientFilter, for id: RequestID) {
        let clients = matchingClients(filter)
        guard reply(.atomic(.count(clients.count), .zero), to: id) else { return }
        for session in clients {
            session.kill(node: node)
            markDirty(session)
        }
    }

    /// Applies changed users and tokens to the open connections. Those that have lost their
    /// credentials are closed at once, without their outstanding replies (rule U2). A stream of
    /// changes gets its error record first, unless its reader is behind.
    private func revalidateAll() {
        for session in inOrder where !session.revalidate(node: node) {
            session.isClosing = true
            if session.hasInterruptedFeed, session.stalledOutput == nil {
                markDirty(session)
            } else {
                close(session)
            }
        }
    }
}

/// Timeouts.
extension SessionTable {
    private static let loginTimeout = Duration.seconds(10)
    /// A client that sends a request or reads a reply at least this fast is not disconnected, even
    /// if the transfer outlasts the client timeout.
    private static let minBytesPerSecond: Int64 = 1024

    /// The time after which an HTTP connection without a request is closed.
    private var httpIdleTimeout: Duration { clientTimeout * 4 }

    /// Closes a connection that is too slow to log in, to send a command or to read its replies, and
    /// shrinks the buffers of an idle one. The runtime calls this once a second for each session.
    package func inspect(_ session: ServerSession) {
        guard session.isOpen, !closeIfLoginTimedOut(session) else { return }
        if session.announceTopology(of: node) { markDirty(session) }
        session.resp?.releaseSegments()
        if session.partialInput == nil { trackPartialInput(session) }
        if isTooSlow(&session.partialInput, session.stream.bytesReceived) {
            disconnectSlow(session, "request-timeout", mayReply: true)
        } else if let since = session.idleSince, now - since > httpIdleTimeout {
            close(session)
        } else if isTooSlow(&session.stalledOutput, session.progress) {
            disconnectSlow(session, "reply-timeout")
        } else if let deadline = session.lingerDeadline, deadline < now {
            close(session)
        } else if session.stalledOutput != nil {
            // Linux reports a socket as writable only when much of its buffer is free. A write
            // finds the progress of a slower reader.
            markDirty(session)
        } else if session.stream.input.isEmpty, session.stream.output.isEmpty {
            session.shrink()
            countMemory(of: session)
        }
    }

    /// Closes a connection that must log in and has not done so in time. Returns whether it did.
    private func closeIfLoginTimedOut(_ session: ServerSession) -> Bool {
        guard !node.allowsAnonymousClients, session.admissionDeadline == nil,
            !session.isAuthenticated(node: node)
        else {
            session.loginDeadline = nil
            return false
        }
        let deadline = session.loginDeadline ?? now + min(Self.loginTimeout, clientTimeout)
        session.loginDeadline = deadline
        guard deadline <= now else { return false }
        context.metrics.access.loginTimeouts += 1
        close(session)
        return true
    }

    /// Returns whether a transfer stayed below the minimum rate for one client timeout. Each
    /// elapsed timeout starts a new measurement window.
    private func isTooSlow(_ window: inout (since: Instant, bytes: UInt64)?, _ bytes: UInt64)
        -> Bool
    {
        guard let (since, earlier) = window, now - since > clientTimeout else { return false }
        window = (now, bytes)
        let minBytes = (now - since).wholeMilliseconds * Self.minBytesPerSecond / 1000
        return Int64(bytes - earlier) < minBytes
    }

    private func disconnectSlow(_ session: ServerSession, _ reason: String, mayReply: Bool = false)
    {
        context.metrics.connectionsDisconnected += 1
        context.log(
            .warning, "slow-connection-closed",
            ["address": .text(session.address), "reason": .text(reason)])
        if mayReply, session.timeOutRequest(node: node) { return markDirty(session) }
        close(session)
    }
}

/// Enforcement of the `MemoryBudget` on client connections.
extension SessionTable {
    private static let memoryCheckInterval = Duration.milliseconds(10)

    /// Counts what a client's connection holds.
    @inline(__always)
    private func countMemory(of session: ServerSession) {
        guard session.isClient else { return }
        let stream = session.stream
        if context.budget.hasManyBuffers, stream.input.isEmpty, stream.output.isEmpty {
            session.shrink()
        }
        session.budget.update(
            session.memory, input: &stream.input, output: &stream.output, &context.budget)
    }

    /// Frees memory if the budget is short, and continues the work that has waited for it. Returns
    /// whether there may be new effects.
    ///
    /// - Parameter share: Calls `Node.shareMemory`. It runs before each search for clients to evict.
    package func balanceMemory(share: () -> Void) -> Bool {
        context.budget.countSharedPayloads()
        let isDue = nextMemoryCheck <= now
        if isDue {
            nextMemoryCheck = now + Self.memoryCheckInterval
            share()
        }
        guard context.budget.isShort || context.budget.hasWaiters else { return false }
        if isDue { evictClients() }
        node.grantMemory()
        return true
    }

    private func evictClients() {
        let holders = context.budget.sessions.sorted().compactMap { sessions[$0] }
        for session in holders {
            let wasWaiting = session.budget.isWaiting
            countMemory(of: session)
            if wasWaiting != session.budget.isWaiting || session.canResume { markDirty(session) }
        }
        let clients = holders.filter(\.isClient).map {
            ClientEviction.Client(
                session: $0.id, bytes: context.budget.bytes(ofSession: $0.id) + $0.memory.shared,
                progress: $0.stream.bytesSent &+ $0.stream.bytesReceived,
                isBlocking: $0.isBlocking(context.budget, at: now))
        }
        let budget = context.budget
        if eviction.evict(among: clients, budget, at: now, close: evict) {
            context.budget.promoteNewest()
        }
    }

    /// Closes a connection, and returns the bytes that the budget then holds.
    private func evict(_ client: ClientEviction.Client) -> Int {
        if let session = sessions[client.session] {
            context.metrics.evictedClients += 1
            context.log(
                .warning, "client-evicted",
                [
                    "address": .text(session.address),
                    "user": .text(context.budget.user(of: session.id)),
                    "bytes": .count(client.bytes),
                ])
            close(session)
        }
        context.budget.countSharedPayloads()
        return context.budget.bytes
    }
}
