import CLinux
import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineTransport
import Synchronization

/// The first stage of a shutdown, in which a node finishes with its Redis clients while its peers
/// still serve it.
struct RedisDrain {
    /// When the node stops reading commands; nil once it has.
    var inputEnd: Instant?
    /// When the node discards the commands that it has not started, because it could not answer
    /// them all.
    let executionEnd: Instant
    /// When the stage ends even if clients have not taken their replies.
    let deadline: Instant
}

/// Graceful shutdown (docs/design/node.md).
extension GrepvineServer {
    /// How long a Redis connection stays open for another command. A connection that is closed with
    /// a reply loses nothing, whereas the close of an idle one can cross a command.
    private static let lastCommandWait = Duration.seconds(1)
    /// The time for the other requests in flight, after the Redis clients have their replies.
    private static let finishTimeout = Duration.seconds(2)
    /// The interval at which the node looks whether its Redis clients have their replies.
    private static let drainCheckInterval = Duration.milliseconds(10)

    /// Makes each of the nodes of one process serve the others until they have all finished with
    /// their Redis clients. Call before the nodes run.
    package static func shutDownTogether(_ servers: [GrepvineServer]) {
        for server in servers { server.siblings = servers.filter { $0 !== server } }
    }

    /// Makes the node unready, refuses new Redis connections, and begins to close the open ones.
    func beginShutdown() {
        guard stopDeadline == nil else { return }
        let inputEnd = now.instant + Self.lastCommandWait
        let timeout = node.context.timeouts.operation
        let drain = RedisDrain(
            inputEnd: inputEnd, executionEnd: inputEnd + timeout / 2, deadline: inputEnd + timeout)
        redisDrain = drain
        stopDeadline = drain.deadline + Self.finishTimeout
        node.isShuttingDown = true
        publishStatus()
        closeRedisListener()
        for session in redisSessions { session.beginRedisDrain() }
        advanceRedisDrain()
    }

    /// Closing a listener resets the connections in its backlog, so they are accepted first.
    private func closeRedisListener() {
        guard let listener = listeners.resp else { return }
        accept(listener)
        try? poller.remove(listener.descriptor)
        listener.close()
        listeners.resp = nil
    }

    private var redisSessions: [ServerSession] { sessions.values.filter { $0.frontend == .resp } }

    /// The latest time at which the event loop must continue the shutdown.
    var nextShutdownStep: Instant {
        guard let stopDeadline else { return .distantFuture }
        return redisDrain == nil ? stopDeadline : now.instant + Self.drainCheckInterval
    }

    func advanceRedisDrain() {
        guard let drain = redisDrain else { return }
        if let inputEnd = drain.inputEnd, inputEnd <= now.instant { endRedisInput() }
        let open = redisSessions.filter { $0.lingerDeadline == nil }
        guard now.instant < drain.deadline else { return beginLeaving() }
        guard !open.isEmpty else {
            servesRedisClients.store(false, ordering: .relaxed)
            let isNeeded = siblings.contains { $0.servesRedisClients.load(ordering: .relaxed) }
            if !isNeeded { beginLeaving() }
            return
        }
        if drain.executionEnd <= now.instant { endRedisExecution(of: open) }
        let blocked = open.filter { $0.resp?.isBlocked == true }
        if !blocked.isEmpty { node.timeOutBlockedCommands(of: Set(blocked.map(\.id))) }
    }

    /// Closes the Redis connections that have stayed idle, and stops reading from the others.
    private func endRedisInput() {
        redisDrain?.inputEnd = nil
        for session in redisSessions where session.lingerDeadline == nil {
            if session.hasStayedIdle {
                closeSession(session)
            } else {
                session.drainState = .answering
                markDirty(session)
            }
        }
    }

    /// Discards the input of connections from now on. A client that sends its whole pipeline before
    /// it reads can then finish, and take its replies.
    private func endRedisExecution(of sessions: [ServerSession]) {
        for session in sessions where session.resp?.discardsInput == false {
            session.resp?.discardsInput = true
            session.receive(node: node)
            markDirty(session)
        }
    }

    /// Makes the pending output the last of a Redis connection, if its client can reconnect now.
    /// The socket is corked, so that the reply and the end of the stream arrive in one segment.
    ///
    /// A connection stays open after `AUTH`, `PING` and the like, and within `WATCH` or `MULTI`,
    /// because the library would report an error for the command that follows.
    func closeWithReplyIfDrained(_ session: ServerSession) {
        guard !session.isClosing, session.mayCloseWithReply else { return }
        grepvine_cork(session.connection.descriptor)
        session.isClosing = true
    }

    /// The second stage: stops accepting connections, and announces by gossip that the node is
    /// leaving.
    private func beginLeaving() {
        redisDrain = nil
        stopDeadline = stopDeadline.map { min($0, now.instant + Self.finishTimeout) }
        watchListeners([])
        for session in sessions.values where session.frontend != .resp {
            session.drain(node: node)
            if session.hasInterruptedFeed { markDirty(session) }
        }
        node.handle(.leaving, at: now)
    }

    var shouldExit: Bool {
        guard let stopDeadline else { return false }
        guard now.instant < stopDeadline else { return true }
        if redisDrain != nil || node.hasRequestsInFlight { return false }
        if disk?.hasRepliesAwaitingSync == true { return false }
        // A Redis connection that is closed before its client's end could be reset.
        return !sessions.values.contains { $0.hasHTTPRequest || $0.frontend == .resp }
    }
}
