/// How much of a store's memory tombstones take, those of expired values among them.
package enum TombstoneCrowding: Comparable, Sendable {
    case none
    /// Tombstones take so much that they should be purged early.
    case much
    /// Live data will soon lack the room.
    case tooMuch
}

extension RecordStore {
    /// Bytes that tombstones take, with their places in the index.
    package var tombstoneBytes: Int { totals.tombstoneBytes + totals.tombstones * 12 }

    /// What tombstones take, seen beside live data: `much` is an eighth of all, and a thirty-second
    /// of the limit at least; `tooMuch` is a sixteenth of it. When live data comes near its bound a
    /// sixty-fourth is both.
    package var tombstoneCrowding: TombstoneCrowding {
        let limit = configuration.memoryLimit ?? Self.assumedLimit
        let bytes = tombstoneBytes
        guard bytes > limit / 64 else { return .none }
        let used = liveBytes + indexBytes
        // An eviction makes room by itself.
        if !configuration.decides, used > limit / 16 * 11 { return .tooMuch }
        guard bytes > max(limit / 32, used / 8) else { return .none }
        return bytes > limit / 16 ? .tooMuch : .much
    }

    /// Without a limit tombstones have one all the same.
    private static let assumedLimit = 2 << 30
}
