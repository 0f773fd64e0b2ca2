import GrepvineDistCore
import GrepvineTransport

/// The client's certificates. They are read again for new connections, so that they can be renewed
/// while the client runs.
struct ClientTLS {
    /// The minimum time between two reads, which block the event loop.
    private static let reloadInterval = Duration.seconds(1)

    private var context: TLSContext
    private var loadedAt = SystemClock.instant()

    init(_ configuration: GrepvineTLSConfiguration) throws(GrepvineError) {
        do {
            context = try TLSContext(configuration)
        } catch {
            throw GrepvineError.notApplied(.badConfiguration, "tls: \(error)")
        }
    }

    var certificateName: String? { context.certificateName }

    /// Starts TLS on a new connection. While the files are unusable, for example between the
    /// replacement of a key and that of its certificate, their last usable contents apply.
    mutating func start(on connection: Connection, to address: GrepvineAddress, at now: Instant) {
        if now >= loadedAt + Self.reloadInterval {
            loadedAt = now
            context = (try? TLSContext(context.configuration)) ?? context
        }
        connection.startTLS(context, host: address.host)
    }
}

extension ClientEventLoop {
    /// Returns the failure for a connection that ended for `reason`, unless TLS has a better one.
    func failure(of connection: Connection, _ link: NodeLink, _ reason: String) -> GrepvineError {
        guard link.state == .handshaking else { return Self.unreachable(link, reason) }
        let tlsFailure = connection.tlsFailure
        // A node that is stopping also closes the connection, so this failure is retryable.
        if connection.isNegotiating, tlsFailure?.hasPrefix("closed") ?? true {
            return Self.unreachable(
                link, "connection closed during the TLS handshake; does the node use TLS?")
        }
        guard let tlsFailure else { return Self.unreachable(link, reason) }
        return GrepvineError.notApplied(
            .tlsFailed, "\(link.address): TLS handshake failed: \(tlsFailure)")
    }
}
