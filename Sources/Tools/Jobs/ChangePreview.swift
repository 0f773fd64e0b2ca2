import Grepvine
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineJSON

/// The documents that a command would delete or expire: their number and the first keys.
struct ChangePreview {
    private struct Matches {
        var count = 0
        var keys: [GrepvineKey] = []
        /// The number of selected elements in each of `keys` that holds many documents.
        var elements: [GrepvineKey: Int] = [:]
        /// The number of selected keys, and of those among them that lose only some elements.
        var keyCount = 0
        var partialKeys = 0
        /// The number of keys that would keep a match, and the reasons of the first.
        var rejected = 0
        var obstacles: [JobError] = []
        var summary = GrepSummary()

        mutating func reject(_ obstacle: JobError) {
            rejected += 1
            if rejected <= ChangePreview.maxReportedKeys { obstacles.append(obstacle) }
        }
    }

    private static let maxKeys = 5
    private static let maxReportedKeys = 100

    private let all: Matches
    private var collections = Matches()
    private var unreadableKeys: [GrepvineKey] = []

    init(_ work: GrepJob, for owner: JobOwner, _ client: GrepvineClient, timeout: Duration?)
        async throws
    {
        all = try await Self.search(work, for: owner, client, timeout)
        // A hit does not include its document's type, so whole collections take a second search.
        if all.count > 0, !work.query.selectsByContent, work.query.filter.contentType == nil {
            var narrowed = work
            narrowed.query.filter.contentType = .anyCollection
            collections = try await Self.search(narrowed, for: owner, client, timeout)
        }
        guard all.summary.unreadableValues > 0 else { return }
        var listing = work
        listing.query.target = .unreadableValues
        listing.query.output = .keys
        listing.query.pattern = ""
        listing.query.options = GrepQuery.Options()
        listing.query.filter.jsonPath = nil
        listing.query.filter.required = []
        listing.query.filter.excluded = []
        let found = try await Self.search(
            listing, for: nil, client, timeout, keeping: Self.maxReportedKeys)
        unreadableKeys = found.keys
    }

    /// Previews the deletion of the keys that `--db`, `--prefix` and `--glob` select.
    init(selection values: ResolvedSettings, _ client: GrepvineClient) async throws {
        all = try await Self.list(values, of: nil, client)
        collections = try await Self.list(values, of: GrepvineContentType.anyCollection, client)
    }

    /// Returns the number of documents that a job selects.
    static func count(_ work: GrepJob, _ client: GrepvineClient, timeout: Duration?) async throws
        -> Int
    {
        try await search(work, for: nil, client, timeout).count
    }

    var count: Int { all.count }

    /// Whether matches would or might remain.
    var isPartial: Bool { all.rejected > 0 || all.summary.unreadableValues > 0 }

    var summary: String {
        let total = count.counted("document matches", "documents match", grouped: true)
        guard collections.count > 0 else { return total }
        let whole = collections.count.counted(
            "whole collection with all its", "whole collections with all their", grouped: true)
        return "\(total), including \(whole) elements"
    }

    /// One line for each of the first collections and of the first other documents.
    var keyLines: String {
        var names: [String] = collections.keys.map { "\($0) (collection)" }
        for key in all.keys where !collections.keys.contains(key) {
            let elements = all.elements[key].map { " (\($0.counted("element", grouped: true)))" }
            names.append((HiddenName(hitKey: key).map { "\($0)" } ?? "\(key)") + (elements ?? ""))
        }
        return Self.lines(names, of: all.keyCount)
    }

    /// A warning that names the keys that would keep a match; nil if there are none.
    var obstacleWarning: String? {
        guard all.rejected > 0 else { return nil }
        let keys = all.rejected.counted(
            "key matches but stays", "keys match but stay", grouped: true)
        let reasons = Self.lines(all.obstacles.map(\.message), of: all.rejected).dropLast()
        return "incomplete: \(keys):\n\(reasons)"
    }

    /// A warning that names the values that could not be searched in full; nil if there are none.
    var warning: String? {
        let count = all.summary.unreadableValues
        guard count > 0 else { return nil }
        let values = count.counted("value is", "values are", grouped: true)
        let keys = Self.lines(unreadableKeys.map { "\($0)" }, of: count).dropLast()
        return "incomplete: \(values) unreadable and may hide a match (--unreadable):\n\(keys)"
    }

    /// A note on the keys for which the conditions give no single answer; nil if there are none.
    var untestedNote: String? {
        let count = all.summary.untestedValues
        guard count > 0 else { return nil }
        return "left alone: \(count.counted("key", grouped: true)) with a value or an element that"
            + " the conditions could not test"
    }

    var unrecognizedNote: String? {
        GrepOutcome.note(onUnrecognized: all.summary.unrecognizedValues)
    }

    var json: String {
        JSONWriter.line { json in
            json.member("matched", count)
            json.member("collections", collections.count + all.partialKeys)
            json.member("rejected", all.rejected)
            json.member("unreadable_values", all.summary.unreadableValues)
            json.member("untested_values", all.summary.untestedValues)
            json.member("unrecognized_values", all.summary.unrecognizedValues)
        }
    }

    private static func lines(_ names: [String], of count: Int) -> String {
        let rest = count - names.count
        let lines = rest > 0 ? names + ["and \(rest.grouped) more"] : names
        return lines.map { "  \(TerminalText.line($0))\n" }.joined()
    }

    private static func list(
        _ values: ResolvedSettings, of type: GrepvineContentType?, _ client: GrepvineClient
    ) async throws -> Matches {
        var pages = try KeyPager(deleting: values, contentType: type)
        var matches = Matches()
        while !pages.isFinished {
            let keys = try await pages.next(KeyOperations(client))
            matches.count += keys.count
            matches.keyCount += keys.count
            if matches.keys.isEmpty { matches.keys = Array(keys.prefix(maxKeys)) }
        }
        if let problem = pages.outcome(found: true).messages.first {
            throw CommandError("\(problem); nothing was deleted", .partial)
        }
        return matches
    }

    /// - Parameter owner: The job's creator; nil to include the hits that the job would leave.
    private static func search(
        _ work: GrepJob, for owner: JobOwner?, _ client: GrepvineClient, _ timeout: Duration?,
        keeping limit: Int = maxKeys
    )
        async throws -> Matches
    {
        var matches = Matches()
        for try await event in client.grep(work.searchQuery, timeout: timeout) {
            switch event {
            case .hit(let hit):
                if let owner, let obstacle = work.obstacle(to: hit, for: owner) {
                    matches.reject(obstacle)
                    break
                }
                let groups = hit.selectedGroups
                let elements = hit.selectedElements - groups
                if groups > 0 { matches.reject(.groupNames(hit.key)) }
                if groups > 0, elements == 0 { break }
                matches.count += max(1, elements)
                matches.keyCount += 1
                if elements > 0 { matches.partialKeys += 1 }
                guard matches.keyCount <= limit else { break }
                matches.keys.append(hit.key)
                if elements > 0 { matches.elements[hit.key] = elements }
            case .summary(var summary):
                matches.summary = summary
                guard !summary.coversAllPartitions else { break }
                summary.cursor = nil
                let outcome = GrepOutcome(summary, hasMatches: true, query: nil)
                guard let problem = outcome.messages.first else { break }
                throw CommandError("\(problem); nothing was changed", .partial)
            }
        }
        return matches
    }
}
