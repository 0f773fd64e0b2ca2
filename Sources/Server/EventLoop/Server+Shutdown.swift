import CLinux
import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineSessions
import GrepvineTransport
import Synchronization

/// Graceful shutdown (docs/design/node.md).
extension GrepvineServer {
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
        let drain = RedisDrain(of: node)
        redisDrain = drain
        stopDeadline = drain.deadline + Self.finishTimeout
        publishStatus()
        closeRedisListener()
        drain.begin(in: sessions)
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

    /// The latest time at which the event loop must continue the shutdown.
    var nextShutdownStep: Instant {
        guard let stopDeadline else { return .distantFuture }
        return redisDrain == nil ? stopDeadline : now.instant + Self.drainCheckInterval
    }

    func advanceRedisDrain() {
        let progress = redisDrain?.advance(in: sessions)
        releaseClosedSessions()
        switch progress {
        case .waiting?, nil: break
        case .overdue?: beginLeaving()
        case .finished?:
            servesRedisClients.store(false, ordering: .relaxed)
            let isNeeded = siblings.contains { $0.servesRedisClients.load(ordering: .relaxed) }
            if !isNeeded { beginLeaving() }
        }
    }

    /// The second stage: stops accepting connections, and announces by gossip that the node is
    /// leaving.
    private func beginLeaving() {
        stopDeadline = stopDeadline.map { min($0, now.instant + Self.finishTimeout) }
        watchListeners([])
        redisDrain.take()?.end(in: sessions)
    }

    var shouldExit: Bool {
        guard let stopDeadline else { return false }
        guard now.instant < stopDeadline else { return true }
        if redisDrain != nil || node.hasRequestsInFlight { return false }
        if disk?.hasRepliesAwaitingSync == true { return false }
        // A Redis connection that is closed before its client's end could be reset.
        return !sessions.all.contains { $0.hasHTTPRequest || $0.frontend == .resp }
    }
}
