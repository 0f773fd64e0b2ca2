import GrepvineDistCore

/// The highest version of each key that a session has read or written. The number of keys is
/// bounded, and the oldest key is evicted first.
struct SessionVersions {
    /// The minimum version that a session's read of a key must return.
    enum MinVersion: Hashable {
        /// The session has never seen the key, so any version is acceptable.
        case none
        case version(GrepvineVersion)
        /// The key is not tracked, but the session may have seen it.
        case unknown
    }

    private let capacity: Int
    private var versions: [GrepvineKey: GrepvineVersion] = [:]
    /// A ring buffer of the keys in insertion order, starting at index `oldest`.
    private var keys: [GrepvineKey] = []
    private var oldest = 0
    private(set) var hasUntrackedKeys = false

    /// - Parameter capacity: The maximum number of keys; values below 1 are raised to 1.
    init(capacity: Int) { self.capacity = max(1, capacity) }

    mutating func record(_ version: GrepvineVersion, of key: GrepvineKey) {
        guard let known = versions[key] else { return add(key, version) }
        if version > known { versions[key] = version }
    }

    /// Records a version only if that evicts no other key. Used for grep hits, which can be very
    /// numerous.
    mutating func recordWithoutEvicting(_ version: GrepvineVersion, of key: GrepvineKey) {
        guard versions[key] == nil, keys.count == capacity else { return record(version, of: key) }
        hasUntrackedKeys = true
    }

    /// Adds the tracked versions of keys with the query's prefix to `query.atLeast`, newest key
    /// first, up to the query's limits.
    func add(to query: inout GrepQuery) {
        var bytes = query.atLeast.reduce(0) { $0 + $1.key.bytes.count }
        for age in keys.indices {
            let key = keys[(oldest + keys.count - 1 - age) % keys.count]
            guard key.bytes.starts(with: query.keyPrefix), let version = versions[key] else {
                continue
            }
            bytes += key.bytes.count
            guard query.atLeast.count < GrepQuery.maxKeyVersions,
                bytes <= GrepQuery.maxKeyVersionBytes
            else { return }
            query.atLeast.append(GrepQuery.KeyVersion(key, version))
        }
    }

    /// Notes a write of keys that the session cannot name. All keys then count as untracked.
    mutating func forgetAll() {
        versions = [:]
        keys = []
        oldest = 0
        hasUntrackedKeys = true
    }

    private mutating func add(_ key: GrepvineKey, _ version: GrepvineVersion) {
        versions[key] = version
        guard keys.count == capacity else { return keys.append(key) }
        versions[keys[oldest]] = nil
        keys[oldest] = key
        oldest = (oldest + 1) % capacity
        hasUntrackedKeys = true
    }

    func minVersion(of key: GrepvineKey) -> MinVersion {
        versions[key].map(MinVersion.version) ?? (hasUntrackedKeys ? .unknown : .none)
    }
}
