import CPOSIX
package import GrepvineDistCore

/// Resolves host names to socket addresses.
package enum Resolver {
    /// Returns the addresses of a host in the system's order of preference. Blocks during the DNS
    /// lookup, so never call it on an event loop thread unless the host is numeric.
    package static func resolve(_ address: GrepvineAddress) throws(SocketError) -> [SocketAddress] {
        if let numeric = SocketAddress(address) { return [numeric] }
        let capacity = 256
        let (count, found) = withUnsafeTemporaryAllocation(
            of: grepvine_address.self, capacity: capacity
        ) { list in
            let count = grepvine_resolve(
                address.host, address.port, list.baseAddress, Int32(capacity))
            return (count, (0..<max(0, Int(count))).map { SocketAddress(list[$0]) })
        }
        guard count >= 0 else {
            throw SocketError(.resolve, address: address.host, code: count)
        }
        return found
    }
}
