import GrepvineDistCore
import GrepvineSessions
import GrepvineTransport

/// The server's side of a `ServerSession`: its socket, its registration with the poller and its
/// wait for the disk.
final class SessionSocket {
    let connection: Connection
    /// The events for which the socket is registered with the poller. It may be registered for input
    /// although the session is not reading.
    var interest: PollInterest = [.read, .edgeTriggered]
    /// Whether the poller has refused the last change of `interest`, which must be repeated.
    var needsRearming = false
    /// The offset in the output (see `Connection.outputEnd`) up to which replies are covered by a
    /// completed fsync and may be sent.
    var durableEnd: UInt64 = 0
    /// Whether the session is queued for the next fsync.
    var isAwaitingSync = false
    /// The ID by which a client in this process refers to the connection.
    var inProcessID: UInt64?

    init(_ connection: Connection) { self.connection = connection }
}

extension ServerSession {
    convenience init(
        _ connection: Connection, id: UInt64, _ handler: Handler, acceptTime: Instant? = nil
    ) {
        self.init(
            id: id, handler, stream: connection, address: connection.peer.description,
            endpoint: SessionSocket(connection), acceptTime: acceptTime)
    }

    // The casts are safe, because the server creates all its sessions with the initializer above.
    @inline(__always)
    var socket: SessionSocket { unsafeDowncast(endpoint.unsafelyUnwrapped, to: SessionSocket.self) }

    @inline(__always)
    var connection: Connection { unsafeDowncast(stream, to: Connection.self) }

    /// Tells the session what the buffers do not show. Call after each operation on the socket.
    @inline(__always)
    func updateTransportState() {
        let connection = connection
        transport = TransportState(
            isNegotiating: connection.isNegotiating, hasPartialRecord: connection.hasPartialRecord,
            hasTLSFailure: connection.tlsFailure != nil,
            mayHaveMoreInput: connection.mayHaveMoreInput)
    }
}
