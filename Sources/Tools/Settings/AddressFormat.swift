package import GrepvineDistCore
import GrepvineTransport

/// Parses addresses such as `n1:7946` and `[::1]:7946`, or `n1` if there is a default port.
package enum AddressFormat {
    package static func parse(_ text: String, port: UInt16?) -> GrepvineAddress? {
        let address = GrepvineAddress(text) ?? port.flatMap { GrepvineAddress("\(text):\($0)") }
        guard let address, address.port > 0, GrepvineAddress.isValid(host: address.host) else {
            return nil
        }
        return address
    }
}
