import CLinux
import Glibc
import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineHTTP
import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// Connection handling: accepts, reads, writes, and disconnects slow clients.
extension GrepvineServer {
    func accept(_ listener: Listener) {
        for _ in 0..<256 {
            guard let accepted = acceptNext(of: listener) else { return }
            let isRedis = listener === listeners.resp
            // The input also holds a pipeline whose client does not read yet.
            let maxInput = max(node.limits.maxCommandSize, 64 << 20)
            let connection = Connection(
                accepted,
                inputLimit: isRedis ? maxInput + 1 << 16 : FrameHeader.maxFrameSize * 2,
                outputLimit: .max)
            let session = makeSession(connection, acceptedBy: listener)
            offerTLS(to: session)
            if clientCount >= clientLimit { admitOverLimit(session) }
            guard register(session) else { return pauseAccepting() }
            if session.isClosing { markDirty(session) }
        }
    }

    private func acceptNext(of listener: Listener) -> AcceptedSocket? {
        do throws(SocketError) {
            return try listener.accept()
        } catch {
            // Any other error belongs to one connection, which the kernel has dropped.
            if error.isShortage {
                node.warn("accept-paused", ["reason": .of(error)])
                pauseAccepting()
            }
            return nil
        }
    }

    /// Lets new connections wait in the listen backlog for a second.
    private func pauseAccepting() {
        watchListeners([])
        node.handle(.dataPlane(isHealthy: false), at: now)
        acceptResumeTime = now.instant + .seconds(1)
    }

    /// Returns false if the poller has refused the change.
    @discardableResult
    func watchListeners(_ interest: PollInterest) -> Bool {
        do throws(SocketError) {
            for case (let listener?, let token) in listeners.all {
                try poller.modify(listener.descriptor, token: token, interest: interest)
            }
            return true
        } catch {
            warn(ofShortage: error)
            return false
        }
    }

    /// Adds a session to the event loop. If the poller refuses it, closes it and returns false.
    func register(_ session: ServerSession) -> Bool {
        sessions[session.id] = session
        node.metrics.connections += 1
        do throws(SocketError) {
            try poller.add(
                session.connection.descriptor, token: session.id, interest: session.interest)
        } catch {
            refuse(session, WatchShortage(cause: error))
            return false
        }
        countMemory(of: session)
        node.metrics.openConnections = sessions.count
        session.partialInput = session.isHandshaking ? (now.instant, 0) : nil
        return true
    }

    /// Closes a new connection. A Redis or HTTP client is told why, unless it may expect TLS.
    private func refuse(_ session: ServerSession, _ shortage: WatchShortage) {
        warn(ofShortage: shortage)
        if configuration.tls == nil, session.frontend != .rpc {
            appendRefusal("\(shortage)", status: 503, to: session)
            _ = session.connection.flush()
        }
        closeSession(session)
    }

    /// Gives the poller the session's interest, which also reports the events that are pending.
    /// After a failure, the periodic tasks try again.
    func rearm(_ session: ServerSession) {
        let descriptor = session.connection.descriptor
        guard descriptor >= 0 else { return }
        do throws(SocketError) {
            try poller.modify(descriptor, token: session.id, interest: session.interest)
            session.needsRearming = false
        } catch {
            session.needsRearming = true
            warn(ofShortage: error)
        }
    }

    func nextSessionID() -> UInt64 {
        lastSessionID += 1
        return lastSessionID
    }

    func makeSession(_ connection: Connection, acceptedBy listener: Listener) -> ServerSession {
        let id = nextSessionID()
        let address = connection.peer.description
        if listener === listeners.rpc {
            return ServerSession(connection, id: id, .rpc(RPCSession(id: id, address: address)))
        }
        if listener === listeners.http {
            let http = HTTPSession(id: id)
            http.origin = ConnectionOrigin(address: address)
            http.hostCheck = hostCheck(for: listener)
            return ServerSession(connection, id: id, .http(http), acceptTime: now.instant)
        }
        let resp = RedisConnection(
            id: id, address: address, limits: configuration.node.limits, commandStats: commandLog,
            now: now)
        resp.localAddress = (try? Socket.localAddress(of: connection.descriptor))?.address
        return ServerSession(connection, id: id, .resp(resp))
    }

