import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage
import GrepvineTransport

/// Round-robin scheduling of sessions whose input cannot be processed in one loop iteration.
extension Server {
    /// Whether a session can make progress without waiting for I/O.
    var hasWork: Bool {
        !runnableSessions.isEmpty || !throttledSessions.isEmpty && node.canAcceptRequests
            || node.context.canStartWaitingRead
    }

    func enqueue(_ session: ServerSession, in queue: inout [ServerSession]) {
        guard !session.isQueued else { return }
        session.isQueued = true
        queue.append(session)
    }

    /// Resumes the sessions that had work left after the last loop iteration, then as many sessions
    /// paused by backpressure as the node has capacity for. A session that is paused again goes to
    /// the back of the queue.
    func resumeQueuedSessions() {
        node.endBatch()
        let ready = runnableSessions
        runnableSessions = []
        for session in ready {
            session.isQueued = false
            markDirty(session)
        }
        var served = 0
        let waiting = throttledSessions.count
        while served < waiting, node.canAcceptRequests {
            let session = throttledSessions[served]
            served += 1
            session.isQueued = false
            guard session.connection.descriptor >= 0 else { continue }
            session.receive(node: &node)
            trackPartialInput(session)
            if session.isThrottled { enqueue(session, in: &throttledSessions) }
            markDirty(session)
        }
        throttledSessions.removeFirst(served)
    }

    /// Resumes the commands that backpressure left in a session's input. This happens at most once
    /// per loop iteration, so that one fast client cannot starve the others.
    func resume(_ session: ServerSession) {
        guard session.canResume, session.lastResumedIteration != iteration else { return }
        session.lastResumedIteration = iteration
        // The commands may queue frames for peers, which need another pass of `drainEffects`.
        hasResumed = true
        session.receive(node: &node)
        trackPartialInput(session)
    }
}

/// Asynchronous reads of cold values, which have been spilled to disk.
extension Server {
    /// Asks a worker thread to page in values that were spilled to disk, and resumes the session
    /// when they are in memory.
    func read(_ values: [ColdValueLocation], for session: ServerSession) {
        node.context.metrics.coldReads += UInt64(values.count)
        let job = ColdReadThread.Job(session: session.id, values: values)
        if coldReadThread?.post(job) != true { resumeAfterColdRead(session) }
    }

    func handleColdReadsDone() {
        var sessions: [UInt64] = []
        coldReadReports.drain(into: &sessions)
        for session in sessions.compactMap({ self.sessions[$0] }) { resumeAfterColdRead(session) }
    }

    private func resumeAfterColdRead(_ session: ServerSession) {
        session.coldValuesLoaded()
        enqueue(session, in: &runnableSessions)
    }
}

/// Lingering close, which ensures that a client receives its last reply.
extension Server {
    /// How long to wait for a client to close its end after the server has shut down sending.
    static let lingerTimeout = Duration.seconds(2)

    /// Shuts down sending after the last reply, and waits up to `lingerTimeout` for the client to
    /// close. Closing while the client is still sending would cause a TCP reset, which can discard
    /// that reply.
    func beginLingeringClose(_ session: ServerSession) {
        guard session.lingerDeadline == nil else { return }
        guard session.link == nil, stopDeadline == nil else { return closeSession(session) }
        session.lingerDeadline = now.instant + Self.lingerTimeout
        discardInput(.wouldBlock, of: session)
        session.connection.finishSending()
        session.interest = [.read, .edgeTriggered]
        // Registering the socket again makes edge-triggered epoll report data that has already
        // arrived.
        try? poller.modify(
            session.connection.descriptor, token: session.id, interest: session.interest)
    }

    /// Drops input during a lingering close. Many HTTP clients read only after their upload, so
    /// each byte extends the wait by a millisecond, until the idle timeout closes the connection.
    func discardInput(_ outcome: Connection.FillResult, of session: ServerSession) {
        let extra = Duration.milliseconds(session.connection.input.count)
        session.connection.input.removeAll()
        if let deadline = session.lingerDeadline, session.idleSince != nil, !session.isOverflow {
            let latest = now.instant + max(configuration.clientTimeout, Self.lingerTimeout)
            session.lingerDeadline = min(deadline + extra, latest)
        }
        switch outcome {
        case .closed, .failed: closeSession(session)
        case .read, .wouldBlock, .full: break
        }
    }
}
