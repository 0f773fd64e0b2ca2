package import GrepvineDistCore

/// A two-way cache between members' advertised addresses and numeric socket addresses. It avoids
/// parsing or formatting an address for every datagram.
package struct PeerAddressCache: Sendable {
    /// The maximum number of entries per map. A full map is cleared, so unknown senders cannot grow
    /// it without bound.
    private static let limit = 4096

    private var sockets: [Address: SocketAddress] = [:]
    private var names: [SocketAddress: Address] = [:]

    package init() {}

    /// Returns the socket address for `address`, or nil for a host name that is not cached (see
    /// `insert`).
    package mutating func socketAddress(of address: Address) -> SocketAddress? {
        if let known = sockets[address] { return known }
        guard let numeric = SocketAddress(address) else { return nil }
        insert(address, at: numeric)
        return numeric
    }

    /// Returns the cached advertised address of a sender, or else its numeric address.
    package mutating func address(of socket: SocketAddress) -> Address {
        if let known = names[socket] { return known }
        let numeric = socket.address
        if names.count >= Self.limit { names.removeAll() }
        names[socket] = numeric
        return numeric
    }

    /// Caches the result of resolving `address`.
    package mutating func insert(_ address: Address, at socket: SocketAddress) {
        if sockets.count >= Self.limit { sockets.removeAll() }
        if names.count >= Self.limit { names.removeAll() }
        sockets[address] = socket
        names[socket] = address
    }
}
