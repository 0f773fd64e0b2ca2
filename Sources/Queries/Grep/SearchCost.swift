/// An estimate of what a grep costs each of its owners, in the time that a sweep takes for 1 KiB.
/// The coordinator assumes that the other nodes store as much as it does (docs/design/grep.md).
struct SearchCost: Equatable {
    /// The cost of taking part. An owner reads every header that no index covers.
    var ofOwner = 0
    var ofPartition = 0

    /// The factor by which an automaton, or decompression, is slower than a sweep.
    private static let slowness = 8

    /// The cost of work that is cheaper than a message, and so stays on this node where it can.
    static let ofMessages = SearchCost(ofOwner: 1)

    init(ofOwner: Int = 0) { self.ofOwner = ofOwner }

    /// - Parameter isLimitedByMemory: Whether a prefilter searches the values in place.
    init(bytes: Int, indexedBytes: Int, partitions: Int, isLimitedByMemory: Bool) {
        // Below this size, the estimate would be smaller than the cost of a message.
        guard bytes >= partitions << 10, partitions > 0 else { return }
        ofPartition = bytes / partitions / 1024 * (isLimitedByMemory ? 1 : Self.slowness)
        ofOwner = max(0, bytes - indexedBytes) / 1024
    }
}
