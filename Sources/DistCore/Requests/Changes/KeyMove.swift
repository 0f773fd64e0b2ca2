/// A transaction's move of a value or an element to another key, as by RENAME or LMOVE.
///
/// It is journaled while both keys are locked and before either is written. A read of either key
/// that begins after the move was received therefore has its result, unless the transaction fails.
package struct KeyMove: Hashable, Sendable {
    /// The `fingerprint` of the source, whose name the reader may not be allowed to see.
    package var source: UInt64
    /// The timestamp of the transaction's ballot for the source.
    package var sourceClock: HybridTimestamp
    package var destination: GrepvineKey
    /// The transaction's ballot for the destination.
    package var version: GrepvineVersion
    /// Whether the destination had no value before the transaction.
    package var wasAbsent: Bool

    package init(
        source: UInt64, sourceClock: HybridTimestamp, destination: GrepvineKey,
        version: GrepvineVersion, wasAbsent: Bool
    ) {
        self.source = source
        self.sourceClock = sourceClock
        self.destination = destination
        self.version = version
        self.wasAbsent = wasAbsent
    }

    package static func fingerprint(of key: GrepvineKey) -> UInt64 {
        key.bytes.withRawSpan { FastHash.hash($0, secret: 0) }
    }

    /// The approximate size in a message, in bytes.
    package var size: Int { 48 + destination.bytes.count }
}
