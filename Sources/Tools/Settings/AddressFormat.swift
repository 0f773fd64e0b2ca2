package import GrepvineDistCore

/// Parses addresses such as `n1:7946` and `[::1]:7946`, or `n1` if there is a default port.
package enum AddressFormat {
    package static func parse(_ text: String, port: UInt16?) -> Address? {
        if let address = Address(text) { return address.port > 0 ? address : nil }
        return port.flatMap { Address("\(text):\($0)") }
    }
}
