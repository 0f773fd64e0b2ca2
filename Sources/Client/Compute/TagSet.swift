import GrepvineDistCore

/// The tags of a computed value (docs/design/client.md).
///
/// A tag is a hidden key whose version is its *generation*, and deleting it invalidates the tag. The
/// value's record has a *stamp*: a hash of the generations from before its computation. Versions
/// never repeat, so the loss of a tag can only cause a miss.
struct TagSet: Hashable, Sendable {
    let keys: [GrepvineKey]

    init(_ names: [String]) {
        // Strings with different bytes can be equal, and those would be different tags.
        keys = names.count < 2 ? names.map(TagKey.named) : Set(names.map(TagKey.named)).sorted()
    }

    private init(keys: Set<GrepvineKey>) { self.keys = keys.sorted() }

    func union(_ other: TagSet) -> TagSet { TagSet(keys: Set(keys + other.keys)) }

    var isEmpty: Bool { keys.isEmpty }

    /// The stamp of a value without tags.
    static let none: UInt64 = 0
    /// The stamp while a tag is missing, as it is after an invalidation. No value may have it.
    static let invalidated: UInt64 = 1

    /// Returns the stamp for the generations of `keys`, which is `none` only without tags. A missing
    /// tag has the generation zero.
    static func stamp(of generations: [GrepvineVersion]) -> UInt64 {
        guard !generations.contains(.zero) else { return invalidated }
        return generations.reduce(none) { stamp, generation in
            let key = SipHash.Key(low: generation.clock.rawValue, high: generation.origin)
            return max(invalidated + 1, SipHash.hash(stamp.grepvineBytes, key).low)
        }
    }

    /// Returns the stamp that a current value has, given the entries of the tags.
    func stamp(in entries: [GrepvineKey: StoredEntry]) -> UInt64 {
        Self.stamp(of: keys.map { entries[$0]?.version ?? .zero })
    }

    /// Returns the stamp that a current value has, according to a quorum.
    func currentStamp(_ client: GrepvineClient) async throws -> UInt64 {
        guard !isEmpty else { return Self.none }
        return stamp(in: try await KeyOperations(client, consistency: .quorum).entries(of: keys))
    }

    /// Returns the stamp for a value that is about to be computed or written, and creates the tags
    /// that are missing. Its errors are definite, because a new tag changes no value.
    func stampForWrite(_ client: GrepvineClient, timeout: Duration? = nil) async throws -> UInt64 {
        guard !isEmpty else { return Self.none }
        var operations = KeyOperations(client, consistency: .quorum)
        operations.timeout = timeout
        let entries = try await operations.entries(of: keys)
        var generations = keys.map { entries[$0]?.version ?? .zero }
        for (index, key) in keys.enumerated() where entries[key] == nil {
            do {
                generations[index] = try await operations.execute(
                    AtomicCommand(.createTag), on: key
                ).version
            } catch let failure as GrepvineError {
                throw failure.with(.notApplied)
            }
        }
        guard !generations.contains(.zero) else { throw GrepvineError.unexpectedResponse }
        return Self.stamp(of: generations)
    }
}

extension StoredEntry {
    /// Whether no tag has been invalidated since the computation of the value began.
    ///
    /// A reader without tags cannot tell that for a value that has some. It accepts the value as
    /// other clients do, unless its result could be stored as current (rule C7).
    @inline(__always)
    func isCurrent(for stamp: UInt64) -> Bool {
        guard stamp == TagSet.none else {
            return stamp != TagSet.invalidated && self.stamp == stamp
        }
        return self.stamp == TagSet.none || !KeyOperations.isComputing
    }
}

extension GrepvineClient {
    /// Returns the level for the tags of these keys, if the call names none. Tags go through the near
    /// cache only if their values do.
    func tagLevel(for keys: [GrepvineKey]) -> GrepvineConsistency? {
        guard let nearCache, !keys.allSatisfy(nearCache.covers) else { return nil }
        return configuration.readConsistency ?? .quorum
    }

    /// Makes all values with this tag missing for the keyspaces whose policy has it, including
    /// those whose computation is running. It takes one request, however many values have the tag.
    ///
    /// The old values stay until they are replaced, expire or are evicted, so grep and other clients
    /// still find them. <doc:CachingPatterns> has the details.
    ///
    /// - Parameters:
    ///   - tag: The name of the tag, which needs the permissions of a key with that name. A tag that
    ///     no value has is not an error.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Throws: The errors of a delete. The call can always be repeated, and the client does so if
    ///   a node fails.
    public func invalidate(tag: String, timeout: Duration? = nil) async throws {
        var operations = KeyOperations(self)
        operations.timeout = timeout
        try await observe(.invalidate) {
            _ = try await operations.execute(AtomicCommand(.invalidateTag), on: TagKey.named(tag))
        }
    }
}
