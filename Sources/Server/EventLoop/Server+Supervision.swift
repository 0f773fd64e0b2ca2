import GrepvineEngine
import GrepvineReplication

/// A node's reply to a probe, which shows that its event loop runs or has ended.
package struct EventLoopReport: Hashable, Sendable {
    /// The reason why the node cannot serve requests; nil if it can.
    package var notReadyReason: String?
    package var isStopping: Bool

    package init(notReadyReason: String? = nil, isStopping: Bool = false) {
        self.notReadyReason = notReadyReason
        self.isStopping = isStopping
    }
}

extension Server {
    /// Makes the event loop call `reply` once, which must not block. If the loop has ended, `reply`
    /// is called at once. The caller must have at most one probe outstanding.
    ///
    /// - Parameters:
    ///   - reloading: Whether the node first looks for new certificates.
    ///   - reply: The receiver of the report.
    package func probe(reloading: Bool, reply: @escaping @Sendable (EventLoopReport) -> Void) {
        do {
            try post { server in
                if reloading { server.reload() }
                reply(
                    EventLoopReport(
                        notReadyReason: server.node.notReadyReason,
                        isStopping: server.stopDeadline != nil))
            }
        } catch {
            reply(EventLoopReport(isStopping: hostRequests.hasClosed))
        }
    }

    private func reload() {
        logEvent(
            LogEvent(
                .info, "reloading",
                ["hint": "only certificates are read again; other settings need a restart"]))
        refreshCertificates()
    }
}
