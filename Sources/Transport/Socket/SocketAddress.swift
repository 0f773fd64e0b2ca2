package import CPOSIX
package import GrepvineDistCore

/// A numeric IPv4 or IPv6 address and port, stored as a compact value.
package struct SocketAddress: Hashable, Sendable, CustomStringConvertible {
    let high: UInt64
    let low: UInt64
    let scope: UInt32
    package let port: UInt16
    package let isIPv6: Bool

    /// Parses a numeric host such as `127.0.0.1`, `::1` or `fe80::1%eth0`. Returns nil for a host
    /// name; never performs a DNS lookup.
    package init?(_ address: GrepvineAddress) {
        var cAddress = grepvine_address()
        guard grepvine_address_parse(address.host, address.port, &cAddress) == 0 else { return nil }
        self.init(cAddress)
    }

    package init(_ cAddress: grepvine_address) {
        high = cAddress.high
        low = cAddress.low
        scope = cAddress.scope
        port = cAddress.port
        isIPv6 = cAddress.family == 6
    }

    package var cAddress: grepvine_address {
        grepvine_address(high: high, low: low, scope: scope, port: port, family: isIPv6 ? 6 : 4)
    }

    /// The numeric host and port as an `GrepvineAddress`. Each access formats a string, so cache the
    /// result.
    package var address: GrepvineAddress {
        var cAddress = cAddress
        let host = withUnsafeTemporaryAllocation(of: CChar.self, capacity: 64) { text in
            let code = grepvine_address_format(&cAddress, text.baseAddress, text.count)
            precondition(code == 0, "cannot format a numeric address")
            return String(cString: text.baseAddress.unsafelyUnwrapped)
        }
        return GrepvineAddress(host: host, port: port)
    }

    package var description: String { address.description }
}
