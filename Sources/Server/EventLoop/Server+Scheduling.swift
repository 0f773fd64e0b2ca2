import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage
import GrepvineTransport

/// Round-robin scheduling of sessions whose input cannot be processed in one loop iteration.
extension Server {
    /// Runs one event loop iteration: polls, handles I/O, fires timers and sends the resulting
    /// output.
    func runIteration() {
        let nextDiskWork = disk?.nextWork(node, now: now.instant) ?? .distantFuture
        let serverDeadline = min(
            min(nextPeriodicTasks, nextLinkDeadline),
            min(nextDiskWork, stopDeadline ?? .distantFuture))
        let due = min(min(node.nextWake, serverDeadline), faultFilter?.nextDue ?? .distantFuture)
        let isResting = now.instant < restEnd
        let timeout: Duration =
            isResting && runnableSessions.isEmpty
            ? .milliseconds(1) : hasWork ? .zero : due - now.instant
        let count =
            inProcessSessions.isEmpty || hasWork || stopDeadline != nil
            ? (try? poller.wait(timeout: timeout)) ?? 0
            : pollLendingNode(until: due)
        now = node.advanceClock(SystemClock.now())
        iteration += 1
        let hadBacklog = isResting || hasBacklog
        if hadBacklog { node.context.slice.finish() } else { node.context.slice.begin() }
        if faultFilter != nil { releaseDelayedTraffic() }
        for index in 0..<count { handleReadiness(poller[index]) }
        if isKilled { return }
        executeReadCommands()
        if hasWork { resumeQueuedSessions() }
        if node.nextWake <= now.instant {
            node.handle(.wake, at: now)
            advanceDeparture()
            publishStatus()
        }
        withDisk { $0.maintain(&node, now: now.instant) }
        if nextPeriodicTasks <= now.instant { runPeriodicTasks() }
        if nextLinkDeadline <= now.instant { connectLinks() }
        drainEffects()
        if !isResting { runSlowWork(inNewSlice: hadBacklog) }
        deliverSpansIfDue()
        if let page = node.takeUpcomingPage() { prefaultThread.prefault(page) }
    }

    /// Whether a session can make progress without waiting for I/O.
    var hasWork: Bool {
        !runnableSessions.isEmpty || hasBacklog || node.context.budget.canGrant
    }

    func enqueue(_ session: ServerSession, in queue: inout [ServerSession]) {
        guard !session.isQueued else { return }
        session.isQueued = true
        queue.append(session)
    }

    /// Resumes the sessions that had work left after the last loop iteration.
    func resumeQueuedSessions() {
        node.endBatch()
        let ready = runnableSessions
        runnableSessions = []
        for session in ready {
            session.isQueued = false
            markDirty(session)
        }
    }

    /// Queues a session that waits for capacity or for a time slice. The longer its last turn took,
    /// the more sessions may overtake it.
    func throttle(_ session: ServerSession) {
        guard !session.isQueued else { return }
        let delay = 2 * session.turn.length * Int64(throttledSessions.count + 1)
        session.turn.rank = now.instant.nanoseconds + delay
        enqueue(session, in: &throttledSessions)
    }

    /// Whether sessions or the node wait only for a time slice (docs/design/node.md).
    var hasBacklog: Bool {
        !node.context.slice.deferred.isEmpty || !throttledSessions.isEmpty && node.canAcceptRequests
    }

    /// Gives the time slice to the backlog and to the work that has waited for memory. A long
    /// overrun is followed by a rest, in which the delayed requests complete their round trips.
    func runSlowWork(inNewSlice: Bool) {
        if inNewSlice { node.context.slice.begin() }
        if hasBacklog { serveBacklog() }
        balanceMemory()
        let rest = -node.context.slice.remaining / 8
        guard rest > 2 * TimeSlice.length else { return }
        restEnd = SystemClock.instant() + .nanoseconds(min(rest, 10 * TimeSlice.length))
    }

    /// The sessions and the node's postponed work go first alternately.
    private func serveBacklog() {
        if iteration % 2 == 0 { resumeThrottledSessions() }
        if !node.context.slice.deferred.isEmpty { node.handle(.wake, at: now) }
        if iteration % 2 == 1 { resumeThrottledSessions() }
        drainEffects()
    }

    private func resumeThrottledSessions() {
        throttledSessions.sort { $0.turn.rank < $1.turn.rank }
        var served = 0
        let waiting = throttledSessions.count
        while served < waiting, node.canAcceptRequests, !node.context.slice.isOver {
            let session = throttledSessions[served]
            served += 1
            session.isQueued = false
            guard session.connection.descriptor >= 0 else { continue }
            let remaining = node.context.slice.remaining
            session.receive(node: &node)
            session.turn.length = min(max(0, remaining - node.context.slice.remaining), 1 << 32)
            trackPartialInput(session)
            if session.isThrottled { throttle(session) }
            markDirty(session)
        }
        throttledSessions.removeFirst(served)
    }

    /// Resumes the commands that backpressure left in a session's input. This happens at most once
    /// per loop iteration, so that one fast client cannot starve the others.
    func resume(_ session: ServerSession) {
        guard session.canResume, session.lastResumedIteration != iteration else { return }
        if session.hasYielded, !reserveInput(of: session) { return }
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
