/// Identifies a transaction on the node that runs it. No ID is used twice, so a late event finds no
/// transaction rather than another one.
package struct TransactionID: Hashable, Comparable, Sendable {
    /// The request ID of the transaction's `SpaceQueryMessage`s.
    package let rawValue: UInt64

    package init(rawValue: UInt64) { self.rawValue = rawValue }

    package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}