    /// The check of `Host` headers; nil if the node has TLS or listens beyond loopback.
    private func hostCheck(for listener: Listener) -> HostCheck? {
        guard configuration.tls == nil, listener.local.address.isLoopback else { return nil }
        let own = node.configuration
        return HostCheck(
            names: [own.address.host, own.clientHost, configuration.listenHost].compactMap(\.self))
    }

    func handleReadiness(_ session: ServerSession, _ readiness: PollEvent) {
        if session.connection.isConnecting {
            guard readiness.isWritable || readiness.isHungUp else { return }
            return finishConnecting(session)
        }
        if readiness.isHungUp || readiness.isReadable && session.isReading {
            read(session, readiness)
        } else if readiness.isReadable {
            // Registering the socket again, when the pause ends, reports this input again.
            session.interest.remove(.read)
            rearm(session)
        }
        if readiness.isWritable { markDirty(session) }
    }

    private func read(_ session: ServerSession, _ readiness: PollEvent) {
        session.hasHadInput = true
        let outcome = reserveInput(of: session) ? session.connection.fill() : .full
        // A blocked client that has gone must not be given an element.
        if session.budget.isWaiting,
            readiness.isHungUp || readiness.isReadClosed && session.resp?.isBlocked == true
        {
            guard session.outlivesFailure, session.resp?.isBlocked == false else {
                return closeSession(session)
            }
            // The end of the wait registers the socket again, which reports the rest of its input.
            session.hasClientGone = true
            session.interest.remove(.read)
            return markDirty(session)
        }
        rearmIfNeeded(session, after: outcome, of: readiness)
        if session.lingerDeadline != nil { return discardInput(outcome, of: session) }
        if session.admissionDeadline != nil, !admit(session, after: outcome) { return }
        switch outcome {
        case .read:
            refreshStaleClock()
            if session.prepare(node: node, into: &prefetches) {
                return sessionsWithInput.append(session)
            }
            let wasHandshaking = session.isHandshaking
            if !injectInputFaults(of: session) { session.receive(node: node) }
            if wasHandshaking, !session.isHandshaking { handleHandshake(session) }
            trackPartialInput(session)
        case .wouldBlock: break
        case .full: if session.budget.isWaiting { session.partialInput = nil }
        case .closed:
            session.isHalfClosed = true
        case .failed:
            guard session.outlivesFailure else { return closeSession(session) }
            session.isHalfClosed = true
            session.hasClientGone = true
        }
        markDirty(session)
    }

    /// Reads the clocks again in a long loop iteration. Input that was sent after the iteration
    /// began would otherwise seem to come from a clock that is ahead (rule V3).
    private func refreshStaleClock() {
        guard SystemClock.instant().nanoseconds - now.instant.nanoseconds > 50_000_000 else {
            return
        }
        now = node.advanceClock(SystemClock.now())
    }

    /// Re-arms the socket if this read may have left data or an end of file unread, because
    /// edge-triggered epoll would not report it again.
    private func rearmIfNeeded(
        _ session: ServerSession, after outcome: Connection.FillResult, of readiness: PollEvent
    ) {
        switch outcome {
        // With TLS, a read that yields no plaintext has not necessarily drained the socket.
        case .read, .wouldBlock:
            guard session.connection.mayHaveMoreInput || readiness.isReadClosed else { return }
        case .full: break
        case .closed, .failed: return
        }
        rearm(session)
    }

