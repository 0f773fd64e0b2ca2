import GrepvineDistCore
import GrepvineTransport

/// One page of a search, with only the hits that `KeyOperations.matches(among:)` keeps.
///
/// Where hits are dropped, further *rounds* fill the page. Their limits double, so that many
/// invalidated values take few rounds. Only a node can make a cursor, so a round that overfills the
/// page is repeated with the limit that fills it exactly.
final class CheckedSearch {
    private let operations: KeyOperations
    private let admits: (GrepvineKey) -> Bool
    /// The query of the current round.
    private var query: GrepQuery
    private var round: Round
    /// The lines or documents that the page lacked when the round began.
    private var room: Int
    private var isEmpty = true
    private var counted = GrepSummary()
    /// The summary of the page, once it has ended.
    private(set) var summary: GrepSummary?

    private struct Round {
        let execution: GrepExecution
        /// The matches that have not been returned, because the round may have to be repeated.
        var held: [SearchMatch] = []
        /// The lines or documents of all hits, and of those that were kept.
        var received = 0
        var kept = 0
        /// The limit with which the round would just have filled the page.
        var exactLimit = 0
    }

    private static let maxSurplus = 16 << 10
    /// How often a value that keeps changing is searched again, before it counts as missed.
    private static let maxRenewals = 8

    /// - Parameter admits: Whether the hit of a key is wanted at all.
    init(
        _ query: GrepQuery, _ operations: KeyOperations,
        admits: @escaping (GrepvineKey) -> Bool = { _ in true }
    ) {
        self.operations = operations
        self.admits = admits
        self.query = query
        room = query.limit ?? .max
        round = Round(execution: operations.grep(query).execution())
    }

    /// Returns the next matches, which may be none. Call it until there is a `summary`.
    func next() async throws -> [SearchMatch] {
        defer { keepCallerIsolation() }
        let (hits, end) = try await round.execution.next(upTo: SearchMatch.batchSize)
        var matches = try await operations.matches(among: hits.filter { admits($0.key) })[...]
        for hit in hits {
            var match = matches.first?.hit.key == hit.key ? matches.removeFirst() : nil
            if let outdated = match, outdated.isOutdated { match = try await renewed(outdated) }
            let size = query.output == .lines ? hit.matchingLines : 1
            let lacking = room - round.kept
            if lacking > 0 { round.exactLimit += match == nil ? size : min(size, lacking) }
            round.received += size
            guard let match else { continue }
            round.kept += size
            round.held.append(match)
        }
        guard end != nil || query.limit ?? 0 <= room else { return [] }
        guard round.kept <= room || query.limit ?? 0 <= room else {
            startRound(limit: min(round.exactLimit, (query.limit ?? .max) - 1))
            return []
        }
        let found = exchange(&round.held, with: [])
        isEmpty = isEmpty && found.isEmpty
        if let end { endRound(with: end) }
        return found
    }

    /// Searches a value that has been replaced since its hit. Returns nil if it no longer matches.
    private func renewed(_ outdated: SearchMatch) async throws -> SearchMatch? {
        let key = outdated.hit.key
        // The key is the first of those that begin with it.
        var search = query
        search.keyPrefix = key.bytes
        search.order = .key
        search.cursor = nil
        search.limit = query.limit.map { _ in outdated.hit.matchingLines }
        for _ in 0..<Self.maxRenewals {
            guard let hit = try await firstHit(of: search), hit.key == key,
                let match = try await operations.matches(among: [hit]).first
            else { return nil }
            // A value without tags may change all the time, and none of its versions is invalid.
            if !match.isOutdated || !match.hasTags && !outdated.hasTags { return match }
        }
        counted.missing.append(Partition(of: key))
        counted.reasons.insert(.stale)
        return nil
    }

    private func firstHit(of search: GrepQuery) async throws -> GrepHit? {
        let execution = operations.grep(search).execution()
        while true {
            let (hits, end) = try await execution.next(upTo: 1)
            if let hit = hits.first { return hit }
            guard let end else { continue }
            if !end.coversAllPartitions { counted = end.including(counted) }
            return nil
        }
    }

    private func startRound(limit: Int?) {
        query.limit = limit
        round = Round(execution: operations.grep(query).execution())
    }

    private func endRound(with end: GrepSummary) {
        counted = end.including(counted)
        room -= round.kept
        let isLimitedByBytes = round.received < query.limit ?? .max
        guard room > 0, end.limitReached, end.coversAllPartitions, end.cursor != nil,
            isEmpty || !isLimitedByBytes
        else {
            if query.tagView != nil {
                counted.cursor = end.cursor.map { GrepQuery.viewCursorPrefix + $0 }
            }
            summary = counted
            return
        }
        query.cursor = end.cursor
        let surplus = min(2 * (round.received - round.kept), Self.maxSurplus)
        startRound(limit: query.limit.map { _ in room + min(surplus, .max - room) })
    }
}

extension GrepSummary {
    /// Returns the summary of this part of a search together with the parts before it.
    func including(_ earlier: GrepSummary) -> GrepSummary {
        var sum = self
        sum.missing = Set(missing + earlier.missing).sorted()
        sum.reasons.formUnion(earlier.reasons)
        sum.unreadableValues += earlier.unreadableValues
        sum.untestedValues += earlier.untestedValues
        sum.unrecognizedValues += earlier.unrecognizedValues
        sum.untimedValues += earlier.untimedValues
        sum.doubtfulTimes += earlier.doubtfulTimes
        sum.documentsSearched += earlier.documentsSearched
        sum.bytesSearched += earlier.bytesSearched
        return sum
    }

    /// Throws unless the results are complete apart from `unreadableValues`.
    func throwIfPartitionsAreMissing() throws(GrepvineError) {
        if !coversAllPartitions { try throwIfIncomplete() }
    }
}
