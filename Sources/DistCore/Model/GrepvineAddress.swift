/// The network address of a node: a host and a port.
public struct GrepvineAddress: Hashable, Comparable, Sendable, Codable {
    /// A host name or a literal IPv4 or IPv6 address, without brackets.
    public let host: String
    /// The port number.
    public let port: UInt16

    /// Creates an address. The host is neither validated nor resolved.
    public init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    /// Parses `host:port`, or `[address]:port` for IPv6. Returns nil if the host is empty, an IPv6
    /// address lacks brackets, or the port is not a number from 0 to 65,535.
    public init?(_ text: some StringProtocol) {
        guard let colon = text.lastIndex(of: ":"),
            let port = UInt16(text[text.index(after: colon)...])
        else { return nil }
        var host = String(text[..<colon])
        if host.hasPrefix("["), host.hasSuffix("]") {
            host = String(host.dropFirst().dropLast())
        } else if host.contains(":") {
            return nil
        }
        guard !host.isEmpty else { return nil }
        self.init(host: host, port: port)
    }

    /// Orders addresses by host and then by port.
    public static func < (left: GrepvineAddress, right: GrepvineAddress) -> Bool {
        (left.host, left.port) < (right.host, right.port)
    }
}

extension GrepvineAddress: CustomStringConvertible {
    /// The address as `host:port`, or `[address]:port` for IPv6.
    public var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}
