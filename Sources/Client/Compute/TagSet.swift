import GrepvineDistCore

/// The tags of a computed value (docs/design/client.md).
///
/// A tag is a key whose version is its *generation*, and deleting it invalidates the tag. Beside
/// the value lies a *stamp*: a hash of its version and of the generations from before its
/// computation. Versions never repeat, so the loss of any of these keys can only cause a miss.
struct TagSet: Hashable, Sendable {
    let keys: [GrepvineKey]
    private let prefix: String

    /// Unused tags would otherwise stay for ever, and `volatile-s3fifo` could not evict them.
    static let lifetime = Duration.seconds(30 * 86_400)

    init(_ names: [String], prefix: String) {
        self.prefix = prefix
        keys = Set(names.map { GrepvineKey(prefix + "name:" + $0) }).sorted()
    }

    var isEmpty: Bool { keys.isEmpty }

    /// The keys that `isCurrent` needs for these values.
    func keys(toCheck values: [GrepvineKey]) -> [GrepvineKey] {
        isEmpty ? [] : keys + values.map(stampKey)
    }

    /// The name is a hash, because the key may be long, or be personal data that gets erased.
    func stampKey(of key: GrepvineKey) -> GrepvineKey {
        GrepvineKey(prefix + "stamp:" + Self.digest(key.bytes))
    }

    func stamp(of version: GrepvineVersion, _ generations: [GrepvineVersion]) -> String {
        Self.digest(Array(([version] + generations).map(\.description).joined().utf8))
    }

    /// Whether no tag has been invalidated since the computation of this version of a key began.
    func isCurrent(
        _ version: GrepvineVersion, of key: GrepvineKey, in entries: [GrepvineKey: GrepvineEntry]
    ) -> Bool {
        isEmpty || entries[stampKey(of: key)]?.text == stamp(of: version, generations(in: entries))
    }

    /// A missing tag has the generation zero, with which no stamp is made.
    func generations(in entries: [GrepvineKey: GrepvineEntry]) -> [GrepvineVersion] {
        keys.map { entries[$0]?.version ?? .zero }
    }

    private static func digest(_ bytes: [UInt8]) -> String {
        let hash = SipHash.hash(bytes, SipHash.Key(low: 0, high: 0))
        return hash.high.hexadecimal + hash.low.hexadecimal
    }
}

extension GrepvineClient {
    /// Makes `getOrCompute` compute all values with this tag again, including those whose
    /// computation is running. It takes one request, however many values have the tag.
    ///
    /// The old values stay until they are replaced, expire or are evicted, so `get` and grep still
    /// find them. <doc:CachingPatterns> has the details.
    ///
    /// - Parameters:
    ///   - tag: The name of the tag. A tag that no value has is not an error.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Throws: The failures of `delete`. The call can be repeated.
    public func invalidate(tag: String, timeout: Duration? = nil) async throws {
        let key = TagSet([tag], prefix: configuration.tagKeyPrefix).keys[0]
        try await observe(.invalidate) {
            _ = try await delete(key, consistency: .quorum, timeout: timeout)
        }
    }

    /// Returns the generations of tags, and creates those that are missing.
    func generations(of tags: TagSet) async throws -> [GrepvineVersion] {
        var generations = tags.generations(in: try await get(tags.keys, consistency: .quorum))
        for (index, key) in tags.keys.enumerated() {
            while generations[index] == .zero {
                let created = try await set(
                    key, "", if: .absent, expiration: .after(TagSet.lifetime))
                generations[index] =
                    if let created { created } else {
                        try await get(key, consistency: .quorum)?.version ?? .zero
                    }
            }
        }
        return generations
    }
}