    /// Executes the commands received from Redis clients in this loop iteration. All their keys are
    /// prefetched first, so that CPU cache misses overlap. Replies are sent immediately where
    /// possible, so that one client can proceed while the next one's commands execute.
    func executeReadCommands() {
        guard !sessionsWithInput.isEmpty else { return }
        if prefetches.count > 1 {
            node.prefetch(prefetches)
        }
        prefetches.removeAll(keepingCapacity: true)
        for session in sessionsWithInput {
            session.receive(node: node)
            trackPartialInput(session)
            // The session's commands are waiting for other replicas, so it needs no flush yet.
            if session.connection.output.isEmpty, session.isWaiting, !session.isPaused,
                !session.hasAnsweredRequests
            {
                if session.resp?.isBlocked == true { countMemory(of: session) }
                continue
            }
            // With a write-ahead log, replies are sent later in the loop iteration, so that the
            // records of all sessions are written to the log together.
            if node.context.isDrained, !session.isDirty, disk == nil {
                flush(session)
            } else {
                markDirty(session)
            }
        }
        sessionsWithInput.removeAll(keepingCapacity: true)
    }

    /// Handles a completed handshake, which identifies the remote end as a peer or a client.
    private func handleHandshake(_ session: ServerSession) {
        if let peer = session.peer {
            guard !isPartitioned(peer) else { return closeSession(session) }
            session.isPeer = true
            session.budget.close(&node.context.budget)
            peerSessionCount += 1
            recordArrival(of: peer, on: session)
            releaseOverflowSlot(session)
        } else if let link = session.link {
            handleLinkHandshake(link)
        }
    }

    /// Records when a partially received command started waiting, for the client timeout.
    func trackPartialInput(_ session: ServerSession) {
        if !session.awaitsClient {
            session.partialInput = nil
        } else if session.partialInput == nil {
            session.partialInput = (now.instant, session.connection.bytesReceived)
        }
    }

    /// Schedules the session to be flushed in this loop iteration, because its output or poll
    /// interest may have changed.
    func markDirty(_ session: ServerSession) {
        if session.connection.output.count > ConnectionBudget.allowance { countMemory(of: session) }
        guard !session.isDirty else { return }
        session.isDirty = true
        dirtySessions.append(session)
    }

    /// Changes a session and marks it dirty, unless it has been closed.
    func updateSession(_ id: UInt64, _ change: (ServerSession) -> Void) {
        guard let session = sessions[id] else { return }
        change(session)
        markDirty(session)
    }

    /// Sends a session's pending output and updates its poll interest.
    func flush(_ session: ServerSession) {
        session.isDirty = false
        guard session.connection.isEstablished else { return }
        resume(session)
        if !session.wantsInput {
            if session.isThrottled { throttle(session) }
            if let values = session.takeAwaitedValues() { read(values, for: session) }
        }
        if session.drainState != nil { closeWithReplyIfDrained(session) }
        guard withDisk({ $0.write(node, now: now.instant) }) ?? true else { return }
        let durableEnd = session.hasClientGone ? .max : disk?.durableOutputEnd(of: session) ?? .max
        let outcome = sendOutput(of: session, upTo: durableEnd)
        if outcome == .done, session.refill(node: node) {
            // A subscriber that reads quickly must not keep the loop for all of a large message.
            let mayContinue = session.isQueued || SystemClock.instant() < now.instant + Self.maxTurn
            return mayContinue ? markDirty(session) : enqueue(session, in: &runnableSessions)
        }
        if session.hasAnsweredRequests {
            session.recordAnsweredRequests(
                in: &node.metrics.operations, durableEnd: durableEnd)
        }
        countMemory(of: session)
        switch outcome {
        case .done:
            session.stalledOutput = nil
            // The output buffer has drained, so the frames held in the peer's outbox can follow.
            if let link = session.link, node.context.peers.isBlocked(link.peer) {
                markDirty(session)
            }
            if session.canResume {
                enqueue(session, in: &runnableSessions)
            } else if session.isHalfClosed && !session.repliesAfterHalfClose {
                guard session.endLongCommand(node: node) else { return closeSession(session) }
                if session.resp?.isBlocked == false { markDirty(session) }
            } else if session.isClosing && !session.isWaiting {
                return beginLingeringClose(session)
            }
        case .withheld where session.connection.isOverOutputLimit,
            .wouldBlock where session.connection.isOverOutputLimit:
            return disconnectSlow(session, "output-limit")
        case .withheld:
            session.stalledOutput = nil
            if session.canResume { enqueue(session, in: &runnableSessions) }
        case .wouldBlock:
            if session.memory.shared > 0 { enlargeSocket(of: session) }
            session.stalledOutput = session.stalledOutput ?? (now.instant, session.progress)
        case .failed: return closeSession(session)
        }
        updateInterest(session, wantsToWrite: outcome == .wouldBlock)
    }

