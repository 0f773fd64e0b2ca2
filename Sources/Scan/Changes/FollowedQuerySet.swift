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
    private var lastFollower: UInt64 = 0
    /// The generation of `patterns` that the node has; nil if the followers have changed since.
    private var reportedGeneration: Int?

    /// The size above which a collection is left to the jobs, because the shared pass cannot be
    /// interrupted.
    private static let maxFilteredBytes = 8 << 20

    /// The number of distinct queries.
    var count: Int { queries.count }

    mutating func add(_ id: UInt64, _ query: GrepQuery) {
        remove(id)
        lastFollower = max(lastFollower, id)
        let query = FollowedQuery.normalized(query)
        do throws(PatternError) {
            if queries[query] == nil { queries[query] = try FollowedQuery(query, in: &patterns) }
        } catch {
            invalid.append(ChangeMatchOutcome(follower: id, failure: error.description))
        }
        guard let followed = queries[query] else { return }
        while members.count <= followed.member { members.append(nil) }
        (members[followed.member], followers[id]) = (followed, followed)
        followed.followers.append(id)
    }

    mutating func remove(_ id: UInt64) {
        reportedGeneration = nil
        invalid.removeAll { $0.follower == id }
        guard let followed = followers.removeValue(forKey: id) else { return }
        followed.followers.removeAll { $0 == id }
        guard followed.followers.isEmpty else { return }
        (queries[followed.query], members[followed.member]) = (nil, nil)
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

    /// Adapts to the cost and the misses of a finished job.
    mutating func record(_ job: ChangeMatchJob) {
        job.query.record(workTime: job.workTime)
        patterns.addMisses(job.misses, of: job.query.member)
    }

    /// Makes the shared pass, and returns a job for each query that has candidates in a task.
    mutating func jobs(for task: ChangeMatchTask) -> [ChangeMatchJob] {
        var jobs: [ChangeMatchJob] = []
        let members = members
        findCandidates(in: task) { member, index in
            guard let query = members[member] else { return }
            let job = query.job ?? ChangeMatchJob(query, task)
            if query.job == nil {
                query.job = job
                jobs.append(job)
            }
            job.addCandidate(index)
        }
        for job in jobs {
            job.query.job = nil
            job.candidates.sort()
        }
        return jobs.filter { !$0.isFinished }
    }

    /// Calls `found` with each member of `patterns` that may match a document, and its index.
    private mutating func findCandidates(in task: ChangeMatchTask, _ found: (Int, Int) -> Void) {
        task.copies.withUnsafeBytes { copies in
            patterns.findCandidates(in: copies, at: task.values) { member, index in
                if task.documents[index].isCopiedString { found(member, index) }
            }
        }
        for index in task.documents.indices where !task.documents[index].isCopiedString {
            task.withRecord(of: index) { record in
                if let record, !record.holdsElements {
                    let value = record.value
                    return patterns.findCandidates(in: value, at: [0..<value.count]) { member, _ in
                        found(member, index)
                    }
                }
                // A document that cannot be read is a candidate for every query, whose job reports
                // it.
                let parts = record.flatMap { Self.parts(of: index, root: $0, in: task) }
                let candidates = parts.map { patterns.candidates(inEscaped: $0) } ?? patterns.all
                for member in candidates { found(member, index) }
            }
        }
    }

    /// Returns the stored values of a collection; nil if one is missing or they are too large.
    private static func parts(of index: Int, root: RecordView, in task: ChangeMatchTask)
        -> [UnsafeRawBufferPointer]?
    {
        guard let number = task.documents[index].location, root.contentType.isChunked else {
            return [root.value]
        }
        let location = task.locations[number]
        guard location.bytes <= maxFilteredBytes, task.hasAllChunks(of: index, root: root) else {
            return nil
        }
        let chunks = location.chunks.values.compactMap { task.record(at: $0)?.value }
        return chunks.count == location.chunks.count ? [root.value] + chunks : nil
    }
}
