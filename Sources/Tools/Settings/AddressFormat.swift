package import GrepvineDistCore

/// Parses addresses such as `n1:7946` and `[::1]:7946`, or `n1` if there is a default port.
package enum AddressFormat {
    package static func parse(_ text: String, port: UInt16?) -> GrepvineAddress? {
        if let address = GrepvineAddress(text) { return address.port > 0 ? address : nil }
        return port.flatMap { GrepvineAddress("\(text):\($0)") }
    }
}
