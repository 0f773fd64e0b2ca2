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

/// Who gets in when `maximumConnections` clients are there.
extension Server {
    /// Places beyond the limit, for each face. Whoever comes when all are taken gets the place of
    /// the one that was let in first, so that no number of idle connections shuts out a health
    /// check, a tool, or a peer that has not said yet that it is one.
    private static let sparePlaces = 64

    /// Descriptors for peers, files and spare places.
    private static let otherDescriptors = 512

    /// Connections that others made, that are not known to be peers' and have no spare place.
    var clientCount: Int {
        sessions.count - links.count - peerSessions - spare.values.reduce(0) { $0 + $1.count }
    }

    /// A Redis client is only told that there is no room; the other faces serve.
    func takeSparePlace(_ session: Session) {
        node.context.warn(
            "clients-at-limit",
            [
                "limit": .count(clientLimit), "address": .text("\(session.connection.peer)"),
                "hint": "raise --max-connections, or look for clients that do not close",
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

    /// Every connection takes a descriptor of the process, and shells and containers often begin
    /// with a thousand. What the system allows is taken; what it does not is said.
    func claimDescriptors() {
        let limit = Int(grepvine_raise_descriptor_limit())
        clientLimit = configuration.maximumConnections
        guard limit > 0, limit < clientLimit + Self.otherDescriptors else { return }
        clientLimit = max(limit - Self.otherDescriptors, limit / 2)
        note(
            LogEvent(
                .warning, "few-descriptors",
                [
                    "limit": .count(limit), "clients": .count(clientLimit),
                    "max-connections": .count(configuration.maximumConnections),
                    "hint": "raise the hard limit of open files (ulimit -Hn, LimitNOFILE=)",
                ]))
    }

    /// What Redis clients and operators want to know of the process.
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
        // 0 is RUSAGE_SELF, which is no number in every C library.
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
