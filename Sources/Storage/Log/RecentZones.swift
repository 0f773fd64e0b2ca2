import GrepvineDistCore

/// The zones in memory that hold a store's latest records. A flush reads only these, so that its
/// duration does not depend on the number of keys (docs/design/deletion.md).
struct RecentZones {
    struct Zone {
        let segment: Int
        /// The offsets at which its records start. A record starts at the lower bound.
        let offsets: Range<Int>
        fileprivate let latest: HybridTimestamp
    }

    /// In the order of their addresses.
    private(set) var zones: [Zone] = []
    /// The highest timestamp of any record in memory that is in none of the zones.
    private(set) var floor = HybridTimestamp(rawValue: 0)

    /// The number of zones that are selected although all their records are flushed. They cover the
    /// writes that may still be in flight, and take about 2 ms to read.
    static let maxFlushedZones = 256

    /// Selects all zones with a record above `limit`, and the latest of the others.
    init(in segments: [SegmentState], above limit: HybridTimestamp) {
        var flushed: [Zone] = []
        let latestFirst = segments.indices.filter { !segments[$0].isFree && !segments[$0].isCold }
            .sorted { segments[$0].zoneMap.whole.latest > segments[$1].zoneMap.whole.latest }
        for number in latestFirst where segments[number].zoneMap.whole.latest > floor {
            for (position, entry) in segments[number].zoneMap.zones.enumerated()
            where entry.latest > floor {
                let end = min(segments[number].tail, (position + 1) << ZoneMap.zoneShift)
                let zone = Zone(
                    segment: number, offsets: Int(entry.firstRecord)..<end, latest: entry.latest)
                if entry.latest > limit { zones.append(zone) } else { flushed.append(zone) }
            }
            if flushed.count > 2 * Self.maxFlushedZones { trim(&flushed) }
        }
        trim(&flushed)
        zones += flushed
        zones.sort { ($0.segment, $0.offsets.lowerBound) < ($1.segment, $1.offsets.lowerBound) }
    }

    private mutating func trim(_ flushed: inout [Zone]) {
        guard flushed.count > Self.maxFlushedZones else { return }
        flushed.sort { $0.latest > $1.latest }
        floor = max(floor, flushed[Self.maxFlushedZones].latest)
        flushed.removeLast(flushed.count - Self.maxFlushedZones)
    }
}
