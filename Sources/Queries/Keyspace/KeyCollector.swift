import GrepvineDistCore
import GrepvineNodeCore
import GrepvineStorage

/// Accumulates the pages of a key scan into a single result, as KEYS needs.
struct KeyCollector {
    /// What the collector produces, which decides when it has enough pages.
    enum Goal: Equatable {
        case allKeys
        /// The keys that a transaction needs, which are listed at QUORUM.
        case listing(KeySelection)
        /// The number of matching keys. Their names are not kept.
        case count
        /// One of the collected keys. RANDOMKEY collects all keys of a small keyspace; in a large
        /// one it starts at a random cursor and stops at the first page with a match.
        case randomKey(scansAll: Bool)
        /// A page of SCAN for a client that may not see all keys. It consists of whole partitions
        /// and ends once it has `minKeys` visible keys, so that neither its size nor its cursor
        /// depends on other keys.
        case scopedPage(minKeys: Int)
    }

    /// Maximum size of the collected key names in bytes. A larger result fails with an error that
    /// recommends SCAN.
    private static let maxBytes = 32 << 20
    /// The number of partitions after which a scoped page ends, which bounds the work of one call.
    private static let maxPartitionsPerPage = 32
    /// The size of the key names at which a scoped page ends even within a partition.
    private static let maxBytesPerPage = 1 << 20

    let filter: KeyFilter
    let prefixes: KeyPrefixes?
    let goal: Goal
    /// The scan has wrapped around to the beginning.
    private var hasWrapped = false
    private var finishedPartitions = 0
    private(set) var keys: [GrepvineKey] = []
    private(set) var count = 0
    private var bytes = 0

    init(_ filter: KeyFilter, goal: Goal) {
        self.filter = filter
        prefixes = filter.prefixes
        self.goal = goal
    }

    var isScopedPage: Bool {
        if case .scopedPage = goal { true } else { false }
    }

    /// Returns true if another page must be requested after `page`.
    mutating func needsNextPage(after page: KeyspaceQueryResult) -> Bool {
        switch goal {
        case .listing(let selection):
            return page.cursor != 0 && !isFull && count <= selection.window?.minKeys ?? .max
        case .allKeys, .count, .randomKey(scansAll: true):
            return page.cursor != 0 && !isFull
        case .randomKey:
            guard keys.isEmpty else { return false }
            defer { if page.cursor == 0 { hasWrapped = true } }
            return page.cursor != 0 || !hasWrapped
        case .scopedPage(let minKeys):
            guard page.cursor != 0, bytes < Self.maxBytesPerPage else { return false }
            if page.endsWithinPartition { return true }
            finishedPartitions += 1
            return count < minKeys && finishedPartitions < Self.maxPartitionsPerPage
        }
    }

    /// The approximate memory of the keys in bytes.
    var footprint: Int { bytes + 48 * keys.count }

    var isFull: Bool { bytes > Self.maxBytes }

    mutating func add(_ page: KeyspaceQueryResult) {
        var firstOfWindow: Partition?
        if case .listing(let selection) = goal { firstOfWindow = selection.window?.first }
        let filter: KeyFilter = filter
        let keepsNames: Bool = goal != .count
        for key in page.keys {
            guard let name = filter.name(of: key.bytes) else { continue }
            if firstOfWindow == nil || firstOfWindow != Partition(of: key) { count += 1 }
            guard keepsNames else { continue }
            keys.append(GrepvineKey(name))
            bytes += name.count + 16
        }
    }

    static let replyTooLarge = GrepvineError.notApplied(
        .tooLarge, "matching key names exceed the limit of \(maxBytes) bytes; use SCAN")
}
