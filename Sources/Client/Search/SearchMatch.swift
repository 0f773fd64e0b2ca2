import GrepvineDistCore
import GrepvineTransport

/// A hit whose value has been read, and has not been invalidated (rule C7).
///
/// The nodes do not know which values are invalidated, so the client checks each hit of a keyspace
/// that has tagged values.
struct SearchMatch {
    let hit: GrepHit
    /// The value without its tags, or the root of a collection; nil for the name of a tag or lease.
    let entry: StoredEntry?
    var hasTags = false

    /// Whether the hit has lines of a value that has been replaced, and may have been invalid.
    var isOutdated: Bool {
        guard let entry, hit.version != entry.version, !entry.contentType.isCollection else {
            return false
        }
        return !hit.lines.allSatisfy { entry.value.dropFirst($0.offset).starts(with: $0.bytes) }
    }

    /// The number of values that are read at once.
    static let batchSize = 256
}

extension KeyOperations {
    /// Returns false if no value in the range of a query has tags. The index usually answers this.
    func mayFindTags(_ query: GrepQuery) async throws -> Bool {
        guard client.memory == nil, query.cursor?.hasPrefix(GrepQuery.viewCursorPrefix) != true
        else { return true }
        var probe = GrepQuery(TagHeader.marker, keyPrefix: query.keyPrefix)
        probe.options.isLiteral = true
        probe.target = .rawValues
        probe.idOffset = query.idOffset
        probe.filter.globs = query.filter.globs
        probe.consistency = query.consistency
        return try await mayMatch(probe)
    }

    /// Returns false if a complete search has no hit.
    func mayMatch(_ query: GrepQuery) async throws -> Bool {
        defer { keepCallerIsolation() }
        var query = query
        query.output = .keys
        query.limit = 1
        for try await event in grep(query) {
            guard case .summary(let summary) = event, summary.coversAllPartitions else {
                return true
            }
        }
        return false
    }

    /// Returns the query with the view that hides tags, if it may meet any.
    func hidingTags(_ query: GrepQuery) async throws -> GrepQuery {
        guard query.readsValues, try await mayFindTags(query) else { return query }
        return query.viewing(.value)
    }

    /// Reads the values of hits, and returns those that are still present, in the same order.
    func matches(among hits: some Collection<GrepHit>) async throws -> [SearchMatch] {
        defer { keepCallerIsolation() }
        let keys = Set(hits.map(\.key)).filter { HiddenName(hitKey: $0) == nil }
        // A search must not fill the near cache, or fetch the chunks of collections.
        let reads = keys.map { key in
            let options = readOptions(for: key)
            let level = options.level ?? client.configuration.readConsistency
            return (key, TypedRequest.entry(of: key, level, atLeast: options.atLeast))
        }
        var stored: [GrepvineKey: StoredEntry] = [:]
        for (key, result) in try await client.send(reads, stopsAtFailure: true, timeout: timeout) {
            stored[key] = try result.get()
        }
        let valid = try await current(stored)
        return hits.compactMap { hit in
            guard keys.contains(hit.key) else { return SearchMatch(hit: hit, entry: nil) }
            let hasTags = stored[hit.key]?.needsNoCheck == false
            return valid[hit.key].map { SearchMatch(hit: hit, entry: $0, hasTags: hasTags) }
        }
    }
}

extension GrepQuery {
    /// Begins the cursor of a query with a view. A node's cursor has no dot, and is valid only for
    /// the query that it was given.
    static let viewCursorPrefix = "t."

    /// Returns the query with a view, unless it reads no values or continues a search without one.
    func viewing(_ view: TagView) -> GrepQuery {
        guard readsValues, cursor?.hasPrefix(Self.viewCursorPrefix) != false else { return self }
        var query = self
        query.tagView = view
        query.cursor = cursor.map { String($0.dropFirst(Self.viewCursorPrefix.count)) }
        return query
    }

    /// Whether the results depend on the bytes of values, which those of a listing do not.
    fileprivate var readsValues: Bool {
        selectsByContent || target != .keys && (output != .keysWithoutMatch || timeField != nil)
    }
}