    /// Writes to the socket, or discards the output once a Redis client has gone.
    private func sendOutput(of session: ServerSession, upTo end: UInt64) -> Connection.FlushResult {
        if !session.hasClientGone {
            let outcome = session.connection.flush(upTo: end)
            guard case .failed = outcome, session.outlivesFailure else { return outcome }
            session.hasClientGone = true
        }
        session.connection.output.removeAll()
        return .done
    }

    private static let maxTurn = Duration.milliseconds(50)

    private func updateInterest(_ session: ServerSession, wantsToWrite: Bool) {
        session.isReading = session.shouldReadSocket && !session.isHalfClosed
        var interest = PollInterest.edgeTriggered
        // Most pauses end before more input arrives, so the socket stays registered until it does.
        if session.isReading || session.interest.contains(.read) { interest.insert(.read) }
        if wantsToWrite { interest.insert(session.connection.writeInterest) }
        guard interest != session.interest else { return }
        session.interest = interest
        rearm(session)
    }

    /// Closes the connection and notifies the node, which releases the session's state.
    func closeSession(_ session: ServerSession) {
        guard sessions.removeValue(forKey: session.id) != nil else { return }
        lastRepliedSession = nil
        enlargedSockets.remove(session.id)
        if let id = session.inProcessID { inProcessSessions[id] = nil }
        node.metrics.openConnections = sessions.count
        // This fails only for a descriptor that the poller has refused.
        try? poller.remove(session.connection.descriptor)
        closedTraffic.received &+= session.connection.bytesReceived
        closedTraffic.sent &+= session.connection.bytesSent
        session.connection.close()
        if let reason = session.connection.tlsFailure { recordTLSFailure(of: session, reason) }
        if session.isPeer { peerSessionCount -= 1 }
        releaseOverflowSlot(session)
        if let link = session.link {
            links[link.peer]?.usesSmallPackets = session.connection.didTimeOut
            handleLinkFailure(link.peer)
        } else {
            commandLog.forget(session.id)
            session.release(node: node)
            session.recordAnsweredRequests(in: &node.metrics.operations)
            node.handle(.sessionClosed(session.id), at: now)
        }
    }

    func disconnectSlow(_ session: ServerSession, _ reason: String, mayReply: Bool = false) {
        node.metrics.connectionsDisconnected += 1
        logEvent(
            .warning, "slow-connection-closed",
            ["address": .text(session.connection.peer.description), "reason": .text(reason)])
        if mayReply, session.timeOutRequest(node: node) { return markDirty(session) }
        closeSession(session)
    }

    /// The time after which an HTTP connection without a request is closed.
    private var httpIdleTimeout: Duration { configuration.clientTimeout * 4 }

