import GrepvineDistCore

/// The latest states that one stream has delivered, for a bounded number of keys (rule F2). Every
/// owner of a key reports the same version, and this table drops all copies but the first.
struct DeliveredStates {
    /// A 128-bit hash that stands for a key, so that all entries have the same size.
    struct Fingerprint: Hashable {
        private let low, high: UInt64

        init(_ key: GrepvineKey) {
            (low, high) = SipHash.hash(key.bytes, SipHash.Key(low: 0, high: 0))
        }

        func hash(into hasher: inout Hasher) { hasher.combine(low) }
    }

    /// The number of keys in each of the two generations, which then takes about 650 kB.
    static let defaultGenerationSize = 12_288

    /// The timestamp above which every delivered version is in the table.
    private var floor: HybridTimestamp
    private var generationSize: Int
    private var current: [Fingerprint: StateRank] = [:]
    private var previous: [Fingerprint: StateRank] = [:]

    /// - Parameter floor: An upper bound on the versions that earlier streams have delivered.
    init(floor: HybridTimestamp, generationSize: Int = defaultGenerationSize) {
        self.floor = floor
        self.generationSize = generationSize
    }

    /// Whether the table has yet to fill its first generation.
    var isSparse: Bool { previous.isEmpty }

    /// Returns whether the stream is known to have delivered this state of the key or a later one.
    func covers(_ rank: StateRank, of key: Fingerprint) -> Bool {
        (current[key] ?? previous[key]).map { $0 >= rank } ?? false
    }

    /// Returns whether the table would have this version, or a later one of the same key, if the
    /// reader had received it.
    func isComplete(for version: GrepvineVersion) -> Bool { version.clock > floor }

    /// Records a delivery of a state that the table does not cover.
    mutating func insert(_ rank: StateRank, of key: Fingerprint) {
        costlyInvariant(!covers(rank, of: key), rule: "F2", "\(rank.version) is delivered again")
        current[key] = rank
        if current.count >= generationSize { rotate(keepingCapacity: true) }
    }

    /// Limits the table to about this many bytes. Owners are asked about the keys that it forgets.
    mutating func resize(toFit bytes: Int) {
        generationSize = Self.defaultGenerationSize
        while generationSize > 384, generationSize * 108 > bytes { generationSize /= 2 }
        while max(current.count, previous.count) > generationSize { rotate(keepingCapacity: false) }
    }

    private mutating func rotate(keepingCapacity: Bool) {
        floor = previous.values.reduce(floor) { max($0, $1.version.clock) }
        swap(&current, &previous)
        current.removeAll(keepingCapacity: keepingCapacity)
    }
}

/// The rank of a state in the order of its key's states. The expiry of a value follows the value,
/// under the same version.
struct StateRank: Comparable {
    let version: GrepvineVersion
    private let isRemoval: Bool

    /// - Parameter countsExpiry: Whether the reader distinguishes a value from its expiry.
    init(_ state: ChangedState, countsExpiry: Bool) {
        version = state.version
        isRemoval = countsExpiry && state.kind != .set
    }

    static func < (left: Self, right: Self) -> Bool {
        left.version != right.version
            ? left.version < right.version : !left.isRemoval && right.isRemoval
    }
}
