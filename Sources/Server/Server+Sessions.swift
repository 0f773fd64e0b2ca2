import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineStorage
import GrepvineTransport

/// Connection handling: accepts, reads, writes, and disconnects slow clients.
extension Server {
    func accept(_ listener: Listener, _ make: (Connection) -> Session) {
        for _ in 0..<256 {
            guard let accepted = next(of: listener) else { return }
            let isRedis = listener === listeners.resp
            let connection = Connection(
                accepted,
                inputLimit: isRedis ? RedisConnection.longestInput : FrameHeader.longestFrame * 2,
                outputLimit: configuration.node.limits.outputBytes)
            let session = make(connection)
            if clientCount >= clientLimit { takeSparePlace(session) }
            open(session)
            if session.isEnding { touch(session) }
        }
    }

    /// Accepts one pending connection. If the process is out of file descriptors, accepting pauses
    /// for one second and connections wait in the listen backlog.
    private func next(of listener: Listener) -> Accepted? {
        do throws(SocketError) {
            return try listener.accept()
        } catch {
            if error.isOutOfDescriptors {
                node.context.warn("accept-paused", ["reason": .of(error)])
                watchListeners([])
                node.handle(.dataPlane(isHealthy: false), at: now)
                acceptsAgain = now.instant + .seconds(1)
            }
            return nil
        }
    }

    func watchListeners(_ interest: Interest) {
        let watched = [
            (listeners.rpc.descriptor, Token.rpc), (listeners.resp?.descriptor, Token.resp),
            (listeners.http?.descriptor, Token.http),
        ]
        for case (let descriptor?, let token) in watched {
            try? poller.modify(descriptor, token: token, interest: interest)
        }
    }

    func open(_ session: Session) {
        let descriptor = session.connection.descriptor
        guard (try? poller.add(descriptor, token: session.id, interest: session.interest)) != nil
        else { return session.connection.close() }
        sessions[session.id] = session
        node.context.metrics.connections += 1
        node.context.metrics.openConnections = sessions.count
        session.unfinished = session.isGreeting ? (now.instant, 0) : nil
    }

    func nextSessionID() -> UInt64 {
        lastSession += 1
        return lastSession
    }

    func rpcSession(_ connection: Connection) -> Session {
        let session = RPCSession(id: nextSessionID(), address: connection.peer.description)
        return Session(connection, rpc: session)
    }

    func respSession(_ connection: Connection) -> Session {
        let session = RedisConnection(
            id: nextSessionID(), address: connection.peer.description,
            limits: configuration.node.limits, log: commandLog, now: now)
        session.ownAddress = "\(configuration.node.address.host):\(configuration.node.respPort)"
        return Session(connection, resp: session)
    }

    func httpSession(_ connection: Connection) -> Session {
        Session(connection, http: HTTPSession(id: nextSessionID()))
    }

    func ready(_ session: Session, _ readiness: Readiness) {
        if session.connection.isConnecting {
            guard readiness.isWritable || readiness.isHungUp else { return }
            return connected(session)
        }
        if readiness.isReadable || readiness.isHungUp { read(session, readiness) }
        if readiness.isWritable { touch(session) }
    }

    private func read(_ session: Session, _ readiness: Readiness) {
        let outcome = session.connection.fill()
        askAgain(session, after: outcome, of: readiness)
        if session.hungUp != nil { return drop(outcome, of: session) }
        switch outcome {
        case .read:
            if session.prepare(node: node, into: &prefetches) { return filled.append(session) }
            let wasGreeting = session.isGreeting
            if !screenInput(of: session) { session.receive(node: &node) }
            if wasGreeting, !session.isGreeting { greeted(session) }
            watchProgress(session)
        case .wouldBlock, .full: break
        case .closed:
            session.isHalfClosed = true
        case .failed: return end(session)
        }
        touch(session)
    }

    /// Re-arms the socket if this read may have left data or an end of file unread, because
    /// edge-triggered epoll would not report it again.
    private func askAgain(
        _ session: Session, after outcome: Connection.Filled, of readiness: Readiness
    ) {
        switch outcome {
        case .read where session.connection.mayHoldMore || readiness.isEnding, .full: break
        default: return
        }
        try? poller.modify(
            session.connection.descriptor, token: session.id, interest: session.interest)
    }

    /// Executes the commands read from Redis clients in this loop iteration. All their keys are
    /// prefetched first, so that cache misses overlap. Replies are sent immediately where possible,
    /// so that one client can proceed while the next one's commands execute.
    func executeFilled() {
        guard !filled.isEmpty else { return }
        if prefetches.count > 1 {
            prefetches.withUnsafeBufferPointer { node.replica.store.prefetch($0) }
        }
        prefetches.removeAll(keepingCapacity: true)
        for session in filled {
            session.receive(node: &node)
            watchProgress(session)
            // There is nothing to send or re-arm until the other replicas have replied.
            if session.connection.output.isEmpty, session.isWaiting, !session.isPaused { continue }
            // With persistence, flushing is deferred so that the writes of all sessions reach the
            // WAL together.
            if node.context.isSettled, !session.isTouched, records == nil {
                flush(session)
            } else {
                touch(session)
            }
        }
        filled.removeAll(keepingCapacity: true)
    }

    /// Handles a completed handshake, which identifies the remote end as a peer or a client.
    private func greeted(_ session: Session) {
        if let peer = session.peer {
            guard !isCut(peer) else { return end(session) }
            session.isPeer = true
            peerSessions += 1
            leaveSparePlace(session)
        } else if let link = session.link {
            greeted(link)
        }
    }

