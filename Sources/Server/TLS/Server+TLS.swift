import GrepvineDistCore
import GrepvineEngine
import GrepvineHTTP
import GrepvineNodeCore
import GrepvineSessions
import GrepvineTransport

/// TLS on accepted connections, and the reloading of certificates (docs/design/front-ends.md).
extension GrepvineServer {
    /// How long a client may take for the TLS handshake, unless the client timeout is shorter.
    private static let tlsHandshakeTimeout = Duration.seconds(10)

    /// Keeps the session's input from its protocol handler until `admit` has seen whether the
    /// client uses TLS, and who it is.
    func offerTLS(to session: ServerSession) {
        guard let certificates else { return }
        session.connection.offerTLS(certificates.context)
        startHandshakeTimeout(of: session)
    }

    /// Called again after a wait for memory, which is not the client's fault.
    func startHandshakeTimeout(of session: ServerSession) {
        session.admissionDeadline =
            now.instant + min(Self.tlsHandshakeTimeout, configuration.clientTimeout)
    }

    /// Handles a read from a session that has not been admitted. Returns whether it is now.
    func admit(_ session: ServerSession, after outcome: Connection.FillResult) -> Bool {
        let connection = session.connection
        switch outcome {
        case .failed:
            closeSession(session)
            return false
        case .closed: session.isHalfClosed = true
        case .read, .wouldBlock, .full: break
        }
        sessions.markDirty(session)
        guard !connection.isNegotiating else { return false }
        if !connection.isEncrypted, configuration.requiresTLS, !session.isClosing {
            refusePlaintext(session)
        }
        guard !session.isClosing else {
            connection.input.removeAll()
            return false
        }
        session.admissionDeadline = nil
        session.setOrigin(
            ConnectionOrigin(
                address: connection.peer.description, isEncrypted: connection.isEncrypted,
                certificate: certificates?.identity(named: connection.peerName)))
        return true
    }

    private func refusePlaintext(_ session: ServerSession) {
        session.isClosing = true
        // A TCP health check closes without sending anything, and is no failure.
        guard !session.connection.input.isEmpty else { return }
        recordTLSFailure(of: session, "the other end does not use TLS")
        let advice =
            switch session.frontend {
            case .resp: ""
            case .http: "; use https://"
            case .rpc: "; use --tls-dir or --tls-ca"
            }
        appendRefusal("this port requires TLS" + advice, status: 400, to: session)
    }

    /// Appends an error for a client whose connection is closed before its first request is read.
    ///
    /// - Parameter status: The status for an HTTP client.
    func appendRefusal(_ message: String, status: Int, to session: ServerSession) {
        switch session.frontend {
        case .resp: session.connection.output.appendError("ERR \(message)")
        case .http:
            let body = Array("\(message)\n".utf8)
            session.connection.output.appendHTTPHead(
                status: status,
                headers: [HTTPHeader("content-type", "text/plain"), .date(now.wall)],
                bodyLength: body.count, keepsAlive: false)
            session.connection.output.append(body)
        case .rpc:
            let failure = GrepvineError.notApplied(.unauthenticated, message)
            session.connection.output.appendFrame(
                FrameHeader(kind: FrameKind.rejected.rawValue, requestID: 0),
                body: failure.encoded())
        }
    }

    /// Closes a session whose handshake has taken too long, and returns whether it did. A client
    /// that has sent nothing may stay where plaintext clients may be idle.
    func closeIfHandshakeTimedOut(_ session: ServerSession) -> Bool {
        guard let deadline = session.admissionDeadline, deadline <= now.instant,
            !session.isWaitingForMemory
        else { return false }
        if session.connection.isAwaitingFirstByte, !session.isClosing, !configuration.requiresTLS,
            !configuration.authenticatesClients
        {
            session.admissionDeadline = now.instant + .seconds(2)
            return false
        }
        if !session.isClosing { recordTLSFailure(of: session, "the TLS handshake timed out") }
        closeSession(session)
        return true
    }

    func recordTLSFailure(of session: ServerSession, _ reason: String) {
        node.metrics.tls?.failures += 1
        // Separate names, so that the rate limit never hides a broken link behind noisy clients.
        node.warn(
            session.link == nil ? "tls-failed" : "tls-to-peer-failed",
            ["address": .text(session.connection.peer.description), "reason": .text(reason)])
    }

    /// Reloads the certificates if their files have changed. Open connections are not affected.
    func refreshCertificates() {
        guard certificates != nil else { return }
        var metrics = node.metrics.tls ?? TLSMetrics()
        do throws(TLSError) {
            if try certificates?.reloadIfChanged() == true {
                logEvent(.info, "certificates-reloaded")
            }
            metrics.areFilesUsable = true
        } catch {
            metrics.areFilesUsable = false
            node.warn(
                "certificates-not-reloaded",
                ["reason": .of(error), "hint": "the previous certificates stay in use"])
        }
        metrics.expiry = certificates?.expiry ?? 0
        node.metrics.tls = metrics
    }

    /// Warns at startup about settings that leave the node open.
    func warnAboutSecurity() {
        if configuration.allowsInsecure, let missing = try? configuration.missingProtection() {
            logEvent(
                .warning, "insecure",
                ["listen": .text(configuration.listenHost), "without": .text(missing)])
        }
        guard configuration.authenticatesClients, !configuration.requiresTLS else { return }
        logEvent(
            .warning, "auth-without-tls",
            hint: "without --tls require, any client of the RPC port can act as a node")
    }
}
