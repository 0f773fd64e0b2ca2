import GrepvineDataTypes
import GrepvineDistCore
import GrepvineJSON
import GrepvineReports
import GrepvineSearch

/// The deletion of one key, optionally at a version.
struct MCPKeyDelete: MCPToolRun {
    private let key: GrepvineKey
    private let version: GrepvineVersion?

    init(_ arguments: MCPArguments) throws(GrepvineError) {
        key = try arguments.key()
        version = try arguments.version()
        let query = try arguments.grep([.content, .age]).query
        guard query.pattern.isEmpty, query.filter == GrepFilter() else {
            throw .badArgument("patterns and filters apply to a prefix, not to a key")
        }
    }

    func start() -> MCPToolStep { Self.delete(key, at: version) }

    fileprivate static func delete(_ key: GrepvineKey, at version: GrepvineVersion?) -> MCPToolStep
    {
        guard let version else { return .send(.delete(key, .quorum)) }
        let precondition = VersionPrecondition(required: .versions([version]))
        let command = AtomicCommand(batching: [AtomicCommand("del")], if: .meets(precondition))
        return .send(.atomic(key, command))
    }

    func receive(_ response: Response, elapsed: Duration) throws(GrepvineError) -> MCPToolStep {
        switch WriteOutcome(response) {
        case .applied(_, let existed):
            .finish(MCPResult(deleted: existed ? 1 : 0, "key", MCPCoverage()))
        case .unmet: throw MCPWrite.changed.with(.notApplied)
        case .failed(let failure): throw failure
        }
    }
}

/// The deletion of the first keys with a prefix. It lists them, and then deletes one at a time. It
/// needs no cursor, because the next listing begins with the keys that are left.
struct MCPPrefixDelete: MCPToolRun {
    private var list: MCPList
    /// The index of the key that is being deleted; nil during the listing.
    private var next: Int?
    private var deleted = 0
    /// Whether filters select the keys. Each key is then deleted only at the version that matched.
    private let isFiltered: Bool
    private var hasChangedKeys = false
    /// The removals that are left for the keys that lose only their matching elements.
    private var removals: [GrepvineKey: ArraySlice<[UInt8]>] = [:]
    /// The first stream that keeps a match in the names of its consumer groups.
    private var obstacle: JobError?

    static let maxKeys = 1000
    private static let maxDuration = Duration.seconds(10)

    init(_ arguments: MCPArguments) throws(GrepvineError) {
        let prefix = try arguments.keyBytes("prefix")
        guard !prefix.isEmpty else { throw .badArgument("prefix must not be empty") }
        guard arguments.text("version") == nil else {
            throw .badArgument("version applies to a key, not to a prefix")
        }
        var listing = try KeyListing(prefix: prefix, limit: Self.maxKeys)
        let grep = try arguments.grep([.content, .age])
        var job = GrepJob(grep.query, .delete)
        job.query.keyPrefix = prefix
        if let problem = job.patternProblem { throw .badArgument(problem) }
        listing.query.pattern = grep.query.pattern
        listing.query.filter = grep.query.filter
        if grep.testsContent {
            listing.query.options = grep.query.options
            listing.query.options.isForChange = true
            listing.query.output = .keys
        }
        isFiltered = grep.testsContent || grep.query.filter != GrepFilter()
        list = MCPList(listing)
    }

    mutating func start() -> MCPToolStep { list.start() }

    mutating func receive(_ response: Response, elapsed: Duration) throws(GrepvineError)
        -> MCPToolStep
    {
        guard let index = next else {
            if case .hits(let batch) = response { noteRemovals(in: batch.hits) }
            let step: MCPToolStep
            do { step = try list.receive(response, elapsed: elapsed) } catch {
                throw error.with(.notApplied)
            }
            // A further grep is left to the next call, because its cursor would lack the ages.
            guard case .send(.grepNext) = step else { return try proceed(at: 0, mayContinue: true) }
            return step
        }
        let key = list.listing.page.keys[index].key
        let mayContinue = elapsed < Self.maxDuration
        switch WriteOutcome(response) {
        case .applied where removals[key] != nil:
            guard case .atomic(let reply, _) = response else {
                throw GrepvineError(unexpected: response)
            }
            let outcome = try ChangeOutcome(reply)
            deleted += outcome.applied
            if outcome.isGone || outcome.isChanged { hasChangedKeys = true }
            removals[key]?.removeFirst()
            if removals[key]?.isEmpty == false {
                return try proceed(at: index, mayContinue: mayContinue)
            }
        case .applied(_, let existed): deleted += existed ? 1 : 0
        case .unmet: hasChangedKeys = true
        case .failed(let failure):
            throw GrepvineError(
                failure.code,
                cause: "\(deleted.counted("key was", "keys were")) deleted,"
                    + " then \(MCPKeyText.excerpt(key)) failed: \(failure.cause)",
                outcome: deleted == 0 ? failure.outcome : .partial)
        }
        return try proceed(at: index + 1, mayContinue: mayContinue)
    }

    private mutating func noteRemovals(in hits: HitList) {
        for hit in hits {
            guard case .elements(let found, let isComplete) = DocumentSelection(hit) else {
                continue
            }
            removals[hit.key] = found[...]
            if !isComplete { hasChangedKeys = true }
            if hit.selectedGroups > 0 { obstacle = obstacle ?? .groupNames(hit.key) }
        }
    }

    private mutating func proceed(at index: Int, mayContinue: Bool) throws(GrepvineError)
        -> MCPToolStep
    {
        let keys = list.listing.page.keys
        next = index
        if index < keys.count, mayContinue {
            if let removal = removals[keys[index].key]?.first {
                return .send(.atomic(keys[index].key, AtomicCommand(removing: removal)))
            }
            return MCPKeyDelete.delete(keys[index].key, at: isFiltered ? keys[index].version : nil)
        }
        if let obstacle {
            throw GrepvineError(
                .badRequest,
                cause: "\(deleted.counted("document was", "documents were")) deleted, but matches"
                    + " remain in \(obstacle.message)",
                outcome: deleted == 0 ? .notApplied : .partial)
        }
        let hasMore = index < keys.count || list.listing.hasMore || hasChangedKeys
        let coverage = MCPCoverage(list.listing.summary, hasMore: hasMore, cursor: nil)
        return .finish(MCPResult(deleted: deleted, removals.isEmpty ? "key" : "document", coverage))
    }
}

extension MCPResult {
    fileprivate init(deleted: Int, _ unit: String, _ coverage: MCPCoverage) {
        self.init(coverage, lines: ["Deleted \(deleted.counted(unit))."]) {
            $0.member("deleted", deleted)
        }
    }
}