    /// Records when a partially received command started waiting, for the client timeout.
    func watchProgress(_ session: Session) {
        if session.connection.input.isEmpty || session.isWaiting || session.isPaused {
            session.unfinished = nil
        } else if session.unfinished == nil {
            session.unfinished = (now.instant, session.connection.bytesReceived)
        }
    }

    /// Schedules the session to be flushed in this loop iteration, because its output or poll
    /// interest may have changed.
    func touch(_ session: Session) {
        guard !session.isTouched else { return }
        session.isTouched = true
        touched.append(session)
    }

    /// Sends a session's pending output and updates its poll interest.
    func flush(_ session: Session) {
        session.isTouched = false
        guard session.connection.isEstablished else { return }
        resume(session)
        if !session.wantsInput {
            if session.isStarved { lineUp(session, in: &starved) }
            if let values = session.takeAwaitedValues() { read(values, for: session) }
        }
        guard records == nil || keepRecords() else { return }
        let outcome = session.connection.flush(upTo: clearedOutput(of: session))
        switch outcome {
        case .done:
            session.stalled = nil
            // The output buffer has drained, so the frames held in the peer's outbox can follow.
            if let link = session.link, node.context.peers.isHeld(link.peer) {
                touch(session)
            }
            if session.hasMore {
                lineUp(session, in: &goingOn)
            } else if session.isHalfClosed && !session.outlastsInput {
                return end(session)
            } else if session.isEnding && !session.isWaiting {
                return hangUp(session)
            }
        case .held:
            session.stalled = nil
            if session.connection.isOverOutputLimit { return cutOff(session, "output-limit") }
            if session.hasMore { lineUp(session, in: &goingOn) }
        case .wouldBlock:
            session.stalled = session.stalled ?? (now.instant, session.progress)
            if session.connection.isOverOutputLimit { return cutOff(session, "output-limit") }
        case .failed: return end(session)
        }
        watch(session, wantsToWrite: outcome == .wouldBlock)
    }

    private func watch(_ session: Session, wantsToWrite: Bool) {
        var interest = Interest.edges
        if session.wantsBytes || mayReadAhead(of: session), !session.isHalfClosed {
            interest.insert(.read)
        }
        if wantsToWrite { interest.insert(.write) }
        guard interest != session.interest else { return }
        session.interest = interest
        try? poller.modify(session.connection.descriptor, token: session.id, interest: interest)
    }

    /// Returns whether to keep reading from a client that is not reading its replies, up to the
    /// read-ahead limits. Otherwise a client that sends its entire pipeline first would deadlock
    /// (decision 0024).
    private func mayReadAhead(of session: Session) -> Bool {
        let bytes = session.isUnread ? session.connection.input.count : 0
        readAhead += bytes - session.readAhead
        session.readAhead = bytes
        return session.isUnread && bytes < Self.mostReadAhead && readAhead < Self.mostReadAheadOfAll
    }

    private static let mostReadAhead = 64 << 20
    private static let mostReadAheadOfAll = 256 << 20

    /// Closes the connection and notifies the node, which releases the session's state.
    func end(_ session: Session) {
        guard sessions.removeValue(forKey: session.id) != nil else { return }
        latest = nil
        readAhead -= session.readAhead
        node.context.metrics.openConnections = sessions.count
        try? poller.remove(session.connection.descriptor)
        closedTraffic.received &+= session.connection.bytesReceived
        closedTraffic.sent &+= session.connection.bytesSent
        session.connection.close()
        if session.isPeer { peerSessions -= 1 }
        leaveSparePlace(session)
        if let link = session.link {
            linkEnded(link, wasSilent: session.connection.wasSilent)
        } else {
            commandLog.monitor(session.id, isOn: false)
            node.handle(.sessionClosed(session.id), at: now)
        }
    }

    private func cutOff(_ session: Session, _ reason: String) {
        node.context.metrics.connectionsCutOff += 1
        note(
            LogEvent(
                .warning, "slow-connection-closed",
                ["address": .text(session.connection.peer.description), "reason": .text(reason)]))
        end(session)
    }

    /// Runs once a second: updates metrics, resumes accepting, closes connections that are too slow
    /// to send a command or read their replies, and shrinks idle buffers.
    func sweep() {
        nextSweep = now.instant + .seconds(1)
        noteProcess()
        countRecords()
        if let again = acceptsAgain, again <= now.instant, stopDeadline == nil {
            acceptsAgain = nil
            watchListeners(.read)
            node.handle(.dataPlane(isHealthy: true), at: now)
        }
        for id in sessions.keys.sorted() {
            guard let session = sessions[id] else { continue }
            if session.unfinished == nil { watchProgress(session) }
            if isTooSlow(&session.unfinished, session.connection.bytesReceived) {
                cutOff(session, "request-timeout")
            } else if isTooSlow(&session.stalled, session.progress) {
                cutOff(session, "reply-timeout")
            } else if let hungUp = session.hungUp, now.instant - hungUp > Self.longestFarewell {
                end(session)
            } else if session.connection.input.isEmpty, session.connection.output.isEmpty {
                session.shrink()
            }
        }
    }

    /// Minimum transfer rate at which a large request or reply may take longer than the client
    /// timeout.
    private static let slowestBytesPerSecond: Int64 = 1024

    /// Returns whether a transfer stayed below the minimum rate for one client timeout. Each
    /// elapsed timeout starts a new measurement window.
    private func isTooSlow(_ stretch: inout (since: Instant, bytes: UInt64)?, _ bytes: UInt64)
        -> Bool
    {
        guard let (since, earlier) = stretch, now.instant - since > configuration.patience else {
            return false
        }
        stretch = (now.instant, bytes)
        let least = (now.instant - since).wholeMilliseconds * Self.slowestBytesPerSecond / 1000
        return Int64(bytes - earlier) < least
    }
}
