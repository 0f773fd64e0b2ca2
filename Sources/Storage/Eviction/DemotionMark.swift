package import GrepvineDistCore

/// A point in the history of a store. The holders have answered a request that was sent after it.
package struct DemotionMark {
    /// The number of segments that the store had sealed.
    let seals: UInt64
    /// The node's clock, which excludes the records that have since been overwritten in place.
    let clock: HybridTimestamp

    static let start = DemotionMark(seals: 0, clock: HybridTimestamp(rawValue: 0))

    package init(seals: UInt64, clock: HybridTimestamp) {
        self.seals = seals
        self.clock = clock
    }
}
