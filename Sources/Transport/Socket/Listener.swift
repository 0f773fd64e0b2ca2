import CPOSIX
package import GrepvineDistCore
import Synchronization

/// The file descriptor and remote address of a newly accepted TCP connection.
package struct AcceptedSocket: Sendable {
    package let descriptor: Int32
    package let peer: SocketAddress
}

/// A non-blocking TCP listening socket.
package final class Listener: Sendable {
    package let descriptor: Int32
    /// The address that the socket is bound to, with the actual port if port 0 was requested.
    package let local: SocketAddress
    private let isClosed = Atomic(false)

    /// Binds to `address` and listens. Resolving a host name may block. With port 0, the system
    /// chooses a port.
    package init(_ address: GrepvineAddress, backlog: Int = 1024) throws(SocketError) {
        guard var cAddress = try Resolver.resolve(address).first?.cAddress else {
            throw SocketError(.listen, address: address.description, code: EADDRNOTAVAIL)
        }
        descriptor = try checked(
            grepvine_listen(&cAddress, Int32(clamping: backlog)), .listen, address.description)
        local = try Socket.localAddress(of: descriptor)
    }

    deinit { close() }

    /// Frees the port. The listener must not be used afterwards.
    package func close() {
        if !isClosed.exchange(true, ordering: .relaxed) { grepvine_close(descriptor) }
    }

    /// Accepts the next connection, or returns nil if none is pending.
    package func accept() throws(SocketError) -> AcceptedSocket? {
        var peer = grepvine_address()
        let result = grepvine_accept(descriptor, &peer)
        if result == -EAGAIN { return nil }
        let accepted = try checked(result, .accept, local.description)
        return AcceptedSocket(descriptor: accepted, peer: SocketAddress(peer))
    }
}

/// Operations on a raw socket descriptor.
package enum Socket {
    package static func localAddress(of descriptor: Int32) throws(SocketError) -> SocketAddress {
        var cAddress = grepvine_address()
        _ = try checked(grepvine_local_address(descriptor, &cAddress), .bind)
        return SocketAddress(cAddress)
    }
}
