import GrepvineDistCore
import Synchronization

/// A bounded set of keys, which forgets all of them when it is full. It holds their 64-bit hashes.
final class RecentKeys: Sendable {
    private let hashes = Mutex(Set<Int>())

    /// The number of hashes that take a megabyte.
    private static let maxCount = 65_536

    func contains(_ key: GrepvineKey) -> Bool { hashes.withLock { $0.contains(key.hashValue) } }

    func insert(_ key: GrepvineKey) {
        hashes.withLock {
            if $0.count >= Self.maxCount { $0.removeAll() }
            $0.insert(key.hashValue)
        }
    }
}
