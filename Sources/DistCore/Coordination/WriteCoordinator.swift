/// State machine for one Dynamo-style quorum write (compare `riak_kv_put_core`). It returns the
/// next step after each reply. It keeps recording replies after it has finished, because late
/// replies determine which replicas need a retransmission or a hint.
///
/// A write is applied at most once (decision 0030). It is retried under a new version only when so
/// many replicas have definitely rejected the first version that no read can have returned it.
package struct WriteCoordinator: Sendable {
    /// A replica's reply to the write, or the reason that there is no reply.
    package enum Reply: Hashable, Sendable {
        /// The replica holds the version, or held it until a newer one arrived. This is an
        /// acknowledgement (W1).
        case accepted
        /// The replica stored the version but is recovering (R5), so it may have lost a higher
        /// acknowledged version. This counts at level ONE only: a quorum orders writes and needs
        /// in-sync replicas (W2).
        case held
        /// The replica holds a higher version and never held this one.
        case superseded(Version)
        /// The replica holds a higher version and no longer knows whether it held this one earlier.
        case forgotten(Version)
        /// The version is at or below the replica's purge horizon (T2). `wasNeverHeld` is true if
        /// the replica certainly never held it.
        case fenced(HybridClock, isNew: Bool)
        case notOwner(epoch: UInt64)
        case overloaded
        /// The replica has promised the key to a higher Paxos ballot (C2). Retry soon: the replica
        /// can give a conclusive reply once that atomic command has finished.
        case promised
        /// The replica rejected the write and stored nothing. The code `conflict` means that an
        /// atomic command that produced the record is being retried, and that the replica never
        /// held the version (C6).
        case refused(Failure.Code)
        /// The request definitely did not reach the replica.
        case unreachable
        /// The request was sent, but no reply will arrive. The replica may have applied it.
        case lost
    }

    /// The action that the caller must take next.
    package enum Step: Hashable, Sendable {
        case wait
        /// Apply the deferred write to the local replica and report its reply.
        case store
        /// Assign a version above this one, call `startAttempt`, and send the write to every owner
        /// again (W2).
        case restamp(above: Version)
        case finish(Outcome)
    }

    /// The final result of the write.
    package enum Outcome: Hashable, Sendable {
        /// The consistency level was reached. `acks` replicas hold the version or one that
        /// overwrote it.
        case written(Version, acks: Int)
        /// The write reused an existing version, and a replica holds this newer one. If
        /// `isDefinite`, no quorum ever held or will hold the reused version, so the caller can
        /// safely write again under a new one.
        case conflict(Version, isDefinite: Bool)
        case failed(Shortfall)
    }

    /// How the write's version was chosen, which determines how to interpret higher versions on
    /// replicas.
    package enum Stamp: Hashable, Sendable {
        /// Taken from the local clock alone, so an earlier write may have a higher version.
        case clock
        /// Chosen above every version that a majority of the owners held when the write began. Any
        /// higher version is concurrent or later, so the write counts as applied and overwritten.
        case majority
        /// An existing version that is being sent again. It is never replaced by a new version.
        case again
    }

    package let owners: [NodeID]
    package let level: Consistency
    /// The version of the current attempt.
    package private(set) var version: Version
    package private(set) var stamp: Stamp
    package private(set) var attempts = 1
    /// The highest topology epoch in a `notOwner` rejection (P4).
    package private(set) var highestEpoch: UInt64?
    /// Each owner's reply to the current attempt; nil while it is outstanding.
    private var replies: [Reply?]
    private var phase = Phase.open
    /// Index of this node in `owners` while its local write is deferred. The local replica is
    /// written last, so that a write that all peers reject leaves no trace, and no read finds a
    /// version that is later replaced by a retry.
    private var keptBack: Int?
    /// Whether any replica may hold the version of this or an earlier attempt (W4).
    private var mayHaveLanded = false
    /// Whether this attempt was sent to a replica more than once, so that a rejection may not be
    /// final.
    private var wasRepeated = false
    /// Whether the caller was given a conflict or a definite failure. Nothing may be sent after
    /// that.
    private var isAbandoned = false
    /// The higher version that a quorum read returned, saved while recovering replicas are queried
    /// again.
    private var overtaking: Version?

    /// The stage of the write: collecting replies, waiting for a new version, or finished.
    private enum Phase {
        case open, restamping, finished
    }

    /// Starts a write that is sent to all owners at once, except `deferredLocal`, which is written
    /// only at the `storeLocally` step.
    package init(
        owners: [NodeID], level: Consistency, version: Version, stamp: Stamp = .clock,
        last: NodeID? = nil
    ) {
        self.owners = owners
        self.level = level
        self.version = version
        self.stamp = stamp
        keptBack = last.flatMap { owners.firstIndex(of: $0) }
        replies = Array(repeating: nil, count: owners.count)
    }

    /// Takes over a write that is already in flight, which `holders` have accepted and no replica
    /// has rejected.
    package init(
        owners: [NodeID], level: Consistency, version: Version, holders: [NodeID], last: NodeID?,
        isFinished: Bool
    ) {
        self.init(owners: owners, level: level, version: version, last: last)
        for index in owners.indices where holders.contains(owners[index]) {
            replies[index] = .accepted
            mayHaveLanded = true
        }
        if isFinished { phase = .finished }
    }

    /// Handles a reply to the attempt with version `attempt`. Replies from non-owners, replies to
    /// earlier attempts and duplicates are not counted.
    package mutating func receive(_ reply: Reply, from owner: NodeID, attempt: Version) -> Step {
        guard let index = owners.firstIndex(of: owner) else { return .wait }
        if case .notOwner(let epoch) = reply { highestEpoch = max(epoch, highestEpoch ?? 0) }
        if reply == .accepted || reply == .held { mayHaveLanded = true }
        guard attempt == version, reply.replaces(replies[index]) else { return .wait }
        replies[index] = reply
        if index == keptBack { keptBack = nil }
        return decision()
    }

    /// Whether a quorum read must decide the outcome; pass its result to `receiveQuorumRead`. This
    /// applies to an existing version that a replica has superseded and that cannot have reached a
    /// quorum, because too few in-sync replicas hold it or could still receive it.
    package var isOpposed: Bool {
        guard phase == .open, stamp == .again, owners.count > 1, hasObstacle else { return false }
        return isNowhereElse
            || replies.indices.count { index in
                index != keptBack && replies[index] != .held
                    && !(replies[index]?.neverHeld ?? false)
            } < majority
    }

    /// Whether no replica other than the deferred local one can hold the version.
    private var isNowhereElse: Bool {
        !replies.indices.contains { $0 != keptBack && mayYetHold(replies[$0]) }
    }

    /// Handles the version that a QUORUM read of the key returned. If the local write is still
    /// deferred, the local replica must never have held this write's version.
    ///
    /// A recovering replica may have become in sync since it replied, and a client may have read
    /// the version there. In that case the step is `wait`, and the caller sends the write to the
    /// `missing` owners again.
    package mutating func found(_ current: Version) -> Step {
        guard isOpposed, current >= version else { return .wait }
        guard current > version else { return finish(.written(version, acks: majority)) }
        guard keptBack == nil, replies.contains(.held) else {
            return finish(.conflict(current, isDefinite: true))
        }
        overtaking = current
        for index in replies.indices where replies[index] == .held { replies[index] = nil }
        return .wait
    }

    /// The highest version with which a replica superseded this write; `.zero` if there is none.
    package var newest: Version {
        replies.reduce(.zero) { newest, reply in
            guard case .superseded(let version)? = reply, !version.isLimit else { return newest }
            return max(newest, version)
        }
    }

    /// Fails an unfinished write because its deadline has passed or further waiting is pointless.
    package mutating func expire(_ reason: Failure.Code = .timedOut) -> Step {
        phase == .finished ? .wait : finish(.failed(shortfall(reason)))
    }

    /// Whether the write to the local replica is still deferred.
    package var isKeptBack: Bool { keptBack != nil }

    /// Cancels a `retry` step that assumed the local replica never held the version, because read
    /// repair stored it there early, or may have. `reply` is the local replica's reply.
    package mutating func wasStored(_ reply: Reply) -> Step {
        guard phase == .restamping, let index = keptBack else { return .wait }
        phase = .open
        keptBack = nil
        mayHaveLanded = true
        replies[index] = reply
        return decision()
    }

    /// Records that the current attempt is being sent again to the `missing` owners.
    package mutating func repeated() { wasRepeated = true }

    /// Starts a new attempt with a version above the one in the `retry` step. The caller writes it
    /// to the local replica at once, so that this replica can never accept the earlier version.
    package mutating func restarted(version next: Version) {
        precondition(next > version, "new version \(next) is not above \(version)")
        guard phase == .restamping else { return }
        mayHaveLanded = !isCertainlyAbsent
        version = next
        stamp = .majority
        attempts += 1
        wasRepeated = false
        overtaking = nil
        keptBack = nil
        replies = Array(repeating: nil, count: owners.count)
        phase = .open
    }
}

