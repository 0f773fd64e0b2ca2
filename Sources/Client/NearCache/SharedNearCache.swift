import GrepvineDistCore
import GrepvineTransport

/// A client's near cache, divided by key into shards with a lock each. Any thread looks up keys;
/// only the event loop adds them.
final class SharedNearCache: Sendable {
    private final class Shard: @unchecked Sendable {
        // Sendable: `cache` is guarded by the lock.
        let lock = Lock()
        @safe var cache: NearCache

        init(_ cache: NearCache) { self.cache = cache }
    }

    /// 16 shards, whose hits together fit into one poll.
    private static let shardCount = InvalidationPoll.maxHits / NearCache.maxHits

    private let shards: [Shard]
    private let prefixes: [[UInt8]]
    private let seed: UInt64

    init(_ configuration: GrepvineNearCacheConfiguration) {
        let seed = UInt64.random(in: .min ... .max)
        self.seed = seed
        prefixes = configuration.keyPrefixes.map { Array($0.utf8) }
        shards = (0..<Self.shardCount).map { _ in
            Shard(
                NearCache(
                    maxBytes: configuration.maxBytes / Self.shardCount,
                    maxStaleness: configuration.maxStaleness, seed: seed))
        }
    }

    var statistics: GrepvineNearCacheStatistics {
        var total = GrepvineNearCacheStatistics()
        forEachShard { cache, _ in total.add(cache.statistics) }
        return total
    }

    /// Whether the key has one of the configured prefixes, or holds a tag.
    func covers(_ key: GrepvineKey) -> Bool {
        prefixes.isEmpty || prefixes.contains { key.bytes.starts(with: $0) }
            || TagKey.contains(key.bytes)
    }

    /// Returns the level of a write that names none. A cached key is written to a quorum, so that
    /// the QUORUM read of the next miss sees the write.
    func writeLevel(of key: GrepvineKey, default level: GrepvineConsistency) -> GrepvineConsistency
    {
        level != .all && covers(key) ? .quorum : level
    }

    /// Returns the result of a read, which is `.some(nil)` for an absent key, or nil for a miss.
    func lookup(_ key: GrepvineKey, atLeast: GrepvineVersion?) -> StoredEntry?? {
        key.bytes.withRawSpan { bytes in
            let hash = FastHash.hash(bytes, secret: seed)
            let now = SystemClock.instant()
            let shard = shards[Self.shardIndex(of: hash)]
            shard.lock.lock()
            defer { shard.lock.unlock() }
            return shard.cache.lookup(bytes, hash: hash, atLeast: atLeast, at: now)
        }
    }

    func withShard<Output>(of key: GrepvineKey, _ body: (inout NearCache) -> Output) -> Output {
        let shard = shards[shardIndex(of: key)]
        return shard.lock.withLock { body(&shard.cache) }
    }

    /// Handles the end of a call; see `NearCache.complete`.
    func complete(_ request: Request, response: Response?) {
        if case .commands(let commands, _) = request {
            // The client has no command table, so any argument may be a key that has changed.
            let arguments = commands.flatMap { $0.dropFirst() }.map { Array($0) }
            for argument in arguments where GrepvineKey.isValid(argument) {
                complete(.delete(GrepvineKey(argument), nil), response: nil)
            }
            return
        }
        guard let effect = NearCacheEffect(request) else { return }
        guard let key = effect.key else {
            return forEachShard { cache, _ in cache.complete(effect, response: response) }
        }
        if covers(key) { withShard(of: key) { $0.complete(effect, response: response) } }
    }

    func apply(_ update: InvalidationPoll.Update, from connection: UInt64) {
        var keys = [[GrepvineKey]](repeating: [], count: Self.shardCount)
        for key in update.keys { keys[shardIndex(of: key)].append(key) }
        var part = update
        forEachShard { cache, index in
            part.keys = keys[index]
            cache.apply(part, from: connection)
        }
    }

    /// Returns the hits for a connection's next poll; see `NearCache.takeHits`.
    func takeHits(on connection: UInt64) -> [GrepvineKey] {
        var hits: [GrepvineKey] = []
        forEachShard { cache, _ in hits += cache.takeHits(on: connection) }
        return hits
    }

    func disconnect(_ connection: UInt64) {
        forEachShard { cache, _ in cache.disconnect(connection) }
    }

    private func forEachShard(_ body: (inout NearCache, _ index: Int) -> Void) {
        for (index, shard) in shards.enumerated() {
            shard.lock.withLock { body(&shard.cache, index) }
        }
    }

    private func shardIndex(of key: GrepvineKey) -> Int {
        Self.shardIndex(of: key.bytes.withRawSpan { FastHash.hash($0, secret: seed) })
    }

    private static func shardIndex(of hash: UInt64) -> Int { Int(hash >> 56) % shardCount }
}
