import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The queries of a matcher's followers, and the pass over the documents that they share. The work
/// for a task does not depend on the number of queries that have no candidate in it.
struct FollowedQuerySet {
    private var followers: [UInt64: FollowedQuery] = [:]
    /// The followers whose queries do not compile.
    private var invalid: [ChangeMatchOutcome] = []
    private var queries: [GrepQuery: FollowedQuery] = [:]
    /// The queries by their number in `patterns`.
    private var members: [FollowedQuery?] = []
    private var patterns = PatternSet()
    /// The number of queries that have each view of the values with tags.
    private var views: [TagView: Int] = [:]
    private var lastFollower: UInt64 = 0
    /// The generation of `patterns` that the node has; nil if the followers have changed since.
    private var reportedGeneration: Int?

    /// The size above which a collection is left to the jobs, because the shared pass cannot be
    /// interrupted.
    private static let maxFilteredBytes = 8 << 20
    /// The bytes that the shared pass may still decode. It cannot be interrupted, so it leaves
    /// further values to the jobs.
    private var decodingBudget = 0

    /// The number of distinct queries.
    var count: Int { queries.count }

    mutating func add(_ id: UInt64, _ query: GrepQuery) {
        remove(id)
        lastFollower = max(lastFollower, id)
        let query = FollowedQuery.normalized(query)
        do throws(PatternError) {
            if queries[query] == nil {
                queries[query] = try FollowedQuery(query, in: &patterns)
                if let view = query.tagView { views[view, default: 0] += 1 }
            }
        } catch {
            invalid.append(ChangeMatchOutcome(follower: id, failure: error.description))
        }
        guard let followed = queries[query] else { return }
        while members.count <= followed.member { members.append(nil) }
        members[followed.member] = followed
        followers[id] = followed
        followed.followers.append(id)
    }