extension WriteCoordinator {
    /// Owners that hold the version, or held it until a newer one arrived.
    package var holders: [NodeID] {
        owners.indices.filter { replies[$0]?.isAck ?? false }.map { owners[$0] }
    }

    /// Number of owners that hold the version or, once the write has taken effect, a version that
    /// overwrote it.
    package var acks: Int {
        replies.count { reply in
            guard let reply else { return false }
            return reply.isAck
                || (isEffective ? reply.isAbove : reply.isNewer && stamp == .majority)
        }
    }

    /// Whether the write has finished and no reply is outstanding.
    package var isSettled: Bool { phase == .finished && !replies.contains(nil) }

    /// Owners that need a retransmission or a hint: those that have not replied or had a retryable
    /// failure and, until the write finishes, those that are recovering. Empty once the write is
    /// abandoned.
    package var missing: [NodeID] {
        guard !isAbandoned else { return [] }
        return owners.indices.filter { index in
            guard let reply = replies[index] else { return index != keptBack }
            return reply.mayTakeLater || (reply == .held && phase == .open)
        }.map { owners[$0] }
    }

    /// Whether a peer holds the version while the local write is still deferred.
    package var isMissingHere: Bool { keptBack != nil && !isAbandoned && !holders.isEmpty }

    /// Owners that stored the version while recovering.
    package var recovering: [NodeID] {
        owners.indices.filter { replies[$0] == .held }.map { owners[$0] }
    }

