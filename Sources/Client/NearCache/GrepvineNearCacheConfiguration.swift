/// The settings of a client's near cache, which answers repeated reads from the memory of the
/// process. See <doc:NearCache>.
///
/// `GrepvineClient.run()` fails with `bad-configuration` if a setting is out of range.
public struct GrepvineNearCacheConfiguration: Hashable, Sendable {
    /// The memory limit in bytes, at least 64 KiB. Keys, values and a fixed overhead for each key
    /// count, also for keys that are cached as absent. A key and its value are cached only if they
    /// take at most 1/64 of the limit.
    package var maxBytes: Int
    /// The bound on staleness, from 500 milliseconds to 1 hour. A hit never returns a value that an
    /// acknowledged QUORUM write replaced longer ago than this. In a healthy cluster a change
    /// reaches the cache within milliseconds; the bound matters during failures.
    package var maxStaleness: Duration
    /// The prefixes of the keys to cache. If the list is empty, every key is cached.
    package var keyPrefixes: [String]

    /// Creates the settings of a near cache.
    ///
    /// - Parameters:
    ///   - maxBytes: The memory limit in bytes, at least 64 KiB; 64 MiB by default.
    ///   - maxStaleness: The bound on staleness, from 500 milliseconds to 1 hour; 1 second by
    ///     default.
    ///   - keyPrefixes: The prefixes of the keys to cache; all keys by default.
    public init(
        maxBytes: Int = 64 << 20, maxStaleness: Duration = .seconds(1), keyPrefixes: [String] = []
    ) {
        self.maxBytes = maxBytes
        self.maxStaleness = maxStaleness
        self.keyPrefixes = keyPrefixes
    }

    /// A description of the first invalid setting, or nil if all are valid.
    var validationError: String? {
        if maxBytes < 64 << 10 {
            return "nearCache.maxBytes is \(maxBytes), the minimum is \(64 << 10)"
        }
        if maxStaleness < .milliseconds(500) || maxStaleness > .seconds(3600) {
            return
                "nearCache.maxStaleness is \(maxStaleness.clamped), it must be between 0.5 and 3600"
                + " seconds"
        }
        return nil
    }
}
