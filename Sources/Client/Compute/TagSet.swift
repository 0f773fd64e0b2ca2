import GrepvineDistCore
import GrepvineTransport

/// The generation of each of some tags, by the tag's key. A missing tag has the generation zero.
typealias Generations = [GrepvineKey: GrepvineVersion]

/// The tags that a keyspace gives its values (docs/design/client.md).
///
/// A tag is a hidden key whose version is its *generation*, and deleting it invalidates the tag.
/// Versions never repeat, so the loss of a tag can only cause a miss.
struct TagSet: Hashable, Sendable {
    let keys: [GrepvineKey]

    init(_ names: [String]) {
        // Strings with different bytes can be equal, and those would be different tags.
        keys = names.count < 2 ? names.map(TagKey.named) : Set(names.map(TagKey.named)).sorted()
    }

    private init(keys: Set<GrepvineKey>) { self.keys = keys.sorted() }

    func union(_ other: TagSet) -> TagSet { TagSet(keys: Set(keys + other.keys)) }

    var isEmpty: Bool { keys.isEmpty }
}

extension KeyOperations {
    /// Reads tags at QUORUM, which every invalidation has reached.
    ///
    /// - Parameter areCached: Whether the near cache stores the results.
    func generations(of tags: [GrepvineKey], areCached: Bool = false) async throws -> Generations {
        let options = ReadOptions(level: areCached ? nil : .quorum)
        if tags.count == 1 {
            return [tags[0]: try await client.perform(readCall(tags[0], options))?.version ?? .zero]
        }
        let reads = tags.map { (key: $0, request: readRequest(for: $0, options)) }
        var generations: Generations = [:]
        for (tag, result) in try await client.send(reads, stopsAtFailure: true, timeout: timeout) {
            generations[tag] = try result.get()?.version ?? .zero
        }
        return generations
    }

    /// Returns the generations for a value that is about to be computed or written, and creates the
    /// tags that are missing. Its errors are definite, because a new tag changes no value.
    func generationsForWrite(of tags: [GrepvineKey]) async throws -> Generations {
        guard !tags.isEmpty else { return [:] }
        let existing = try await generations(of: tags).filter { $0.value != .zero }
        let created = try await create(tags.filter { existing[$0] == nil })
        for (tag, generation) in existing { _ = client.noteTag(tag, generation) }
        return existing.merging(created.mapValues(\.generation)) { $1 }
    }

    /// Notes the generations of tags that a computation may add, so that an invalidation just before
    /// its start does not keep it from storing. A failure has no other effect than that.
    func anticipate(_ tags: [GrepvineKey], besides known: Generations) async {
        _ = try? await generationsForWrite(of: Array(Set(tags).subtracting(known.keys)))
    }

    /// Returns the generations of tags that a computation has named only after it had begun, except
    /// for those that may have been invalidated since its start (rule C7).
    func generations(of tags: [GrepvineKey], unchangedSince start: Instant) async throws
        -> Generations
    {
        try await create(tags).compactMapValues { $0.validSince <= start ? $0.generation : nil }
    }

    /// Creates tags unless they exist. None of them has been invalidated after its `validSince`.
    private func create(_ tags: [GrepvineKey]) async throws
        -> [GrepvineKey: (generation: GrepvineVersion, validSince: Instant)]
    {
        let steps = tags.map {
            (key: $0, request: TypedRequest.outcome(of: AtomicCommand(.createTag), on: $0))
        }
        var created: [GrepvineKey: (generation: GrepvineVersion, validSince: Instant)] = [:]
        do {
            for (tag, result) in try await client.send(
                steps, stopsAtFailure: true, timeout: timeout, overloadTimeout: .milliseconds(100))
            {
                let (reply, generation) = try result.get()
                var replaced: GrepvineVersion?
                switch reply {
                case .error(let text, let code):
                    throw GrepvineError(reply: text, code, isDefinite: true)
                case .bytes(let text):
                    replaced = GrepvineVersion(String(decoding: text, as: UTF8.self))
                default: break
                }
                guard generation != .zero else { throw GrepvineError.unexpectedResponse }
                created[tag] = (generation, client.noteTag(tag, generation, replacing: replaced))
            }
        } catch let failure as GrepvineError {
            throw failure.with(.notApplied)
        }
        return created
    }
}

/// The times at which a client first saw the recent versions of tags. They show that a version is
/// older than a computation where timestamps cannot, because clocks may differ.
final class TagSightings: @unchecked Sendable {
    // Sendable: all mutable state is guarded by the lock.
    private let lock = Lock()
    private var latest: [GrepvineKey: (version: GrepvineVersion, validSince: Instant)] = [:]

    /// The size at which all are forgotten, which can cost a computation that is not stored.
    private static let maxCount = 4096

    /// Notes a tag's version, and returns a time after which the tag has not been invalidated as
    /// long as it has that version.
    ///
    /// - Parameters:
    ///   - change: `version`, or the version of the missing tag if `version` has just replaced it.
    ///   - minAge: The time that has certainly passed since `change`.
    func note(
        _ tag: GrepvineKey, _ version: GrepvineVersion, changedBy change: GrepvineVersion,
        minAge: Duration
    ) -> Instant {
        var since = SystemClock.instant() - max(.zero, minAge.clamped)
        return lock.withLock {
            if let seen = latest[tag], seen.version == version || seen.version == change {
                since = min(since, seen.validSince)
            }
            if latest.count >= Self.maxCount { latest.removeAll() }
            latest[tag] = (version, since)
            return since
        }
    }
}

extension GrepvineClient {
    fileprivate func noteTag(
        _ tag: GrepvineKey, _ version: GrepvineVersion, replacing replaced: GrepvineVersion? = nil
    ) -> Instant {
        let change = replaced ?? version
        var minAge = clusterTime - change.clock.wall - VersionClock.tolerance
        if memory != nil {
            // A test's clock jumps, so its timestamps say nothing about the time that has passed.
            if change != .zero { minAge = .zero }
        } else if change == .zero || change.isUpperBound {
            // The tag has no record, which is also the case once its tombstone has been purged.
            minAge = min(minAge, minTombstoneLifetime)
        }
        return flights.tagSightings.note(tag, version, changedBy: change, minAge: minAge)
    }

    /// The time for which nodes keep a tombstone under the highest pressure (docs/design/deletion.md).
    private var minTombstoneLifetime: Duration {
        let eviction = knownTopology?.settings.values["eviction"]
        return eviction == "volatile-s3fifo" ? .milliseconds(500) : .seconds(2)
    }

    /// Makes all values with this tag absent for every keyspace, including those whose computation
    /// is running. It takes one request, however many values have the tag.
    ///
    /// The old values stay stored until they are replaced, expire or are evicted, so Redis clients
    /// and `grepvine grep` still find them. <doc:CachingPatterns> has the details.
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
        let key = TagKey.named(tag)
        try await observe(.invalidate) {
            let outcome = try await operations.execute(AtomicCommand(.invalidateTag), on: key)
            _ = noteTag(key, outcome.version)
        }
    }
}
