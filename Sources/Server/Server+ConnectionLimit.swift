import CLinux
import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// Enforces `maxConnections` and the file descriptor limit.
extension Server {
    /// Number of connections accepted above the client limit, per front end. When all slots are
    /// used, a new connection replaces the oldest, so idle connections cannot lock out a health
    /// check, a tool, or a peer that has not completed its handshake.
    private static let sparePlaces = 64

    /// File descriptors reserved for peers, files and overflow connections.
    private static let otherDescriptors = 512

    /// Number of inbound connections, excluding identified peers and overflow connections.
    var clientCount: Int {
        sessions.count - links.count - peerSessions - spare.values.reduce(0) { $0 + $1.count }
    }

    /// Puts a connection above the client limit into an overflow slot. A Redis client gets an error
    /// and is disconnected; RPC and HTTP clients are served.
    func takeSparePlace(_ session: Session) {
        node.context.warn(
            "clients-at-limit",
            [
                "limit": .count(clientLimit), "address": .text("\(session.connection.peer)"),
                "hint": "raise --max-connections, or check for clients that leak connections",
            ])
        if session.face == .resp {
            node.context.metrics.connectionsRefused += 1
            session.connection.output.appendError("ERR max number of clients reached")
            session.isEnding = true
        }
        if let places = spare[session.face], places.count >= Self.sparePlaces,
            let first = places.first.flatMap({ sessions[$0] })
        {
            if session.face != .resp { node.context.metrics.connectionsRefused += 1 }
            end(first)
        }
        session.isSpare = true
        spare[session.face, default: []].append(session.id)
    }

    func leaveSparePlace(_ session: Session) {
        guard session.isSpare else { return }
        session.isSpare = false
        spare[session.face]?.removeAll { $0 == session.id }
    }

    /// Raises the open file limit, which often defaults to 1024, as far as the system allows. If
    /// that is too low for `maxConnections`, lowers the client limit and logs a warning.
    func claimDescriptors() {
        let limit = Int(grepvine_raise_descriptor_limit())
        clientLimit = configuration.maximumConnections
        guard limit > 0, limit < clientLimit + Self.otherDescriptors else { return }
        clientLimit = max(limit - Self.otherDescriptors, limit / 2)
        note(
            LogEvent(
                .warning, "fd-limit-low",
                [
                    "limit": .count(limit), "clients": .count(clientLimit),
                    "max-connections": .count(configuration.maximumConnections),
                    "hint": "raise the hard limit on open files (ulimit -Hn, LimitNOFILE=)",
                ]))
    }

    /// Updates the process statistics reported by INFO and the metrics endpoint, and releases the
    /// pages of cold values if the process exceeds its memory limit.
    func noteProcess() {
        var facts = ProcessFacts()
        facts.id = getpid()
        facts.clientLimit = clientLimit
        facts.requestsPerSecond = node.context.metrics.requests &- requestsBefore
        requestsBefore = node.context.metrics.requests
        (facts.bytesReceived, facts.bytesSent) = closedTraffic
        for session in sessions.values {
            facts.bytesReceived &+= session.connection.bytesReceived
            facts.bytesSent &+= session.connection.bytesSent
        }
        let before = node.context.metrics.process
        facts.receivedPerSecond = facts.bytesReceived &- before.bytesReceived
        facts.sentPerSecond = facts.bytesSent &- before.bytesSent
        var usage = rusage()
        // 0 is RUSAGE_SELF, which some C libraries declare as an enum instead of an integer.
        getrusage(0, &usage)
        facts.mostMemory = usage.ru_maxrss << 10
        facts.systemSeconds = usage.ru_stime.seconds
        facts.userSeconds = usage.ru_utime.seconds
        node.context.metrics.process = facts
        node.context.metrics.peerConnections = links.count + peerSessions
        node.context.metrics.residentBytes = ResidentMemory.bytes()
        if let limit = configuration.coldLimit, node.context.metrics.residentBytes > limit {
            node.replica.store.letColdPagesGo()
        }
    }
}

extension timeval {
    fileprivate var seconds: Double { Double(tv_sec) + Double(tv_usec) / 1e6 }
}
