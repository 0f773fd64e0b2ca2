import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// A compiled query, shared by all followers that have registered it.
final class FollowedQuery {
    let query: GrepQuery
    /// The query's number in the matcher's `PatternSet`.
    let member: Int
    var followers: [UInt64] = []
    /// The number of consecutive jobs that took longer than `maxQuickJob`.
    private var slowJobs = 0
    /// The job that collects the query's followers and candidates while a task is being filtered.
    var job: ChangeMatchJob?
    private let selector: DocumentSelector
    private let compiled: LineMatcher
    /// The matcher whose caches are warm; nil while a search uses it.
    private var idle: LineMatcher?
    /// The bytes that the caches of the idle matcher may take.
    var cacheAllowance = 32 << 10

    private static let maxQuickJob = Duration.microseconds(250)

    init(_ query: GrepQuery, in patterns: inout PatternSet) throws(PatternError) {
        self.query = query
        selector = DocumentSelector(query)
        compiled = try LineMatcher(query, maxHitBytes: ChangeMatchOutcome.maxHitBytes)
        member = try patterns.insert(query)
    }

    /// Returns a query without the fields that do not affect the hit of a changed document.
    static func normalized(_ query: GrepQuery) -> GrepQuery {
        var query = query
        query.limit = nil
        query.cursor = nil
        query.maxBytes = nil
        query.maxReplyBytes = nil
        query.atLeast = []
        query.consistency = nil
        query.options.searchesAllOwners = false
        query.restriction = query.scope.map { GrepRestriction(onReplicas: $0) }
        return query
    }

    /// Whether the next job starts at a lower priority. One slow job does not count, because the
    /// thread may have been preempted.
    var isSlow: Bool { slowJobs > 1 }

    func record(workTime: Duration) { slowJobs = workTime > Self.maxQuickJob ? slowJobs + 1 : 0 }

    func hasPrefix(_ record: RecordView) -> Bool { record.key.starts(with: query.keyPrefix) }

    /// Returns whether the query covers a document, judging by its header and key.
    func covers(_ record: RecordView) -> Bool {
        selector.admits(
            key: record.key, contentType: record.contentType, written: record.clock.wall)
            && query.partitions?.contains(record.partition) != false
    }

    /// Returns a matcher. A search that interrupts another one of the same query gets a copy.
    func takeMatcher() -> LineMatcher { idle.take() ?? compiled }

    func putBack(_ matcher: consuming LineMatcher) {
        idle = matcher
        idle?.trimBuffers()
    }

    /// Searches a document and appends its hit, if it has one. Returns false if the document cannot
    /// be read. The result is meaningless if the matcher was stopped.
    func search(
        _ index: Int, of task: ChangeMatchTask, _ matcher: inout LineMatcher,
        into hits: inout HitList
    ) -> Bool {
        task.withRecord(of: index) { record in
            guard let record else { return false }
            defer {
                if query.tagView != nil, !hits.isEmpty, TaggedRecords(of: record).isEmpty {
                    hits.markLastAsUntagged()
                }
            }
            if record.holdsElements, query.target != .keys {
                return searchCollection(record, index, of: task, &matcher, into: &hits)
            }
            func search(_ value: UnsafeRawBufferPointer) {
                let isHit = matcher.search(
                    value: value, key: record.key, version: record.version, after: nil, into: &hits)
                if isHit { matcher.projection?.apply(toLastOf: &hits, value) }
            }
            if record.contentType.isString, let viewed = query.tagView?.bytes(of: record.value) {
                viewed.withUnsafeBytes(search)
            } else {
                search(record.value)
            }
            return true
        }
    }

    private func searchCollection(
        _ record: RecordView, _ index: Int, of task: ChangeMatchTask,
        _ matcher: inout LineMatcher, into hits: inout HitList
    ) -> Bool {
        if query.selectsEveryDocument {
            hits.append(key: record.key, version: record.version, matchingLines: 1)
            return true
        }
        let chunks = task.chunks(of: index)
        var locator = RecordLocator(task.snapshot, chunks: chunks)
        guard !record.contentType.isChunked || task.hasAllChunks(of: index, root: record),
            let reader = CollectionReader(record, &locator)
        else { return false }
        var candidates: Set<GrepvineKey>?
        if let prefilter = matcher.elementPrefilter {
            candidates = Set(
                chunks.keys.filter { key in
                    guard !matcher.pollStop(), let chunk = locator.find(key) else { return false }
                    return prefilter.first(in: chunk.value, from: 0, to: chunk.valueLength) != nil
                        || query.decodesValues && chunk.valueForms != .plain
                })
        }
        var search = CollectionSearch(reader, query, at: task.time)
        _ = search.run(&matcher, &locator, candidates: candidates, into: &hits)
        return locator.corruptSegment == nil
    }
}
