/// Identifies a gossip encryption key without revealing it: the first four bytes of the key's hash.
package struct KeyID: Hashable, Comparable, Sendable, Codable, CustomStringConvertible {
    package let rawValue: UInt32

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Parses the eight hexadecimal digits that `description` prints; nil for anything else.
    package init?(hex: some StringProtocol) {
        guard hex.utf8.count == 8, hex.utf8.allSatisfy({ $0 != UInt8(ascii: "+") }),
            let number = UInt32(hex, radix: 16)
        else { return nil }
        rawValue = number
    }

    package static func < (left: KeyID, right: KeyID) -> Bool { left.rawValue < right.rawValue }

    package var description: String {
        String(UInt64(rawValue).hexadecimal.suffix(8))
    }
}