    /// Runs once a second: updates metrics, resumes accepting, closes connections that are too slow
    /// to send a command or read their replies, and shrinks idle buffers.
    func runPeriodicTasks() {
        nextPeriodicTasks = now.instant + .seconds(1)
        updateProcessMetrics()
        updateDiskMetrics()
        refreshCertificates()
        exportMetrics()
        if let resumeTime = acceptResumeTime, resumeTime <= now.instant, stopDeadline == nil,
            watchListeners(.read)
        {
            acceptResumeTime = nil
            node.handle(.dataPlane(isHealthy: true), at: now)
        }
        encryptedSessionCount = sessions.values.count(where: \.connection.isEncrypted)
        for id in sessions.keys.sorted() {
            guard let session = sessions[id], !closeIfHandshakeTimedOut(session) else { continue }
            if closeIfLoginTimedOut(session) { continue }
            if session.needsRearming { rearm(session) }
            if session.announceTopology(of: node) { markDirty(session) }
            session.resp?.releaseSegments()
            if session.partialInput == nil { trackPartialInput(session) }
            if isTooSlow(&session.partialInput, session.connection.bytesReceived) {
                disconnectSlow(session, "request-timeout", mayReply: true)
            } else if let since = session.idleSince, now.instant - since > httpIdleTimeout {
                closeSession(session)
            } else if isTooSlow(&session.stalledOutput, session.progress) {
                disconnectSlow(session, "reply-timeout")
            } else if let deadline = session.lingerDeadline, deadline < now.instant {
                closeSession(session)
            } else if session.stalledOutput != nil {
                // Linux reports a socket as writable only when much of its buffer is free. A write
                // finds the progress of a slower reader.
                markDirty(session)
            } else if session.connection.input.isEmpty, session.connection.output.isEmpty {
                session.shrink()
                countMemory(of: session)
            }
        }
    }

    /// A client that sends a request or reads a reply at least this fast is not disconnected, even
    /// if the transfer outlasts the client timeout.
    private static let minBytesPerSecond: Int64 = 1024

    /// Returns whether a transfer stayed below the minimum rate for one client timeout. Each
    /// elapsed timeout starts a new measurement window.
    private func isTooSlow(_ window: inout (since: Instant, bytes: UInt64)?, _ bytes: UInt64)
        -> Bool
    {
        guard let (since, earlier) = window, now.instant - since > configuration.clientTimeout
        else {
            return false
        }
        window = (now.instant, bytes)
        let minBytes = (now.instant - since).wholeMilliseconds * Self.minBytesPerSecond / 1000
        return Int64(bytes - earlier) < minBytes
    }
}

/// Enforces `maxConnections` and the file descriptor limit.
extension GrepvineServer {
    /// Number of extra connections accepted above the client limit, per protocol (Redis, RPC,
    /// HTTP). When all are in use, a new connection replaces the oldest, so idle connections cannot
    /// lock out a health check, a tool, or a peer that has not completed its handshake.
    private static let overflowSlots = 64

    /// File descriptors reserved for peers, files and the extra connections accepted above the
    /// client limit.
    private static let reservedDescriptors = 512

    /// Number of inbound connections, excluding those of identified peers and those accepted above
    /// the client limit.
    private var clientCount: Int {
        sessions.count - links.values.count { $0.session != nil } - peerSessionCount
            - overflowSessions.values.reduce(0) { $0 + $1.count }
    }

    /// Handles a connection that arrives above the client limit, using one of a few spare slots. A
    /// Redis client gets an error and is disconnected; RPC and HTTP clients are served.
    private func admitOverLimit(_ session: ServerSession) {
        node.warn(
            "clients-at-limit",
            [
                "limit": .count(clientLimit), "address": .text("\(session.connection.peer)"),
                "hint": "raise --max-connections, or check for clients that leak connections",
            ])
        if session.frontend == .resp {
            node.metrics.connectionsRejected += 1
            session.connection.output.appendError("ERR max number of clients reached")
            session.isClosing = true
        }
        if let slots = overflowSessions[session.frontend], slots.count >= Self.overflowSlots,
            let oldest = slots.first.flatMap({ sessions[$0] })
        {
            if session.frontend != .resp { node.metrics.connectionsRejected += 1 }
            closeSession(oldest)
        }
        session.isOverflow = true
        overflowSessions[session.frontend, default: []].append(session.id)
    }

    private func releaseOverflowSlot(_ session: ServerSession) {
        guard session.isOverflow else { return }
        session.isOverflow = false
        overflowSessions[session.frontend]?.removeAll { $0 == session.id }
    }

