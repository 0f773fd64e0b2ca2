package import GrepvineDistCore
import GrepvineTransport

/// A stored value as keyspaces see it: without its header, and with the verdict of its tags.
struct CheckedEntry: Sendable {
    enum State {
        case valid
        /// The lifetime has ended, and the record is kept as a fallback.
        case expired
        case invalidated
        /// The header is damaged, or the record has the stamp of an earlier release.
        case unusable
    }

    /// The value's own bytes, and the end of its lifetime.
    private(set) var entry: StoredEntry
    private(set) var header = TagHeader()
    /// Nil without a header.
    private(set) var form: TagHeader.Form?
    private(set) var state = State.valid

    /// Creates an entry whose tags have yet to be checked.
    fileprivate init(_ stored: StoredEntry) {
        entry = stored
        if stored.stamp != 0 { state = .unusable }
        guard !stored.contentType.isCollection, let layout = TagHeader.Layout(stored.value) else {
            return
        }
        form = layout.form
        guard let header = layout.detach(from: &entry.value) else {
            state = .unusable
            return
        }
        self.header = header
        entry.expiry = stored.expiry.map { $0 + (.zero - header.grace) }
    }

    /// Decides whether the value is valid (rule C7). Every call of a keyspace relies on this.
    fileprivate mutating func check(
        against current: Generations, at now: @autoclosure () -> GrepvineTime
    ) {
        guard state == .valid else { return }
        if header.generations.contains(where: { current[$0.key] != $0.value }) {
            state = .invalidated
        } else if header.grace > .zero, let expiry = entry.expiry, expiry <= now() {
            state = .expired
        }
    }

    var ifValid: CheckedEntry? { state == .valid ? self : nil }

    /// The tags of an invalidated value, which its successor probably has too.
    var formerTags: [GrepvineKey] { state == .invalidated ? Array(header.generations.keys) : [] }

    /// The entry, or nil if the key is absent for a keyspace.
    var current: StoredEntry? { state == .valid ? entry : nil }
}

extension StoredEntry {
    /// Whether the value is valid as it is stored.
    var needsNoCheck: Bool { stamp == 0 && !TagHeader.isPresent(in: value) }

    /// The entry for a backup or an export. These hold no stamps, so a stamped value gets a header
    /// that keeps it a miss.
    package var portable: StoredEntry {
        guard stamp != 0 else { return self }
        var copy = self
        copy.value = TagHeader.unusable(value, contentType)
        copy.stamp = 0
        return copy
    }
}

/// The checks of values that have been read.
extension KeyOperations {
    /// Checks an entry without a request. Returns nil if the near cache lacks one of its tags.
    func checkedInCache(_ stored: StoredEntry) -> CheckedEntry? {
        var entry = CheckedEntry(stored)
        var known: Generations = [:]
        guard unknownTags(of: [entry], &known, usesCache: true).isEmpty else { return nil }
        entry.check(against: known, at: client.clusterTime)
        return entry
    }

    /// Checks entries, and reads each of their tags at most once.
    ///
    /// - Parameters:
    ///   - known: Generations that have been read during this call.
    ///   - usesCache: Whether the near cache may answer for tags, as it may for the values.
    func checked(
        _ stored: [(key: GrepvineKey, value: StoredEntry)], known: Generations = [:],
        usesCache: Bool = false
    ) async throws -> [CheckedEntry] {
        var entries = stored.map { CheckedEntry($0.value) }
        var known = known
        let unknown = unknownTags(of: entries, &known, usesCache: usesCache)
        if !unknown.isEmpty {
            known.merge(try await generations(of: unknown, areCached: usesCache)) { $1 }
        }
        if let index = entries.firstIndex(where: { $0.header.grace > .zero }) {
            try await synchronizeClock(by: stored[index].key)
        }
        for index in entries.indices {
            entries[index].check(against: known, at: client.clusterTime)
        }
        return entries
    }

    /// Returns the tags that must be read, after adding to `known` what the near cache has. A
    /// generation below a value's proves nothing, because it may have been read before the value.
    private func unknownTags(
        of entries: [CheckedEntry], _ known: inout Generations, usesCache: Bool
    )
        -> [GrepvineKey]
    {
        var unknown: Set<GrepvineKey> = []
        for entry in entries where entry.state == .valid {
            for (tag, generation) in entry.header.generations {
                if usesCache, known[tag] == nil {
                    known[tag] = client.nearCache?.lookup(tag, atLeast: nil)??.version
                }
                if known[tag] ?? .zero < generation { unknown.insert(tag) }
            }
        }
        return Array(unknown)
    }

    /// Checks the entries of a batch.
    func checked(byKey stored: [GrepvineKey: StoredEntry]) async throws
        -> [GrepvineKey: CheckedEntry]
    {
        let pairs = Array(stored)
        let usesCache = stored.keys.allSatisfy { isCached($0, readOptions(for: $0)) }
        let entries = try await checked(pairs, usesCache: usesCache)
        return Dictionary(uniqueKeysWithValues: zip(pairs.map(\.key), entries))
    }

    /// Returns the valid ones of these entries, without their headers.
    func current(_ stored: [GrepvineKey: StoredEntry]) async throws -> [GrepvineKey: StoredEntry] {
        guard !stored.values.allSatisfy(\.needsNoCheck) else { return stored }
        return try await checked(byKey: stored).compactMapValues(\.current)
    }
}