    /// Owners that rejected the write because of a Paxos promise on the key.
    package var promised: [NodeID] {
        owners.indices.filter { replies[$0] == .promised }.map { owners[$0] }
    }

    /// Owners that had no capacity for the write. The caller retries them later, with backoff.
    package var full: [NodeID] {
        owners.indices.filter { replies[$0] == .overloaded }.map { owners[$0] }
    }

    /// Whether a reply or a delivery failure is recorded for this owner in the current attempt.
    package func hasHeard(of owner: NodeID) -> Bool {
        owners.firstIndex(of: owner).map { replies[$0] != nil } ?? false
    }

    private var needed: Int { level.required(of: owners.count) }

    private var majority: Int { Consistency.quorum.required(of: owners.count) }

    /// Whether a majority accepted the version, so that every later quorum intersects it.
    private var isEffective: Bool { replies.count { $0 == .accepted } >= majority }

    /// Number of acknowledgements that count towards the level, assuming that `additional` more
    /// owners accept.
    private func counted(_ further: Int = 0) -> Int {
        if level == .one, stamp != .majority {
            return replies.count { $0?.isAck ?? false } + further
        }
        let took = replies.count { $0 == .accepted || (level == .one && $0 == .held) } + further
        // Beyond a majority, an owner that already holds a higher version also counts, as at level
        // ALL.
        if took >= majority {
            guard level == .all || stamp == .majority else { return took }
            return took + replies.count { $0?.isAbove ?? false }
        }
        return stamp == .majority ? took + replies.count { $0?.isNewer ?? false } : took
    }

    private mutating func decision() -> Step {
        guard phase == .open else { return .wait }
        if counted() >= needed { return finish(.written(version, acks: acks)) }
        if keptBack != nil, counted(1) >= min(needed, majority) {
            keptBack = nil
            return .store
        }
        if let overtaking, isOpposed {
            return finish(.conflict(overtaking, isDefinite: true))
        }
        if let obstacle, canRestamp {
            phase = .restamping
            return .restamp(above: max(obstacle, version))
        }
        return mayStillEnd ? .wait : finish(end)
    }

    /// Number of owners that may still acknowledge this attempt. This includes recovering replicas,
    /// which can give a conclusive reply to a retransmission once they are in sync.
    private var undecided: Int {
        replies.count { $0 == nil || $0 == .promised || ($0 == .held && level != .one) }
    }

    /// Number of owners that never held this version and never will.
    private var refusals: Int {
        replies.count { $0?.neverHeld ?? false } + (isKeptOut ? 1 : 0)
    }

    /// Whether the local replica will never hold this version. A retry under a new version is
    /// stored locally at once, which excludes the old one. An existing version could still arrive
    /// by read repair from a peer that holds it.
    private var isKeptOut: Bool {
        keptBack != nil && (stamp != .again || isNowhereElse)
    }

