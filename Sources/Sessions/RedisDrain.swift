package import GrepvineDistCore
package import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore

/// The first stage of a shutdown, in which a node finishes with its Redis clients while its peers
/// still serve it (docs/design/node.md).
package struct RedisDrain {
    package enum Progress {
        case waiting
        /// Every Redis client has its replies.
        case finished
        /// The deadline has passed.
        case overdue
    }

    /// How long a Redis connection stays open for another command. A connection that is closed with
    /// a reply loses nothing, whereas the close of an idle one can cross a command.
    private static let lastCommandWait = Duration.seconds(1)

    /// When the node stops reading commands; nil once it has.
    private var inputEnd: Instant?
    /// When the node discards the commands that it has not started, because it could not answer
    /// them all.
    private let executionEnd: Instant
    /// When the stage ends even if clients have not taken their replies.
    package let deadline: Instant

    /// Makes the node unready, and plans the stage from the node's present time.
    package init(of node: Node) {
        let inputEnd = node.now.instant + Self.lastCommandWait
        let timeout = node.configuration.timeouts.operation
        self.inputEnd = inputEnd
        executionEnd = inputEnd + timeout / 2
        deadline = inputEnd + timeout
        node.isShuttingDown = true
    }

    /// Begins to close the Redis connections. The runtime must accept no further one.
    package func begin(in sessions: SessionTable) {
        for session in sessions.all where session.frontend == .resp { session.beginRedisDrain() }
    }

    package mutating func advance(in sessions: SessionTable) -> Progress {
        let now = sessions.node.now.instant
        if let inputEnd, inputEnd <= now {
            self.inputEnd = nil
            endInput(in: sessions)
        }
        guard now < deadline else { return .overdue }
        let open = Self.open(in: sessions)
        guard !open.isEmpty else { return .finished }
        if executionEnd <= now { endExecution(of: open, in: sessions) }
        let blocked = open.filter(\.isBlocked)
        if !blocked.isEmpty { sessions.node.timeOutBlockedCommands(of: Set(blocked.map(\.id))) }
        return .waiting
    }

    /// Begins the second stage: lets the other clients have their outstanding replies, and announces
    /// by gossip that the node is leaving.
    package func end(in sessions: SessionTable) {
        let node = sessions.node
        for session in sessions.inOrder where session.frontend != .resp {
            session.drain(node: node)
            if session.hasInterruptedFeed { sessions.markDirty(session) }
        }
        node.handle(.leaving, at: node.now)
    }

    private static func open(in sessions: SessionTable) -> [ServerSession] {
        sessions.all.filter { $0.frontend == .resp && $0.lingerDeadline == nil }
            .sorted { $0.id < $1.id }
    }

    /// Closes the Redis connections that have stayed idle, and stops reading from the others.
    private func endInput(in sessions: SessionTable) {
        for session in Self.open(in: sessions) {
            if session.hasStayedIdle {
                sessions.close(session)
            } else {
                session.drainState = .answering
                sessions.markDirty(session)
            }
        }
    }

    /// Discards the input of connections from now on. A client that sends its whole pipeline before
    /// it reads can then finish, and take its replies.
    private func endExecution(of open: [ServerSession], in sessions: SessionTable) {
        for session in open where session.resp?.discardsInput == false {
            session.resp?.discardsInput = true
            sessions.execute(session)
            sessions.markDirty(session)
        }
    }
}