    /// Raises the open file limit, which often defaults to 1024, as far as the system allows. If
    /// this node's share is too low for `maxConnections`, lowers the client limit and logs a warning.
    func raiseDescriptorLimit() {
        let limit = Int(grepvine_raise_descriptor_limit())
        // The nodes of `--cores` divide the limit, as they do `maxConnections`.
        let share = configuration.node.process.isEmpty ? limit : limit / (siblings.count + 1)
        clientLimit = configuration.maxConnections
        guard limit > 0, share < clientLimit + Self.reservedDescriptors else { return }
        clientLimit = max(share - Self.reservedDescriptors, share / 2)
        logEvent(
            .warning, "fd-limit-low",
            [
                "limit": .count(limit), "clients": .count(clientLimit),
                "max_connections": .count(configuration.maxConnections),
                "hint": "raise the hard limit on open files (ulimit -Hn, LimitNOFILE=)",
            ])
    }

    /// Updates the process statistics reported by INFO and the metrics endpoint. If the process
    /// exceeds its memory limit, also releases the memory pages of values that are spilled to disk.
    private func updateProcessMetrics() {
        var metrics = ProcessMetrics()
        metrics.id = getpid()
        metrics.operatingSystem = operatingSystem
        metrics.clientLimit = clientLimit
        metrics.longestTurn = turns.finishSecond()
        metrics.requestsPerSecond = node.metrics.requests &- previousRequestCount
        previousRequestCount = node.metrics.requests
        (metrics.bytesReceived, metrics.bytesSent) = closedTraffic
        for session in sessions.values {
            metrics.bytesReceived &+= session.connection.bytesReceived
            metrics.bytesSent &+= session.connection.bytesSent
        }
        let before = node.metrics.process
        metrics.receivedPerSecond = metrics.bytesReceived &- before.bytesReceived
        metrics.sentPerSecond = metrics.bytesSent &- before.bytesSent
        var usage = rusage()
        // 0 is RUSAGE_SELF, which some C libraries declare as an enum instead of an integer.
        getrusage(0, &usage)
        metrics.peakResidentBytes = usage.ru_maxrss << 10
        metrics.systemSeconds = usage.ru_stime.seconds
        metrics.userSeconds = usage.ru_utime.seconds
        metrics.openDescriptors = ProcessResources.openDescriptors()
        metrics.maxDescriptors = ProcessResources.maxDescriptors()
        node.metrics.process = metrics
        node.metrics.peerConnections = links.count + peerSessionCount
        node.metrics.spanExport =
            (configuration.spanSink as? any MeteredSpanSink)?.metrics(of: configuration.node.name)
        node.metrics.residentBytes = ProcessResources.residentBytes()
        let store = node.store.configuration
        if store.spills, let limit = store.memoryLimit, node.metrics.residentBytes > limit {
            node.replica.store.dropColdPages()
        }
        // Freed heap memory stays resident, and the store's mapped segments cannot reuse it.
        if let total = node.limits.maxTotalMemory,
            node.metrics.residentBytes > total
        {
            grepvine_trim_heap()
        }
    }
}

extension timeval {
    fileprivate var seconds: Double { Double(tv_sec) + Double(tv_usec) / 1e6 }
}

/// Enforcement of the `MemoryBudget` on client connections (docs/design/node.md).
extension GrepvineServer {
    /// Counts what a client's connection holds.
    @inline(__always)
    func countMemory(of session: ServerSession) {
        guard session.isClient else { return }
        let connection = session.connection
        if node.context.budget.hasManyBuffers, connection.input.isEmpty, connection.output.isEmpty {
            session.shrink()
        }
        session.budget.update(
            session.memory, input: &connection.input, output: &connection.output,
            &node.context.budget)
    }

    /// Returns whether more input of the connection may be read or decompressed.
    @inline(__always)
    func reserveInput(of session: ServerSession) -> Bool {
        // The input of a client in this process takes memory whether or not it is read.
        guard session.isClient, session.inProcessID == nil else { return true }
        return session.budget.reserveInput(session.memory, session.connection.input, node.context)
    }

