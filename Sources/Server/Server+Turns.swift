import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Sessions that cannot do all that their clients want at once: they take turns.
extension Server {
    /// Something is left to do that need not wait for news.
    var hasWork: Bool { !goingOn.isEmpty || !starved.isEmpty && node.hasRoom }

    func lineUp(_ session: Session, in line: inout [Session]) {
        guard !session.isInLine else { return }
        session.isInLine = true
        line.append(session)
    }

    /// Resumes the sessions that used up their share of the last turn, and as many waiting ones as
    /// the node has room for. A session that needs more goes to the end of the line.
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

    /// Commands that were left in the input because too much was open are taken up again, once a
    /// turn: whoever sends many and reads fast leaves time for others.
    func resume(_ session: Session) {
        guard session.hasMore, session.resumed != turns else { return }
        session.resumed = turns
        // It may have left frames for peers.
        hasResumed = true
        session.receive(node: &node)
        watchProgress(session)
    }
}

/// Values on the disk.
extension Server {
    /// Another thread reads them, and the session goes on when they are there.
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

/// Ending a connection so that its last answer arrives.
extension Server {
    /// How long a client may go on sending after it was told the end.
    static let longestFarewell = Duration.seconds(2)

    /// The last answer has left. Closing while the client still sends would take it away again, so
    /// the client closes first, or is given up soon.
    func hangUp(_ session: Session) {
        guard session.hungUp == nil else { return }
        guard session.link == nil, stopDeadline == nil else { return end(session) }
        session.hungUp = now.instant
        session.connection.input.removeAll()
        session.connection.finishSending()
        session.interest = [.read, .edges]
        // What came earlier is reported once more.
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
