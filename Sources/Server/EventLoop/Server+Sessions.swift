import CLinux
import Glibc
import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineHTTP
import GrepvineNodeCore
import GrepvineSessions
import GrepvineStorage
import GrepvineTransport

/// The sockets of the `SessionTable`: accepts, reads, writes and closes them.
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
            if session.isClosing { sessions.markDirty(session) }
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
        session.updateTransportState()
        sessions.add(session)
        do throws(SocketError) {
            try poller.add(
                session.connection.descriptor, token: session.id, interest: session.socket.interest)
        } catch {
            refuse(session, WatchShortage(cause: error))
            return false
        }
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
            try poller.modify(descriptor, token: session.id, interest: session.socket.interest)
            session.socket.needsRearming = false
        } catch {
            session.socket.needsRearming = true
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
            id: id, address: address, commandStats: sessions.commandStats,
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
            session.socket.interest.remove(.read)
            rearm(session)
        }
        if readiness.isWritable { sessions.markDirty(session) }
    }

    private func read(_ session: ServerSession, _ readiness: PollEvent) {
        let outcome = sessions.reserveInput(of: session) ? session.connection.fill() : .full
        session.updateTransportState()
        defer { releaseClosedSessions() }
        if session.isWaitingForMemory,
            readiness.isHungUp || readiness.isReadClosed && session.isBlocked
        {
            // The end of the wait registers the socket again, which reports the rest of its input.
            session.socket.interest.remove(.read)
            return sessions.handleHangUp(ofWaiting: session)
        }
        rearmIfNeeded(session, after: outcome, of: readiness)
        if session.lingerDeadline == nil {
            if session.admissionDeadline != nil, !admit(session, after: outcome) { return }
            if case .read = outcome {
                refreshStaleClock()
                if injectInputFaults(of: session) { return }
            }
        }
        let wasHandshaking = session.isHandshaking
        sessions.handleInput(outcome, of: session)
        if wasHandshaking, !session.isHandshaking { handleHandshake(session) }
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

    /// Handles a completed handshake, which identifies the remote end as a peer or a client.
    private func handleHandshake(_ session: ServerSession) {
        if let peer = session.peer {
            guard !isPartitioned(peer) else { return closeSession(session) }
            sessions.admitAsPeer(session)
            recordArrival(of: peer, on: session)
            releaseOverflowSlot(session)
        } else if let link = session.link {
            handleLinkHandshake(link)
        }
    }

    /// Sends a session's pending output and updates its poll interest.
    func flush(_ session: ServerSession) {
        let connection = session.connection
        guard connection.isEstablished else { return }
        if let values = sessions.beginFlush(of: session) { read(values, for: session) }
        // The socket is corked, so that the reply and the end of the stream arrive in one segment.
        if session.closeWithReplyIfDrained() { grepvine_cork(connection.descriptor) }
        guard withDisk({ $0.write(node, now: now.instant) }) ?? true else { return }
        let durableEnd = session.hasClientGone ? .max : disk?.durableOutputEnd(of: session) ?? .max
        let outcome = session.hasClientGone ? .done : connection.flush(upTo: durableEnd)
        session.updateTransportState()
        switch sessions.finishFlush(
            of: session, outcome, durableEnd: durableEnd, at: SystemClock.instant())
        {
        case .watch(let wantsToWrite):
            if wantsToWrite, session.memory.shared > 0 { enlargeSocket(of: session) }
            updateInterest(session, wantsToWrite: wantsToWrite)
        case .linger:
            connection.finishSending()
            session.socket.interest = [.read, .edgeTriggered]
            // Registering the socket again makes edge-triggered epoll report data that has already
            // arrived.
            rearm(session)
        case .none: releaseClosedSessions()
        }
    }

    private func updateInterest(_ session: ServerSession, wantsToWrite: Bool) {
        var interest = PollInterest.edgeTriggered
        // Most pauses end before more input arrives, so the socket stays registered until it does.
        if session.isReading || session.socket.interest.contains(.read) { interest.insert(.read) }
        if wantsToWrite { interest.insert(session.connection.writeInterest) }
        guard interest != session.socket.interest else { return }
        session.socket.interest = interest
        rearm(session)
    }

    /// Closes the connection and notifies the node, which releases the session's state.
    func closeSession(_ session: ServerSession) {
        sessions.close(session)
        releaseClosedSessions()
    }

    /// Closes the sockets of the sessions that the table has closed.
    @inline(__always)
    func releaseClosedSessions() {
        while let session = sessions.takeClosed() { releaseSocket(of: session) }
    }

    private func releaseSocket(of session: ServerSession) {
        enlargedSockets.remove(session.id)
        if let id = session.socket.inProcessID { inProcessSessions[id] = nil }
        // This fails only for a descriptor that the poller has refused.
        try? poller.remove(session.connection.descriptor)
        closedTraffic.received &+= session.connection.bytesReceived
        closedTraffic.sent &+= session.connection.bytesSent
        session.connection.close()
        if let reason = session.connection.tlsFailure { recordTLSFailure(of: session, reason) }
        releaseOverflowSlot(session)
        guard let link = session.link else { return }
        links[link.peer]?.usesSmallPackets = session.connection.didTimeOut
        handleLinkFailure(link.peer)
    }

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
        encryptedSessionCount = sessions.all.count(where: \.connection.isEncrypted)
        for session in sessions.inOrder where session.isOpen {
            if closeIfHandshakeTimedOut(session) { continue }
            if session.socket.needsRearming { rearm(session) }
            sessions.inspect(session)
            releaseClosedSessions()
        }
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
        sessions.count - links.values.count { $0.session != nil } - sessions.peerCount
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
        for session in sessions.all {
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
        node.metrics.peerConnections = links.count + sessions.peerCount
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

/// The memory of the sockets (docs/design/node.md).
extension GrepvineServer {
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
        let hasEffects = sessions.balanceMemory {
            let buffers = links.values.reduce(0) {
                $0 + ($1.session?.connection.output.capacity ?? 0)
            }
            node.shareMemory(peerBuffers: buffers, encryptedConnections: encryptedSessionCount)
        }
        guard hasEffects else { return }
        releaseClosedSessions()
        drainEffects()
    }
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
