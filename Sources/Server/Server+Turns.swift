import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Round-robin scheduling of sessions whose input cannot be processed in one loop iteration.
extension Server {
    /// Whether a session can make progress without waiting for I/O.
    var hasWork: Bool { !goingOn.isEmpty || !starved.isEmpty && node.hasRoom }

    func lineUp(_ session: Session, in line: inout [Session]) {
        guard !session.isInLine else { return }
        session.isInLine = true
        line.append(session)
    }

    /// Resumes the sessions that used up their share of the last iteration, and as many throttled
    /// sessions as the node has capacity for. A session that is throttled again goes to the back of
    /// the queue.
    func takeTurns() {
        let ready = goingOn
        goingOn = []
        for session in ready {
            session.isInLine = false
            touch(session)
        }
        var served = 0
        let waiting = starved.count
        while served < waiting, node.hasRoom {
            let session = starved[served]
            served += 1
            session.isInLine = false
            guard session.connection.descriptor >= 0 else { continue }
            session.receive(node: &node)
            watchProgress(session)
            if session.isStarved { lineUp(session, in: &starved) }
            touch(session)
        }
        starved.removeFirst(served)
    }

    /// Resumes the commands that backpressure left in a session's input. This happens at most once
    /// per loop iteration, so that one fast client cannot starve the others.
    func resume(_ session: Session) {
        guard session.hasMore, session.resumed != turns else { return }
        session.resumed = turns
        // The commands may queue frames for peers, which need another pass of `drainEffects`.
        hasResumed = true
        session.receive(node: &node)
        watchProgress(session)
    }
}

/// Asynchronous reads of cold values.
extension Server {
    /// Asks the cold read thread to page in the values, and resumes the session when they are in
    /// memory.
    func read(_ values: [ColdValue], for session: Session) {
        node.context.metrics.coldReads += UInt64(values.count)
        let job = ValueThread.Job(session: session.id, values: values)
        if valueThread?.post(job) != true { goOn(session) }
    }

    func takeValues() {
        var sessions: [UInt64] = []
        valuesThere.drain(into: &sessions)
        for session in sessions.compactMap({ self.sessions[$0] }) { goOn(session) }
    }

    private func goOn(_ session: Session) {
        session.valuesCame()
        lineUp(session, in: &goingOn)
    }
}

/// Lingering close, which ensures that a client receives its last reply.
extension Server {
    /// How long to wait for a client to close its end after the server has shut down sending.
    static let longestFarewell = Duration.seconds(2)

    /// Shuts down sending after the last reply, and waits up to `lingerTimeout` for the client to
    /// close. Closing while the client is still sending would cause a TCP reset, which can discard
    /// that reply.
    func hangUp(_ session: Session) {
        guard session.hungUp == nil else { return }
        guard session.link == nil, stopDeadline == nil else { return end(session) }
        session.hungUp = now.instant
        session.connection.input.removeAll()
        session.connection.finishSending()
        session.interest = [.read, .edges]
        // Re-arming makes epoll report data that has already arrived.
        try? poller.modify(
            session.connection.descriptor, token: session.id, interest: session.interest)
    }

    func drop(_ outcome: Connection.Filled, of session: Session) {
        session.connection.input.removeAll()
        switch outcome {
        case .closed, .failed: end(session)
        case .read, .wouldBlock, .full: break
        }
    }
}