    private var hasObstacle: Bool { replies.contains { $0?.obstacle != nil } }

    /// Whether a retry under a higher version is safe and useful: no quorum has held or will hold
    /// this version, and enough owners are available to reach the level.
    private var canRestamp: Bool {
        guard stamp != .again else { return false }
        let others = replies.count { reply in
            guard let reply, reply != .promised else { return true }
            return reply.isAck || reply.obstacle != nil
        }
        guard others >= needed else { return false }
        if stamp == .majority,
            counted(undecided) >= needed || replies.contains(where: { $0?.isUncertain ?? false })
        {
            return false
        }
        if refusals > owners.count - majority || isNowhere && isAllSaid { return true }
        return level == .one && undecided == 0 && counted() == 0
    }

    /// Whether the version was sent to each owner only once and no reply so far accepted it or was
    /// lost. No replica can then have passed it on, even if a restarted replica cannot know what it
    /// held before.
    private var isNowhere: Bool {
        !wasRepeated && !mayHaveLanded
            && !replies.contains { $0 == .lost || $0?.isAck ?? false }
    }

    /// Whether every owner except the deferred local one has given a reply other than `promised`.
    private var isAllSaid: Bool {
        replies.indices.allSatisfy {
            $0 == keptBack || replies[$0] != nil && replies[$0] != .promised
        }
    }

    /// Whether outstanding replies or a quorum read can still lead to success or a safe retry.
    private var mayStillEnd: Bool {
        if isOpposed { return refusals <= owners.count - majority }
        guard undecided > 0 else { return false }
        if counted(undecided) >= needed { return true }
        return stamp != .again && hasObstacle
            && (isNowhere || refusals + undecided > owners.count - majority)
    }

    /// The version that a retry must exceed for all owners to accept it. If the version was chosen
    /// above a quorum, newer plain writes do not block it, but a purge horizon does.
    private var obstacle: Version? {
        replies.compactMap { reply in
            guard let reply, stamp != .majority || !reply.isNewer else { return nil }
            return reply.obstacle
        }.max()
    }

    private var end: Outcome {
        if stamp == .again, let obstacle {
            // A sole owner does not remember which versions it held, so its rejection is not
            // definite.
            let isDefinite = owners.count > 1 && refusals > owners.count - majority
            return .conflict(obstacle, isDefinite: isDefinite)
        }
        return .failed(shortfall(failureCode))
    }

    private mutating func finish(_ outcome: Outcome) -> Step {
        phase = .finished
        switch outcome {
        case .written: break
        case .conflict: isAbandoned = true
        case .failed(let shortfall): isAbandoned = shortfall.isDefinite
        }
        return .finish(outcome)
    }

    /// The most significant reason that the consistency level was not reached.
    private var failureCode: Failure.Code {
        if replies.contains(where: { if case .notOwner? = $0 { true } else { false } }) {
            return .notOwner
        }
        if replies.contains(.overloaded) { return .overloaded }
        for case .refused(let reason)? in replies { return reason }
        return obstacle == nil ? .unavailable : .conflict
    }

    /// Whether no replica holds or will ever hold the version of this or an earlier attempt.
    package var isCertainlyAbsent: Bool {
        !mayHaveLanded
            && (isNowhere && isAllSaid || isNowhereElse)
    }

    private func shortfall(_ code: Failure.Code) -> Shortfall {
        let missing = owners.indices.filter { index in
            guard let reply = replies[index] else { return code == .timedOut && index != keptBack }
            return reply.isFailure || (reply == .held && level != .one)
        }
        return Shortfall(
            code: code, level: level, reached: min(counted(), needed - 1), needed: needed,
            owners: owners.count, missing: missing.map { owners[$0] },
            isDefinite: isCertainlyAbsent, version: version, epoch: highestEpoch, full: full)
    }

    /// Whether a replica with this reply may hold the version now or later. A transient rejection
    /// applies only to one copy of the request; after a retransmission, another copy may have been
    /// accepted or may still be.
    private func mayYetHold(_ reply: Reply?) -> Bool {
        switch reply {
        case nil, .accepted, .held, .lost, .forgotten: true
        // The replica checks that it lacks the version before it replies with a conflict.
        case .refused(.conflict): false
        case .notOwner, .overloaded, .promised, .refused: wasRepeated
        case .fenced(_, let isNew): !isNew
        case .superseded, .unreachable: false
        }
    }
}
