/// One way in which a write makes room for itself (docs/design/storage.md).
enum RoomStep {
    /// Compresses until the write needs no eviction. The other owners hold a transferred record
    /// compressed, so a store that evicted first would make all of them lose keys.
    case compressForTransfer
    /// Evicts in proportion to the bytes that the write adds.
    case evict
    /// Has an effect if the records that the write replaces have shrunk or gone.
    case recount
    case evictAgain
    /// Compresses if the write would not fit. Eviction comes first, so that this is rare.
    case compress
    case spill
    case releaseSpare
    /// Compacts one batch, because the write needs a new segment for which there is no memory.
    case compact
    /// Evicts or spills one batch, because partly filled pages have used up the memory before the
    /// records have reached the threshold.
    case evictForSegment

    /// Returns the step that follows `last`, or nil if there is nothing more to do.
    ///
    /// - Parameters:
    ///   - mode: `paused` for a store that neither evicts nor spills.
    ///   - fits: Whether eviction can make enough room. Nothing is evicted for what cannot fit.
    ///   - canAllocate: Whether there is memory for the segment that the write may need.
    @inline(__always)
    static func next(
        after last: RoomStep?, hadEffect: Bool, mode: EvictionMode, isTransfer: Bool,
        fits: @autoclosure () -> Bool, canAllocate: @autoclosure () -> Bool
    ) -> RoomStep? {
        switch last {
        case nil where mode != .evicting: .compress
        case nil where isTransfer: .compressForTransfer
        case nil, .compressForTransfer: fits() ? .evict : .recount
        case .evict: .recount
        case .recount: hadEffect && fits() ? .evictAgain : .compress
        case .evictAgain: .compress
        case .compress where mode == .spilling: .spill
        case .releaseSpare: canAllocate() ? nil : .compact
        case .compact where !hadEffect: mode != .paused && fits() ? .evictForSegment : nil
        case .evictForSegment where !hadEffect: nil
        case .compress, .spill, .compact, .evictForSegment: canAllocate() ? nil : .releaseSpare
        }
    }
}
