import GrepvineDistCore

/// Decides from the replies of a key's other owners whether a reader still needs a state that one
/// journal has reported (rule F3).
///
/// An expiry is not dropped because every quorum had it at the start: an owner whose clock is
/// behind may have supplied the value among the existing keys.
struct InspectionRule {
    /// One owner's reply about the key.
    struct Reply {
        var item: JournalInspectReply.Item
        /// The reader's progress at that owner when it was asked; nil if it had none.
        var source: FeedCursor.Source?
    }

    enum Verdict: Equatable {
        case deliver
        /// The reader has this state or a later one, or the key has been removed since.
        case drop
        /// An owner has this later state, and the reader may or may not have it.
        case superseded(by: ChangedState)
    }

    let countsExpiry: Bool
    let now: GrepvineTime

    /// - Parameter intersection: The reader's `FeedCursor.startIntersection`.
    func verdict(on state: ChangedState, _ replies: [Reply], intersection: Int) -> Verdict {
        let passed = replies.filter { hasPassed(state, at: $0) }
        if passed.contains(where: wasJournaled) { return .drop }
        // A state that a member of every quorum had at the start was read with the existing keys.
        // An expiry may not have been, because an owner whose clock is behind returns the value.
        let existing = passed.filter(isCompleteSinceStart).count { reply in
            state.kind != .expire || reply.item.state?.version != state.version
        }
        if existing >= intersection { return .drop }
        let latest = replies.compactMap(\.item.state).max { rank($0) < rank($1) }
        if let latest, rank(latest) >= rank(state) {
            return rank(latest) > rank(state) ? .superseded(by: latest) : .deliver
        }
        // The delete or flush that removed the value is in a journal too, and may have been read.
        let isLive = state.kind == .set && state.expiry.map { $0 > now } ?? true
        let isPurged = replies.contains { state.version.clock <= $0.item.stablePoint }
        return isLive && isPurged ? .drop : .deliver
    }

    /// Whether the replies meet a necessary condition for dropping the state. It is for assertions,
    /// and so shares no code with `verdict`.
    static func mayDrop(_ state: ChangedState, _ replies: [Reply], intersection: Int) -> Bool {
        var ownersAtStart = 0
        for reply in replies {
            let item = reply.item
            if state.kind == .set, state.version.clock <= item.stablePoint { return true }
            guard let stored = item.state, stored.version >= state.version, !item.isUnread else {
                continue
            }
            if item.wasJournaled || item.wasExpiryJournaled { return true }
            if state.kind == .expire, stored.version == state.version { continue }
            if reply.source?.isFromStart == true { ownersAtStart += 1 }
        }
        return ownersAtStart >= intersection
    }

    private func rank(_ state: ChangedState) -> StateRank {
        StateRank(state, countsExpiry: countsExpiry)
    }

    /// Whether the owner has the state or a later one, and no entry for it that the reader has yet
    /// to read.
    private func hasPassed(_ state: ChangedState, at reply: Reply) -> Bool {
        guard let stored = reply.item.state, rank(stored) >= rank(state), !reply.item.isUnread
        else { return false }
        let isExpiry = countsExpiry && state.kind != .set && stored.version == state.version
        return !(isExpiry && reply.item.isExpiryUnread)
    }

    /// Whether the owner's state must have entered its journal in the part that the reader has
    /// read.
    private func wasJournaled(_ reply: Reply) -> Bool {
        let item = reply.item
        guard item.floor != nil else { return false }
        return item.wasJournaled || countsExpiry && item.wasExpiryJournaled && !item.isExpiryUnread
    }

    /// Whether the reader has missed none of the owner's changes of the partition since its start.
    private func isCompleteSinceStart(_ reply: Reply) -> Bool {
        guard let source = reply.source, let floor = reply.item.floor else { return false }
        return source.isFromStart && floor <= source.enteredAt
    }
}

extension Topology {
    /// The smallest number of a partition's owners that includes a member of every quorum, also of
    /// those from before a removal (rule M5).
    func quorumIntersection(of partition: Partition) -> Int {
        let excluded =
            owners.range(of: partition).count - repliesNeeded(at: .quorum, for: partition)
        return max(excluded, maxStaleOwners(of: partition)) + 1
    }
}