    mutating func remove(_ id: UInt64) {
        reportedGeneration = nil
        invalid.removeAll { $0.follower == id }
        guard let followed = followers.removeValue(forKey: id) else { return }
        followed.followers.removeAll { $0 == id }
        guard followed.followers.isEmpty else { return }
        queries[followed.query] = nil
        if let view = followed.query.tagView {
            views[view] = views[view].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
        members[followed.member] = nil
        patterns.remove(followed.member)
    }

    /// Returns the outcomes of a task's followers whose queries do not compile.
    func failures(in task: ChangeMatchTask) -> [ChangeMatchOutcome] {
        invalid.filter { task.follower($0.follower) != nil }
    }

    /// Returns the prefilter for the node, if it has changed. Call it after `jobs(for:)`.
    mutating func takePrefilterUpdate() -> ChangeMatchReport.PrefilterUpdate? {
        guard reportedGeneration != patterns.generation else { return nil }
        reportedGeneration = patterns.generation
        // An invalid query is reported only by a task, so it must not run out of documents.
        return .init(
            prefilter: invalid.isEmpty ? patterns.prefilter : nil, lastFollower: lastFollower)
    }

    /// Returns whether a query may keep caches of this size. All queries share 32 MiB.
    func reserveCache(_ bytes: Int, for query: FollowedQuery) -> Bool {
        guard bytes > query.cacheAllowance else { return true }
        let total = queries.values.reduce(0) { $0 + $1.cacheAllowance }
        guard total - query.cacheAllowance + bytes <= 32 << 20 else { return false }
        query.cacheAllowance = bytes
        return true
    }

    /// Adapts to the cost and the misses of a finished job.
    mutating func record(_ job: ChangeMatchJob) {
        job.query.record(workTime: job.workTime)
        patterns.addMisses(job.misses, of: job.query.member)
    }

    /// Makes the shared pass, and returns a job for each query that has candidates in a task.
    mutating func jobs(for task: ChangeMatchTask) -> [ChangeMatchJob] {
        var jobs: [ChangeMatchJob] = []
        let members = members
        findCandidates(in: task) { member, index, failures in
            guard let query = members[member] else { return }
            let job = query.job ?? ChangeMatchJob(query, task)
            if query.job == nil {
                query.job = job
                jobs.append(job)
            }
            job.addCandidate(index, failures: failures)
        }
        for job in jobs {
            job.query.job = nil
            job.candidates.sort()
        }
        return jobs.filter { !$0.isFinished }
    }

    /// Calls `found` with each member of `patterns` that may match a document, and its index. For a
    /// member that only has to report an unreadable string, the last argument has the reasons.
    private mutating func findCandidates(
        in task: ChangeMatchTask, _ found: (Int, Int, GrepEncodings?) -> Void
    ) {
        decodingBudget = Self.maxFilteredBytes
        var isPlain = task.documents.map(\.isCopiedString)
        let decodes = !patterns.decoding.isEmpty
        let hasViews: Bool = !views.isEmpty
        task.copies.withUnsafeBytes { copies in
            for (index, range) in task.values.enumerated() where isPlain[index] {
                let value = UnsafeRawBufferPointer(rebasing: copies[range])
                isPlain[index] =
                    (!decodes || ValueForms(of: value) == .plain)
                    && (!hasViews || !TagHeader.isPresent(in: value))
            }
            patterns.findCandidates(in: copies, at: task.values) { member, index in
                if isPlain[index] { found(member, index, nil) }
            }
        }
        for index in isPlain.indices where !isPlain[index] {
            task.withRecord(of: index) { record in
                if let record, !record.holdsElements {
                    return findCandidates(inViewsOf: record) { found($0, index, $1) }
                }
                var buffers: [RecordDecompressor] = []
                defer { withExtendedLifetime(buffers) {} }
                // A document that cannot be read is a candidate for every query, whose job reports
                // it.
                let parts = record.flatMap { Self.parts(of: index, root: $0, in: task, &buffers) }
                let matching = parts.map { candidates(inCollection: $0) } ?? Set(patterns.all)
                for member in matching.sorted() { found(member, index, nil) }
            }
        }
    }

    /// Finds the candidates of each query in the bytes of a string that this query searches.
    private mutating func findCandidates(
        inViewsOf record: RecordView, _ found: (Int, GrepEncodings?) -> Void
    ) {
        guard !views.isEmpty, TaggedRecords(of: record).contains(.withHeader) else {
            return findCandidates(inString: record.value, found)
        }
        let members: [FollowedQuery?] = members
        for view in [nil, TagView.value, .names] where view.map({ views[$0] != nil }) ?? true {
            (view?.bytes(of: record.value) ?? Array(record.value)).withUnsafeBytes { value in
                findCandidates(inString: value) {
                    if members[$0]?.query.tagView == view { found($0, $1) }
                }
            }
        }
    }

    private mutating func findCandidates(
        inString value: UnsafeRawBufferPointer, _ found: (Int, GrepEncodings?) -> Void
    ) {
        var matching = patterns.candidates(inSpellingsOf: value)
        let isEncoded = !patterns.decoding.isEmpty && ValueForms(of: value) == .encoded
        if isEncoded, decodingBudget <= 0 {
            matching.formUnion(patterns.decoding)
        } else if isEncoded {
            let decoded = DecodedValue(value)
            var text = decoded.textToIndex
            if !decoded.appendEmbeddedDocuments(to: &text) {
                matching.formUnion(patterns.decoding)
            }
            decodingBudget -= max(decoded.size, text.count)
            matching.formUnion(candidates(inDecoded: text))
            if !decoded.failures.isEmpty {
                for member in patterns.decoding.subtracting(matching).sorted() {
                    found(member, decoded.encodings)
                }
            }
        }
        for member in matching.sorted() { found(member, nil) }
    }

    private mutating func candidates(inCollection parts: [RecordView]) -> Set<Int> {
        var matching = Set(patterns.candidates(inEscaped: parts.map { $0.value }))
        for part in parts where !patterns.decoding.isSubset(of: matching) {
            guard part.valueForms != .plain else { continue }
            guard decodingBudget > 0 else { return matching.union(patterns.decoding) }
            let decoded = part.textToIndex()
            decodingBudget -= decoded.isComplete ? decoded.text.count : decodingBudget
            matching.formUnion(
                decoded.isComplete ? candidates(inDecoded: decoded.text) : patterns.decoding)
        }
        return matching
    }

    private mutating func candidates(inDecoded text: [UInt8]) -> Set<Int> {
        text.withUnsafeBytes { patterns.candidates(inSpellingsOf: $0) }
    }

    /// Returns the records of a collection; nil if one is missing or they are too large.
    private static func parts(
        of index: Int, root: RecordView, in task: ChangeMatchTask,
        _ buffers: inout [RecordDecompressor]
    ) -> [RecordView]? {
        guard let number = task.documents[index].location, root.contentType.isChunked else {
            return [root]
        }
        let location = task.locations[number]
        guard location.bytes <= maxFilteredBytes, task.hasAllChunks(of: index, root: root) else {
            return nil
        }
        let chunks = location.chunks.values.compactMap { task.record(at: $0, &buffers) }
        return chunks.count == location.chunks.count ? [root] + chunks : nil
    }
}
