/// The unique 128-bit identifier of a node. IDs are totally ordered and never reused.
package struct NodeID: Hashable, Comparable, Sendable, Codable, CustomStringConvertible {
    package let high: UInt64
    package let low: UInt64

    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    package static func < (left: NodeID, right: NodeID) -> Bool {
        (left.high, left.low) < (right.high, right.low)
    }

    package var description: String { high.hexadecimal + low.hexadecimal }

    /// The first eight hexadecimal digits, for display.
    package var short: String { String(description.prefix(8)) }
}

extension UInt64 {
    /// The value as 16 lowercase hexadecimal digits, padded with zeroes.
    package var hexadecimal: String {
        String(decoding: (0..<16).map(hexadecimalDigit), as: UTF8.self)
    }

    /// Returns one character of `hexadecimal`.
    func hexadecimalDigit(at place: Int) -> UInt8 {
        let digit = UInt8(self >> (60 - 4 * place) & 15)
        return digit + (digit < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10)
    }
}

extension NodeID {
    /// The all-zero ID. A node that has not joined a cluster gossips it as its cluster ID.
    package static let none = NodeID(high: 0, low: 0)
}
