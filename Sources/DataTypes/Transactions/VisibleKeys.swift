import GrepvineDistCore

/// The keys that a command such as SCAN sees in a transaction. The listing is updated instead of
/// being built for each call, so that a loop over all keys takes linear time.
struct VisibleKeys: Sendable {
    struct ID: Hashable {
        let pattern: [UInt8]
        let database: Int
        let command: String

        func selection(in window: KeySelection.Window?) -> KeySelection {
            .matching(pattern, database: database, window)
        }
    }

    /// The part of the keyspace that was listed; nil for all of it.
    let window: KeySelection.Window?
    private(set) var keys: [GrepvineKey]
    /// The number of the transaction's `toggledKeys` that have been applied.
    var updateCount: Int
    /// The index of each key in `keys`; nil until the first update.
    private var indexes: [GrepvineKey: Int]?
    /// The keys as they were when a scan began, and their indexes there in the order of SCAN.
    private var snapshot: [GrepvineKey] = []
    private var order: ArraySlice<(position: ScanPosition, index: Int)> = []
    private var hasNewKeys = true

    init(_ keys: [GrepvineKey], in window: KeySelection.Window?, updateCount: Int) {
        self.window = window
        self.keys = keys
        self.updateCount = updateCount
    }

    mutating func update(_ key: GrepvineKey, exists: Bool) {
        if indexes == nil { indexes = Dictionary(zip(keys, keys.indices)) { first, _ in first } }
        if exists, indexes?[key] == nil {
            indexes?[key] = keys.count
            keys.append(key)
            hasNewKeys = true
        } else if !exists, let index = indexes?.removeValue(forKey: key) {
            let last = keys.removeLast()
            guard index < keys.count else { return }
            keys[index] = last
            indexes?[last] = index
        }
    }

    /// Returns a page of SCAN and the next cursor. A scan omits keys that are added during it.
    mutating func page(from start: ScanPosition, count: Int)
        -> (keys: [GrepvineKey], next: ScanPosition?)
    {
        if hasNewKeys, start.number == 0 || snapshot.isEmpty {
            let entries = keys.indices.map { (position: ScanPosition(of: keys[$0]), index: $0) }
            order = ArraySlice(entries.sorted { $0.position < $1.position })
            snapshot = keys
            hasNewKeys = false
        }
        while let first = order.first, !contains(snapshot[first.index]) { order.removeFirst() }
        let low = order.indices.partitionPoint { order[$0].position < start }
        var found: [GrepvineKey] = []
        var previous = start
        for (position, index) in order[low...] where contains(snapshot[index]) {
            // Keys at the same position must be on the same page.
            if found.count >= count, position != previous { return (found, position) }
            found.append(snapshot[index])
            previous = position
        }
        return (found, nil)
    }

    private func contains(_ key: GrepvineKey) -> Bool { indexes == nil || indexes?[key] != nil }
}

extension KeySelection {
    /// Whether a listing includes a key that has this value.
    func includes(_ key: GrepvineKey, _ value: StoredValue?) -> Bool {
        guard let value, !value.contentType.isHidden else { return false }
        guard let database else { return true }
        guard let name = DatabaseKeyPrefix.name(of: key.bytes, in: database) else { return false }
        return pattern.map { RedisGlob.matches($0[...], name[...]) } ?? true
    }
}
