import COpenSSL
import CPOSIX

/// The TLS state of one `Connection`.
final class TLSStream {
    /// The most plaintext that one TLS record carries, in bytes.
    private static let recordSize = 16 << 10

    private let ssl: OpaquePointer
    private let socket: UnsafeMutablePointer<TLSSocket>
    private let requiredName: String?
    // Only one thread uses a connection; see `Connection`.
    private(set) var isEstablished = false
    /// The result of every further read, once the input has ended or the stream has failed.
    private var end: Connection.FillResult?
    private(set) var failure: String?
    private(set) var peerName: String?
    /// When the other end's certificate expires, in seconds since 1970.
    private(set) var peerExpiry: Int64?

    /// Creates the client's end if `host` is given, and otherwise the server's.
    init(_ context: TLSContext, descriptor: Int32, host: String?, requiredName: String?) {
        socket = .allocate(capacity: 1)
        socket.initialize(to: TLSSocket(descriptor: descriptor))
        guard let ssl = SSL_new(context.pointer), let bio = TLSSocket.makeBIO(socket) else {
            preconditionFailure("OpenSSL is out of memory")
        }
        self.ssl = ssl
        self.requiredName = requiredName
        SSL_set_bio(ssl, bio, bio)
        guard let host else {
            SSL_set_accept_state(ssl)
            return
        }
        SSL_set_connect_state(ssl)
        // A certificate names an absolute host without its final dot.
        let name = host.last == "." ? String(host.dropLast()) : host
        if grepvine_tls_expect_host(ssl, name) != 1 { fail("\"\(host)\" is not a host name") }
    }

    deinit {
        SSL_free(ssl)
        socket.deinitialize(count: 1)
        socket.deallocate()
    }

    var mayHaveMoreInput: Bool { socket.pointee.mayHaveMoreInput }
    var hasBacklog: Bool { !socket.pointee.backlog.isEmpty }
    /// Whether OpenSSL has a part of a record, and therefore keeps its buffer.
    var hasPartialRecord: Bool { SSL_has_pending(ssl) == 1 }

    /// Reads about `size` bytes at most from the socket, and decrypts every complete record. None
    /// stays inside OpenSSL, where the poller could not see it.
    func fill(_ input: inout IOBuffer, size: Int) -> Connection.FillResult {
        socket.pointee.mayHaveMoreInput = false
        if let end { return end }
        socket.pointee.readBudget = size
        if !isEstablished { continueHandshake() }
        var total = 0
        while isEstablished, end == nil {
            let space = input.prepare(total == 0 ? size : 1024)
            var count = 0
            socket.pointee.isStarved = false
            guard SSL_read_ex(ssl, space.baseAddress, space.count, &count) == 1 else {
                handleInterruption()
                break
            }
            input.commit(count)
            total += count
            if socket.pointee.readBudget <= 0, SSL_has_pending(ssl) == 0 { break }
        }
        socket.pointee.readBudget = 0
        guard let end else { return total > 0 ? .read(total) : .wouldBlock }
        guard total > 0 else { return end }
        // The caller gets the data first. This makes the poller report the socket again.
        grepvine_shutdown_receiving(socket.pointee.descriptor)
        return .read(total)
    }

    /// Encrypts and sends `bytes` until the socket is full. Returns how many were consumed, or the
    /// negated errno value. Consumes none before the handshake has completed.
    func send(_ bytes: UnsafeRawBufferPointer) -> Int {
        socket.pointee.sendBacklog()
        if !isEstablished, end == nil { continueHandshake() }
        if case .failed(let code)? = end { return -Int(code) }
        var sent = 0
        while isEstablished, sent < bytes.count, !hasBacklog, socket.pointee.error == 0 {
            var count = 0
            let size = min(bytes.count - sent, Self.recordSize)
            guard SSL_write_ex(ssl, bytes.baseAddress.unsafelyUnwrapped + sent, size, &count) == 1
            else {
                fail(TLSError.takeReason())
                return -Int(EPROTO)
            }
            sent += count
        }
        return socket.pointee.error == 0 ? sent : -Int(socket.pointee.error)
    }

    /// Sends the `close_notify` alert, once, if the socket takes it.
    func finishSending() {
        guard isEstablished, failure == nil, socket.pointee.error == 0, !hasBacklog,
            SSL_get_shutdown(ssl) & SSL_SENT_SHUTDOWN == 0
        else { return }
        if SSL_shutdown(ssl) < 0 { ERR_clear_error() }
    }

    private func continueHandshake() {
        socket.pointee.isStarved = false
        guard SSL_do_handshake(ssl) == 1 else { return handleInterruption() }
        if let certificate = SSL_get0_peer_certificate(ssl) {
            var expiry = Int64.max
            grepvine_tls_note_expiry(certificate, &expiry)
            peerName = TLSContext.commonName(of: certificate)
            peerExpiry = expiry
        }
        if let requiredName, peerName != requiredName {
            return fail("the certificate's common name is not \"\(requiredName)\"")
        }
        isEstablished = true
    }

    /// Finds out why a handshake step or a read returned nothing.
    private func handleInterruption() {
        // What the peer has sent can still be read after a write has failed.
        if isEstablished, socket.pointee.isStarved, socket.pointee.mayHaveMoreInput,
            SSL_want(ssl) == SSL_READING
        {
            return
        }
        if socket.pointee.error != 0 {
            ERR_clear_error()
            end = .failed(socket.pointee.error)
        } else if socket.pointee.isStarved, SSL_want(ssl) == SSL_READING {
            guard socket.pointee.isAtEnd else { return }
            if isEstablished { end = .closed } else { fail("closed during the TLS handshake") }
        } else if isEstablished, SSL_get_error(ssl, 0) == SSL_ERROR_ZERO_RETURN {
            end = .closed
        } else {
            let reason = TLSError.takeReason()
            let result = SSL_get_verify_result(ssl)
            fail(
                result == X509_V_OK
                    ? reason
                    : "\(reason): \(String(cString: X509_verify_cert_error_string(result)))"
            )
        }
    }

    private func fail(_ reason: String) {
        failure = reason
        end = .failed(EPROTO)
    }
}
