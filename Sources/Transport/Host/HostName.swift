import CPOSIX

/// This machine's host name, and node names derived from it.
package enum HostName {
    /// The host name up to the first dot, or `localhost` if the system reports none.
    package static var current: String {
        var buffer = [CChar](repeating: 0, count: 256)
        guard grepvine_host_name(&buffer, buffer.count - 1) == 0 else { return "localhost" }
        let bytes = buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
        let name = String(decoding: bytes.prefix { $0 != UInt8(ascii: ".") }, as: UTF8.self)
        return name.isEmpty ? "localhost" : name
    }

    /// Returns the node name `host-port`. The host part is truncated to fit the 64-byte limit on
    /// node names.
    package static func withPort(_ port: String, of host: String) -> String {
        var host = host
        while host.utf8.count + 1 + port.utf8.count > 64 { host.removeLast() }
        return "\(host)-\(port)"
    }
}