    /// Lets the kernel take the bursts of a lagging subscriber, which is cheaper than queueing
    /// them. Together such sockets hold at most half as much as the budget.
    private func enlargeSocket(of session: ServerSession) {
        let size = 2 << 20
        guard session.frontend == .resp,
            enlargedSockets.count < node.context.budget.limit / 2 / size,
            enlargedSockets.insert(session.id).inserted
        else { return }
        session.connection.limitKernelOutput(to: size)
    }

    /// Frees memory if the budget is short, and continues the work that has waited for it.
    func balanceMemory() {
        node.context.budget.countSharedPayloads()
        let isDue = nextMemoryCheck <= now.instant
        if isDue {
            nextMemoryCheck = now.instant + .milliseconds(10)
            let buffers = links.values.reduce(0) {
                $0 + ($1.session?.connection.output.capacity ?? 0)
            }
            node.shareMemory(peerBuffers: buffers, encryptedConnections: encryptedSessionCount)
        }
        guard node.context.budget.isShort || node.context.budget.hasWaiters else { return }
        if isDue { evictClients() }
        node.grantMemory()
        drainEffects()
    }

    private func evictClients() {
        let holders = node.context.budget.sessions.compactMap { sessions[$0] }
        for session in holders {
            let wasWaiting = session.budget.isWaiting
            countMemory(of: session)
            if wasWaiting != session.budget.isWaiting || session.canResume { markDirty(session) }
        }
        let clients = holders.filter(\.isClient).map {
            ClientEviction.Client(
                session: $0.id,
                bytes: node.context.budget.bytes(ofSession: $0.id) + $0.memory.shared,
                progress: $0.connection.bytesSent &+ $0.connection.bytesReceived,
                isBlocking: $0.isBlocking(node.context.budget, at: now.instant))
        }
        let budget = node.context.budget
        if eviction.evict(among: clients, budget, at: now.instant, close: evict) {
            node.context.budget.promoteNewest()
        }
    }

    /// Closes a connection, and returns the bytes that the budget then holds.
    private func evict(_ client: ClientEviction.Client) -> Int {
        if let session = sessions[client.session] {
            node.metrics.evictedClients += 1
            logEvent(
                .warning, "client-evicted",
                [
                    "address": .text(session.connection.peer.description),
                    "user": .text(node.context.budget.user(of: session.id)),
                    "bytes": .count(client.bytes),
                ])
            closeSession(session)
        }
        node.context.budget.countSharedPayloads()
        return node.context.budget.bytes
    }
}

/// The event loop's part in authentication.
extension GrepvineServer {
    /// Applies changed users and tokens to the open connections. Those that have lost their
    /// credentials are closed at once, without their outstanding replies (rule U2). A stream of
    /// changes gets its error record first, unless its reader is behind.
    func revalidateSessions() {
        for session in sessions.values.sorted(by: { $0.id < $1.id })
        where !session.revalidate(node: node) {
            session.isClosing = true
            if session.hasInterruptedFeed, session.stalledOutput == nil {
                markDirty(session)
            } else {
                closeSession(session)
            }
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
        let timeout = min(Self.loginTimeout, configuration.clientTimeout)
        let deadline = session.loginDeadline ?? now.instant + timeout
        session.loginDeadline = deadline
        guard deadline <= now.instant else { return false }
        node.metrics.access.loginTimeouts += 1
        closeSession(session)
        return true
    }

    private static let loginTimeout = Duration.seconds(10)
}

/// The value of `ProcessMetrics.operatingSystem`.
private let operatingSystem: String = {
    func text<Field>(_ field: Field) -> String {
        // The bytes are copied before the closure returns.
        unsafe withUnsafeBytes(of: field) {
            unsafe String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
        }
    }
    var names = utsname()
    precondition(unsafe uname(&names) == 0, "uname fails only for an invalid pointer")
    return "\(text(names.sysname)) \(text(names.release)) \(text(names.machine))"
}()
