import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The search of one task's candidate documents for the followers of one query.
final class ChangeMatchJob {
    let query: FollowedQuery
    let task: ChangeMatchTask
    private var followers: [ChangeMatchTask.Follower] = []
    private(set) var outcomes: [ChangeMatchOutcome] = []
    /// The indexes of the documents that the shared pass did not rule out, ascending.
    var candidates: [Int] = []
    /// The encodings of the unreadable candidates that cannot match, and are not decoded again.
    private var failures: [Int: GrepEncodings] = [:]
    /// The number of candidates that have been processed.
    private(set) var progress = 0
    /// The number of candidates that were searched and had no hit.
    private(set) var misses = 0
    /// The time spent on the job, excluding interruptions.
    var workTime = Duration.zero

    init(_ query: FollowedQuery, _ task: ChangeMatchTask) {
        self.query = query
        self.task = task
        for id in query.followers {
            guard let follower = task.follower(id) else { continue }
            followers.append(follower)
            outcomes.append(ChangeMatchOutcome(follower: id))
        }
    }

    /// Adds a document if it may concern a follower. The other filters can be expensive, and are
    /// left to the job's turns.
    func addCandidate(_ index: Int, failures: GrepEncodings?) {
        guard !followers.isEmpty, task.withHeader(of: index, query.hasPrefix) else { return }
        candidates.append(index)
        if let failures { self.failures[index] = failures }
    }

    var isFinished: Bool { progress == candidates.count }
    var isNextLarge: Bool { task.isLarge(candidates[progress]) }

    /// Searches the next candidate. It remains the next one if the matcher is stopped.
    func searchNext(_ matcher: inout LineMatcher, scratch hits: inout HitList) {
        let index = candidates[progress]
        let position = task.documents[index].position
        guard task.withHeader(of: index, query.covers), isWanted(position) else {
            progress += 1
            return
        }
        var isReadable = true
        if let encodings = failures[index] {
            task.withHeader(of: index) {
                hits.append(
                    key: $0.key, version: $0.version, matchingLines: 0, encodings: encodings)
            }
        } else {
            isReadable = query.search(index, of: task, &matcher, into: &hits)
        }
        defer { if !hits.isEmpty { hits.removeLast() } }
        if matcher.isStopped { return }
        if !isReadable { return skipNext(.unreadable) }
        if hits.bytes.count > ChangeMatchOutcome.maxHitBytes { return skipNext(.tooLarge) }
        progress += 1
        // A feed has no summary in which to count an untested value.
        guard let totals = hits.entries.last?.totals,
            totals.matchingLines > 0 || totals.encodings.isUnreadable
        else {
            misses += 1
            return
        }
        for number in followers.indices where wants(number, position) {
            let size = hits.bytes.count + PackedHit.overhead
            let used =
                outcomes[number].hits.bytes.count + outcomes[number].hits.count * PackedHit.overhead
            guard used + size <= followers[number].capacity else {
                outcomes[number].resumePosition = position
                outcomes[number].deferredBytes = size
                continue
            }
            outcomes[number].hits.append(0, of: hits)
            outcomes[number].positions.append(position)
        }
    }

    /// Reports that the next candidate, which the query covers, could not be searched.
    func skipNext(_ reason: ChangeMatchOutcome.Unsearched.Reason) {
        let index = candidates[progress]
        let position = task.documents[index].position
        progress += 1
        let notice = task.withHeader(of: index) {
            ChangeMatchOutcome.Unsearched(
                position: position, key: GrepvineKey(Array($0.key)), version: $0.version,
                reason: reason)
        }
        for number in followers.indices where wants(number, position) {
            outcomes[number].unsearched.append(notice)
        }
    }

    /// Ends the outcomes that are full, and returns whether any other needs the document.
    private func isWanted(_ position: UInt64) -> Bool {
        var isWanted = false
        for (number, follower) in followers.enumerated() where wants(number, position) {
            let maxHits = follower.maxHits - outcomes[number].unsearched.count
            if outcomes[number].hits.isFull(maxBytes: follower.maxBytes, maxHits: maxHits) {
                outcomes[number].resumePosition = position
            } else {
                isWanted = true
            }
        }
        return isWanted
    }

    private func wants(_ follower: Int, _ position: UInt64) -> Bool {
        position >= followers[follower].start && outcomes[follower].resumePosition == nil
    }
}
