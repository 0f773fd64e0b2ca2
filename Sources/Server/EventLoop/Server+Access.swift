import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// The event loop's part in authentication.
extension Server {
    /// Applies changed users and tokens to the open connections. Those that have lost their
    /// credentials are closed at once, without their outstanding replies (rule U2). A stream of
    /// changes gets its error record first, unless its reader is behind.
    func revalidateSessions() {
        for session in sessions.values.sorted(by: { $0.id < $1.id })
        where !session.revalidate(node: &node) {
            session.isClosing = true
            if session.hasInterruptedFeed, session.stalledOutput == nil {
                markDirty(session)
            } else {
                closeSession(session)
            }
        }
    }

    /// Closes a connection that must log in and has not done so in time. Returns whether it did.
    func closeIfLoginTimedOut(_ session: ServerSession) -> Bool {
        guard !node.allowsAnonymousClients, session.admissionDeadline == nil,
            !session.isAuthenticated(node: &node)
        else {
            session.loginDeadline = nil
            return false
        }
        let timeout = min(Self.loginTimeout, configuration.clientTimeout)
        let deadline = session.loginDeadline ?? now.instant + timeout
        session.loginDeadline = deadline
        guard deadline <= now.instant else { return false }
        node.context.metrics.access.loginTimeouts += 1
        closeSession(session)
        return true
    }

    private static let loginTimeout = Duration.seconds(10)
}
