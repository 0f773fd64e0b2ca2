/// The bounded list of a cluster's jobs, which is kept in one system record.
///
/// A job is added before its own record is written, so that no job exists that the nodes cannot
/// find. An entry may therefore lack its record, or be out of date; `settle` corrects both.
package struct JobIndex: Hashable, Sendable {
    package struct Entry: Hashable, Sendable {
        package var id: String
        package var owner: String
        /// The time at which the entry was added, or marked as finished.
        package var time: GrepvineTime
        package var isFinished: Bool

        package init(id: String, owner: String, time: GrepvineTime, isFinished: Bool = false) {
            self.id = id
            self.owner = owner
            self.time = time
            self.isFinished = isFinished
        }
    }

    /// The entries in the order of their creation.
    package private(set) var entries: [Entry]

    package static let maxUnfinished = 64
    /// The limit for each user who is not an administrator.
    package static let maxUnfinishedPerOwner = 16
    package static let maxFinished = 64
    /// How long a finished job is kept.
    package static let retention = Duration.seconds(24 * 3600)
    /// How long an unfinished job is kept after its last change.
    package static let idleRetention = Duration.seconds(7 * 24 * 3600)
    /// The time after which a creation has either written the job's record or been given up.
    package static let creationTimeout = Duration.seconds(60)

    package init(entries: [Entry] = []) { self.entries = entries }

    package var unfinished: [String] { entries.filter { !$0.isFinished }.map(\.id) }

    /// Adds an unfinished job, in place of any entry with its ID.
    package mutating func add(_ id: String, owner: String, isAdministrator: Bool, now: GrepvineTime)
        throws(GrepvineError)
    {
        let others = entries.filter { !$0.isFinished && $0.id != id }
        let isAtOwnLimit =
            !isAdministrator && others.count { $0.owner == owner } >= Self.maxUnfinishedPerOwner
        guard !isAtOwnLimit, others.count < Self.maxUnfinished else {
            throw GrepvineError.notApplied(
                isAtOwnLimit ? .rateLimited : .overloaded,
                "too many unfinished jobs, the limit is \(Self.maxUnfinished) for the cluster and"
                    + " \(Self.maxUnfinishedPerOwner) for a user; nothing was started")
        }
        entries.removeAll { $0.id == id }
        entries.append(Entry(id: id, owner: owner, time: now))
    }

    /// Updates the entry of a job that has finished or, if `job` is nil, has no record.
    ///
    /// - Returns: The finished jobs that no longer fit, whose records are to be deleted.
    package mutating func settle(_ id: String, as job: Job?, now: GrepvineTime) -> [String] {
        guard let index = entries.firstIndex(where: { $0.id == id && !$0.isFinished }) else {
            return []
        }
        // A recent entry may belong to a creation that is about to write or replace the record.
        let isOld = now - entries[index].time >= Self.creationTimeout
        if let job, job.isFinished, isOld || entries[index].time <= job.updatedAt {
            entries[index].isFinished = true
            entries[index].time = now
        } else if job == nil, isOld {
            entries.remove(at: index)
        }
        entries.removeAll { $0.isFinished && now - $0.time > Self.retention }
        let finished = entries.filter(\.isFinished).sorted { ($0.time, $0.id) < ($1.time, $1.id) }
        let dropped = finished.dropLast(Self.maxFinished).map(\.id)
        entries.removeAll { dropped.contains($0.id) }
        return dropped
    }
}
