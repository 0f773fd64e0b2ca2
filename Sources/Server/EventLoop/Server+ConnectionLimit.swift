import CLinux
import Glibc
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage
import GrepvineTransport

/// Enforces `maxConnections` and the file descriptor limit.
extension Server {
    /// Number of extra connections accepted above the client limit, per protocol (Redis, RPC,
    /// HTTP). When all are in use, a new connection replaces the oldest, so idle connections cannot
    /// lock out a health check, a tool, or a peer that has not completed its handshake.
    private static let overflowSlots = 64

    /// File descriptors reserved for peers, files and the extra connections accepted above the
    /// client limit.
    private static let reservedDescriptors = 512

    /// Number of inbound connections, excluding those of identified peers and those accepted above
    /// the client limit.
    var clientCount: Int {
        sessions.count - links.count - peerSessionCount
            - overflowSessions.values.reduce(0) { $0 + $1.count }
    }

    /// Handles a connection that arrives above the client limit, using one of a few spare slots. A
    /// Redis client gets an error and is disconnected; RPC and HTTP clients are served.
    func admitOverLimit(_ session: ServerSession) {
        node.context.warn(
            "clients-at-limit",
            [
                "limit": .count(clientLimit), "address": .text("\(session.connection.peer)"),
                "hint": "raise --max-connections, or check for clients that leak connections",
            ])
        if session.frontend == .resp {
            node.context.metrics.connectionsRejected += 1
            session.connection.output.appendError("ERR max number of clients reached")
            session.isClosing = true
        }
        if let slots = overflowSessions[session.frontend], slots.count >= Self.overflowSlots,
            let oldest = slots.first.flatMap({ sessions[$0] })
        {
            if session.frontend != .resp { node.context.metrics.connectionsRejected += 1 }
            closeSession(oldest)
        }
        session.isOverflow = true
        overflowSessions[session.frontend, default: []].append(session.id)
    }

    func releaseOverflowSlot(_ session: ServerSession) {
        guard session.isOverflow else { return }
        session.isOverflow = false
        overflowSessions[session.frontend]?.removeAll { $0 == session.id }
    }

    /// Raises the open file limit, which often defaults to 1024, as far as the system allows. If
    /// that is too low for `maxConnections`, lowers the client limit and logs a warning.
    func raiseDescriptorLimit() {
        let limit = Int(grepvine_raise_descriptor_limit())
        clientLimit = configuration.maxConnections
        guard limit > 0, limit < clientLimit + Self.reservedDescriptors else { return }
        clientLimit = max(limit - Self.reservedDescriptors, limit / 2)
        logEvent(
            LogEvent(
                .warning, "fd-limit-low",
                [
                    "limit": .count(limit), "clients": .count(clientLimit),
                    "max_connections": .count(configuration.maxConnections),
                    "hint": "raise the hard limit on open files (ulimit -Hn, LimitNOFILE=)",
                ]))
    }

    /// Updates the process statistics reported by INFO and the metrics endpoint. If the process
    /// exceeds its memory limit, also releases the memory pages of values that are spilled to disk.
    func updateProcessMetrics() {
        var metrics = ProcessMetrics()
        metrics.id = getpid()
        metrics.clientLimit = clientLimit
        metrics.requestsPerSecond = node.context.metrics.requests &- previousRequestCount
        previousRequestCount = node.context.metrics.requests
        (metrics.bytesReceived, metrics.bytesSent) = closedTraffic
        for session in sessions.values {
            metrics.bytesReceived &+= session.connection.bytesReceived
            metrics.bytesSent &+= session.connection.bytesSent
        }
        let before = node.context.metrics.process
        metrics.receivedPerSecond = metrics.bytesReceived &- before.bytesReceived
        metrics.sentPerSecond = metrics.bytesSent &- before.bytesSent
        var usage = rusage()
        // 0 is RUSAGE_SELF, which some C libraries declare as an enum instead of an integer.
        getrusage(0, &usage)
        metrics.peakResidentBytes = usage.ru_maxrss << 10
        metrics.systemSeconds = usage.ru_stime.seconds
        metrics.userSeconds = usage.ru_utime.seconds
        metrics.openDescriptors = ProcessResources.openDescriptors()
        metrics.maxDescriptors = ProcessResources.maxDescriptors()
        node.context.metrics.process = metrics
        node.context.metrics.peerConnections = links.count + peerSessionCount
        node.context.metrics.spanExport =
            (configuration.spanSink as? any MeteredSpanSink)?.metrics(of: configuration.node.name)
        node.context.metrics.residentBytes = ProcessResources.residentBytes()
        let store = node.replica.store.configuration
        if store.spills, let limit = store.memoryLimit, node.context.metrics.residentBytes > limit {
            node.replica.store.dropColdPages()
        }
    }
}

extension timeval {
    fileprivate var seconds: Double { Double(tv_sec) + Double(tv_usec) / 1e6 }
}
