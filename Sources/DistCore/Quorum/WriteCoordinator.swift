/// State machine for one Dynamo-style quorum write (compare `riak_kv_put_core`). It returns the
/// next step after each reply. It keeps recording replies after it has finished, because late
/// replies determine which replicas need a retransmission or a hint.
///
/// A write has one version, and only a replica that stored it acknowledges it (rule W1). A
/// `QuorumWrite` creates this type at any other reply, to decide what a client may be told.
package struct WriteCoordinator: Sendable {
    /// The action that the caller must take next.
    package enum Step: Hashable, Sendable {
        case wait
        /// Write to this node's own replica, which was left until last, and report its reply.
        case storeLocally
        case finish(Outcome)
    }

    /// The final result of the write.
    package enum Outcome: Hashable, Sendable {
        /// The consistency level was reached. `acks` replicas hold the version or one that
        /// overwrote it.
        case written(GrepvineVersion, acks: Int)
        /// The write must exceed this version. If `isDefinite`, it has lost: no quorum ever held or
        /// will hold its own version, so the caller can write again under a new one (rule W2).
        case conflict(GrepvineVersion, isDefinite: Bool)
        indirect case failed(QuorumFailure)
    }

    /// The origin of a write, which determines how rejections are counted.
    package enum Kind: Hashable, Sendable {
        /// No one else has sent this version.
        case new
        /// Replicas may hold the version already, as for a client's retry or a read repair.
        case resent
        /// A write of a committed transaction. Its intents have fixed its place in the order, so a
        /// replica that has moved past the version does not need it.
        case committed
    }

    /// A replica's reply to the write, or the reason that there is no reply.
    package enum Reply: Hashable, Sendable {
        /// The replica holds the version, or held it until a newer one arrived. This is an
        /// acknowledgement (rule W1).
        case accepted
        /// The replica stored the version but is recovering (rule R5), so it may have lost a higher
        /// acknowledged version. This counts at level ONE only: a quorum orders writes and needs
        /// in-sync replicas (rule W2).
        case acceptedWhileRecovering
        /// The replica stored the version above a transaction's intent. This counts towards QUORUM
        /// and ALL only once the transaction has ended, so the write must be sent again (rule C3).
        case acceptedWhileLocked
        /// The replica holds a higher version and never held this one.
        case superseded(GrepvineVersion)
        /// The replica holds a higher version and no longer knows whether it held this one earlier.
        case supersededMayHaveHeld(GrepvineVersion)
        /// The version is at or below the replica's purge horizon, the timestamp up to which
        /// tombstone GC blocks writes (rule T2). `wasNeverHeld` is true if it certainly never held
        /// the version.
        case belowHorizon(HybridTimestamp, wasNeverHeld: Bool)
        case notOwner(epoch: UInt64)
        case overloaded
        /// The replica has promised the key to a Paxos round, and stored nothing (rules C2, C3).
        /// It can give a conclusive reply once that round has finished.
        case promised
        /// The replica has refused a conditional accept, and will refuse every copy of it. It can
        /// get the version only from an owner that has accepted it (rule C14).
        case baseMismatch
        /// The replica rejected the write and stored nothing.
        case refused(GrepvineError.Code)
        /// The request definitely did not reach the replica.
        case unreachable
        /// The request was sent, but no reply will arrive. The replica may have applied it.
        case lost
    }

    package private(set) var owners: [NodeID]
    private var quorum: WriteQuorum
    package let level: GrepvineConsistency
    /// The owners that count at LOCAL_QUORUM. Whether a retry is safe still depends on all owners.
    package private(set) var local: LocalQuorum?
    package let version: GrepvineVersion
    package let kind: Kind
    /// The highest topology epoch in a `notOwner` rejection (rule P4).
    package private(set) var highestEpoch: UInt64?
    /// Each owner's reply; nil while it is outstanding.
    private var replies: [Reply?]
    private var isFinished = false
    /// Index of this node in `owners` while its local write is deferred. The local replica is
    /// written last, so that a write that all peers reject leaves no trace, and no read finds a
    /// version that is later replaced by a retry.
    private var deferredLocalIndex: Int?
    /// Index in `owners` of the destination of a move whose joint phase began during the write. It
    /// was in no quorum of the earlier epoch (rule M8).
    private var newcomerIndex: Int?
    /// The number of owners before the joint phase, if that began during the write (rule M8).
    private var oldOwnerCount: Int?
    private var wasRerouted = false
    /// Whether any replica may hold the version (rule W4).
    private var mayHaveBeenApplied = false
    /// Whether the write was sent to a replica more than once, so that a rejection may not be
    /// final.
    private var wasRetransmitted = false
    /// Whether the caller was given a conflict or a definite failure. Nothing may be sent after
    /// that.
    private var isAbandoned = false
    /// The version above this write's that a quorum read of the key returned, saved while the write
    /// is sent again to replicas that were recovering.
    private var supersedingVersion: GrepvineVersion?

    /// Starts a write that is sent to all owners at once, except `deferredLocal`, which is written
    /// only at the `storeLocally` step.
    package init(
        owners: [NodeID], rule: QuorumRule = .majority, level: GrepvineConsistency,
        local: LocalQuorum? = nil,
        version: GrepvineVersion, kind: Kind = .new, deferredLocal: NodeID? = nil
    ) {
        self.owners = owners
        quorum = WriteQuorum(ownerCount: owners.count, rule: rule)
        self.level = level
        self.local = local
        self.version = version
        self.kind = kind
        deferredLocalIndex = deferredLocal.flatMap { owners.firstIndex(of: $0) }
        replies = Array(repeating: nil, count: owners.count)
    }

    /// Takes over a write that is already in flight, which `holders` have accepted and no replica
    /// has rejected. It was not sent to the `unreachable` owners.
    init(
        owners: [NodeID], level: GrepvineConsistency, version: GrepvineVersion,
        kind: Kind = .new, holders: [NodeID], unreachable: [NodeID] = [],
        deferredLocal: NodeID?, isFinished: Bool
    ) {
        self.init(
            owners: owners, level: level, version: version, kind: kind, deferredLocal: deferredLocal
        )
        for index in owners.indices where unreachable.contains(owners[index]) {
            replies[index] = .unreachable
        }
        for index in owners.indices where holders.contains(owners[index]) {
            replies[index] = .accepted
            mayHaveBeenApplied = true
        }
        self.isFinished = isFinished
    }

    // MARK: Reaching the level

    /// Handles a reply. Replies from non-owners and duplicates are not counted.
    package mutating func receive(_ reply: Reply, from owner: NodeID) -> Step {
        // The reply is from an owner of an earlier epoch.
        guard let index = owners.firstIndex(of: owner) else { return .wait }
        if case .notOwner(let epoch) = reply { highestEpoch = max(epoch, highestEpoch ?? 0) }
        if reply.isAck { mayHaveBeenApplied = true }
        // The reply is a duplicate, or says less than the owner has said before.
        guard reply.replaces(replies[index]) else { return .wait }
        replies[index] = reply
        if index == deferredLocalIndex { deferredLocalIndex = nil }
        return nextStep()
    }

    /// Decides what the replies so far allow.
    private mutating func nextStep() -> Step {
        // The outcome is reported, and later replies only decide who gets a hint.
        guard !isFinished else { return .wait }
        if countedAcks() >= needed {
            assertLevelIsMet()
            return finish(.written(version, acks: acks))
        }
        // Only the local replica is missing from a quorum, so it is time to write it.
        if deferredLocalIndex != nil, countedAcks(1) >= min(needed, majority) {
            deferredLocalIndex = nil
            return .storeLocally
        }
        // A quorum read has found a newer version, and the replicas that were recovering have now
        // replied again.
        if let supersedingVersion, needsQuorumRead {
            return finish(.conflict(supersedingVersion, isDefinite: true))
        }
        // All other owners have refused a conditional accept, so the round can start again (rule
        // C14).
        if replies.contains(.baseMismatch), isCertainlyAbsent {
            return finish(.conflict(blockingVersion ?? version, isDefinite: true))
        }
        // No replica has a newer version, so only failures stand between the write and its level.
        guard let blockingVersion else {
            return mayStillSucceed ? .wait : finish(.failed(quorumFailure(failureCode)))
        }
        // A conflict is reported only when it is definite, or nothing more can be learned.
        guard isLost || !mayStillSucceed && !mayStillLose else { return .wait }
        return finish(.conflict(blockingVersion, isDefinite: isLost))
    }

    /// Number of acknowledgements that count towards the level, assuming that `additional` more
    /// owners accept.
    private func countedAcks(_ additional: Int = 0) -> Int {
        if level == .one { return acks + additional }
        let accepted = replies.count { $0 == .accepted }
        guard let local else { return accepted + additional + overwrites(additional) }
        return additional
            + zip(owners, replies).count { owner, reply in
                guard let reply, local.owners.contains(owner) else { return false }
                return reply == .accepted || reply == .acceptedWhileLocked
                    || reply.hasHigherVersion && accepted >= majority
            }
    }

    /// The number of acknowledgements that the level requires.
    private var needed: Int { local?.size ?? level.required(of: owners.count, under: rule) }

    private var majority: Int { quorum.size }

    package var rule: QuorumRule { quorum.rule }

    /// Whether the level is met without a majority of the owners.
    package var isWeak: Bool { level == .one || local != nil }

    /// Number of owners that hold the version or, once the write has taken effect, a newer one.
    package var acks: Int { replies.count { $0?.isAck == true } + overwrites() }

    /// Number of owners that have moved past a write that has taken effect, assuming that
    /// `additional` more owners accept it. Level ALL counts them.
    private func overwrites(_ additional: Int = 0) -> Int {
        // A committed write has its place in the order, whatever the replicas have stored.
        if kind == .committed { return replies.count { $0?.blockingVersion != nil } }
        let accepted = replies.count { $0 == .accepted } + additional
        // Without a majority, a newer version is a rejection and not an overwrite.
        guard accepted >= majority || isChosenByOldOwners(additional) else { return 0 }
        return replies.count { $0?.hasHigherVersion == true }
    }

    private mutating func finish(_ outcome: Outcome) -> Step {
        invariant(!isFinished, rule: "W4", "the write of \(version) gets a second outcome")
        isFinished = true
        switch outcome {
        case .written: break
        case .conflict(_, let isDefinite):
            invariant(
                !isDefinite || possibleHolders < quorum.size, rule: "W2",
                "\(version) counts as lost after the replies \(replies)")
            isAbandoned = true
        case .failed(let quorumFailure):
            invariant(
                !quorumFailure.isDefinite || possibleHolders == 0 && holders.isEmpty, rule: "W4",
                "\(version) counts as not applied after the replies \(replies)")
            isAbandoned = quorumFailure.isDefinite
        }
        return .finish(outcome)
    }

    /// Counts the replies to a write that is about to succeed, independently of `countedAcks`.
    private func assertLevelIsMet() {
        var accepted = 0
        var stored = 0
        var passed = 0
        var inZone = 0
        for (owner, reply) in zip(owners, replies) {
            guard let reply else { continue }
            if reply == .accepted { accepted += 1 }
            if reply.isAck { stored += 1 }
            if reply.blockingVersion != nil { passed += 1 }
            if reply.isAck, local?.owners.contains(owner) == true { inZone += 1 }
        }
        if kind == .committed {
            accepted += passed
            stored += passed
            passed = 0
        }
        invariant(stored > 0, rule: "W1", "no owner has stored \(version)")
        guard level != .one, inZone * 2 <= local?.owners.count ?? 0 else { return }
        if let oldOwnerCount, accepted + passed == owners.count {
            QuorumRule.majority.assertQuorum(
                accepted, of: oldOwnerCount, rule: "M8", "have accepted a write before a move")
        } else {
            rule.assertQuorum(accepted, of: owners.count, rule: "W1", "have accepted a write")
        }
        invariant(
            level != .all || accepted + passed == owners.count, rule: "W1",
            "\(version) is written at ALL after the replies \(replies)")
    }

    // MARK: Replicas that lack the write

    /// Owners that need a retransmission or a hint: those that have not replied or had a retryable
    /// failure and, until the write finishes, those that do not count yet. Empty once the write is
    /// abandoned.
    package var missing: [NodeID] {
        // The caller was told that the write has failed or lost, so no replica may get it now.
        guard !isAbandoned else { return [] }
        return owners.indices.filter { index in
            guard let reply = replies[index] else { return index != deferredLocalIndex }
            return reply.isRetryable || (reply.isAck && reply != .accepted && !isFinished)
        }.map { owners[$0] }
    }

    /// Owners that hold the version, or held it until a newer one arrived.
    package var holders: [NodeID] { selectOwners(byReply: { $0?.isAck ?? false }) }

    /// Owners that stored the version while recovering.
    package var recovering: [NodeID] { selectOwners(byReply: { $0 == .acceptedWhileRecovering }) }

    /// Owners at which the write waits for a Paxos promise.
    package var promised: [NodeID] { selectOwners(byReply: { $0?.awaitsPromise == true }) }

    /// Owners that had no capacity for the write. The caller retries them later, with backoff.
    package var overloadedOwners: [NodeID] { selectOwners(byReply: { $0 == .overloaded }) }

    private func selectOwners(byReply isIncluded: (Reply?) -> Bool) -> [NodeID] {
        owners.indices.filter { isIncluded(replies[$0]) }.map { owners[$0] }
    }

    /// Whether a reply or a delivery failure is recorded for this owner.
    package func hasReply(from owner: NodeID) -> Bool {
        owners.firstIndex(of: owner).map { replies[$0] != nil } ?? false
    }

    /// Whether the write has finished and no reply is outstanding.
    package var isDrained: Bool { isFinished && !replies.contains(nil) }

    /// Whether the write to the local replica is still deferred.
    package var isLocalWriteDeferred: Bool { deferredLocalIndex != nil }

    /// Whether another node holds this write while this node has yet to write its own replica.
    package var isLocalWritePending: Bool {
        deferredLocalIndex != nil && !isAbandoned && !holders.isEmpty
    }

    package mutating func recordRetransmission(to owner: NodeID) {
        wasRetransmitted = true
        if let index = owners.firstIndex(of: owner), replies[index] == .unreachable {
            replies[index] = .lost
        }
    }

    /// Returns the owners that have refused the conditional accept, and awaits their replies again.
    package mutating func takeRefusals() -> [NodeID] {
        let refused = owners.indices.filter { replies[$0] == .baseMismatch }
        for index in refused { replies[index] = nil }
        return refused.map { owners[$0] }
    }

    // MARK: Failure

    /// Fails an unfinished write because its deadline has passed or further waiting is pointless.
    package mutating func fail(_ reason: GrepvineError.Code = .timedOut) -> Step {
        isFinished ? .wait : finish(.failed(quorumFailure(reason)))
    }

    /// Number of owners that may still acknowledge the write. This includes recovering replicas,
    /// which can give a conclusive reply to a retransmission once they are in sync.
    private var pendingReplies: Int {
        replies.count {
            $0?.awaitsPromise ?? true || ($0 == .acceptedWhileRecovering && level != .one)
        }
    }

    /// Whether the level is met if all pending owners accept.
    private var mayStillSucceed: Bool { countedAcks(pendingReplies) >= needed }

    /// The most significant reason that the consistency level was not reached.
    private var failureCode: GrepvineError.Code {
        if replies.contains(where: { if case .notOwner? = $0 { true } else { false } }) {
            return .notOwner
        }
        if replies.contains(.overloaded) { return .overloaded }
        for case .refused(let reason)? in replies { return reason }
        return .unavailable
    }

    private func quorumFailure(_ code: GrepvineError.Code) -> QuorumFailure {
        let missing = owners.indices.filter { index in
            guard let reply = replies[index] else {
                return code == .timedOut && index != deferredLocalIndex
            }
            return reply.isFailure || (reply.isAck && reply != .accepted && level != .one)
        }
        let counted = local?.owners ?? owners
        return QuorumFailure(
            code: code, level: level, reached: min(countedAcks(), needed - 1), needed: needed,
            owners: counted.count, missing: missing.map { owners[$0] }.filter(counted.contains),
            isDefinite: isCertainlyAbsent, version: version, epoch: highestEpoch,
            outOfSpace: overloadedOwners)
    }

    // MARK: Absent and lost writes

    // A write is *absent* if no replica has it, so that the client hears "not applied" (rule W4). It
    // is *lost* if no read can return it, although a minority may have it, so that it can be written
    // again under a new version (rule W2).
    //
    // | predicate           | meaning                                                           |
    // |---------------------|-------------------------------------------------------------------|
    // | `isUnacceptedSoFar` | It was sent once, and no reply yet is an acceptance or is lost.   |
    // | `isAbsentFromPeers` | No reply of another node leaves it possible to hold the write.    |
    // | `isCertainlyAbsent` | Nobody has accepted it, and one of the two above is final.        |
    // | `isLost`            | Too many replicas never held it, or it is new and absent.         |
    // | `mayStillLose`      | Outstanding replies or a quorum read can still show `isLost`.     |
    // | `needsQuorumRead`   | No quorum can have it, but only a read can tell what replaced it. |

    /// Whether the version was sent to each owner only once and no reply so far accepted it or was
    /// lost. No replica can then have passed it on, even if a restarted replica cannot know what it
    /// held before.
    private var isUnacceptedSoFar: Bool {
        !wasRetransmitted && !mayHaveBeenApplied
            && !replies.contains { $0 == .lost || $0?.isAck ?? false }
    }

    /// Whether no replica on another node can hold this write's version, now or later. This node's
    /// own replica is ignored only while its write is deferred.
    private var isAbsentFromPeers: Bool {
        quorum.pastSize > 0
            && !replies.indices.contains { $0 != deferredLocalIndex && mayYetHold(replies[$0]) }
    }

    /// Whether no replica holds or will ever hold the version.
    package var isCertainlyAbsent: Bool {
        !mayHaveBeenApplied && (isUnacceptedSoFar && haveAllPeersReplied || isAbsentFromPeers)
    }

    /// Whether no quorum has held or will hold the version. A single node keeps no history, but
    /// the one owner to which a write was rerouted does.
    private var isLost: Bool {
        (owners.count > 1 || wasRerouted) && quorum.isNeverRead(rejections: definiteRejections)
            || kind == .new && isCertainlyAbsent
    }

    /// Whether outstanding replies or a quorum read can still show that the write has lost.
    private var mayStillLose: Bool {
        needsQuorumRead
            || !haveAllPeersReplied
                && (oldOwnerCount != nil || kind == .new && isUnacceptedSoFar
                    || quorum.wasNeverRead(rejections: definiteRejections + pendingReplies))
    }

    /// Whether a quorum read of the key must decide the write's outcome; pass its result to
    /// `receiveQuorumRead`. True if a replica rejected the version as too old, and too few in-sync
    /// replicas hold it or could still receive it for a quorum.
    package var needsQuorumRead: Bool {
        guard !isFinished, owners.count > 1, level != .one, blockingVersion != nil else {
            return false
        }
        let holders = replies.indices.filter { index in
            index != deferredLocalIndex && replies[index] != .acceptedWhileRecovering
                && !(replies[index]?.neverHeld ?? false)
        }
        return isAbsentFromPeers
            || quorum.wasNeverRead(
                holders: holders.count, earlierHolders: holders.count { $0 != newcomerIndex })
    }

    /// Decides the outcome from the version that a QUORUM read of the key returned.
    ///
    /// A replica that accepted the write while recovering may be in sync by now, and a client may
    /// have read the write there. In that case the step is `wait`, and the caller sends the write
    /// to the `missing` owners again.
    package mutating func receiveQuorumRead(_ current: GrepvineVersion) -> Step {
        // Replies have decided the write since the read began.
        guard needsQuorumRead else { return .wait }
        // A read repair has brought the write to a quorum.
        if current == version, level != .all { return finish(.written(version, acks: majority)) }
        // Until the local replica has replied, a read repair could still store the write there.
        guard current > version, deferredLocalIndex == nil else { return .wait }
        guard replies.contains(.acceptedWhileRecovering) else {
            return finish(.conflict(current, isDefinite: true))
        }
        supersedingVersion = current
        for index in replies.indices where replies[index] == .acceptedWhileRecovering {
            replies[index] = nil
        }
        return .wait
    }

    /// The highest version with which a replica superseded this write; `.zero` if there is none.
    package var newestSuperseding: GrepvineVersion {
        replies.reduce(.zero) { newestSuperseding, reply in
            guard case .superseded(let version)? = reply, !version.isUpperBound else {
                return newestSuperseding
            }
            return max(newestSuperseding, version)
        }
    }

    /// The highest version or horizon with which a replica has rejected the write.
    private var blockingVersion: GrepvineVersion? {
        kind == .committed ? nil : replies.lazy.compactMap { $0?.blockingVersion }.max()
    }

    /// Number of owners that never held this version and never will.
    private var definiteRejections: Int {
        replies.count { $0?.neverHeld ?? false }
            + (isLocalWriteDeferred && isAbsentFromPeers ? 1 : 0)
    }

    /// Whether every owner has replied, not counting this node while its own write is deferred. A
    /// rejection because of a Paxos promise is temporary and does not count as a reply.
    private var haveAllPeersReplied: Bool {
        replies.indices.allSatisfy {
            $0 == deferredLocalIndex || replies[$0] != nil && replies[$0] != .promised
        }
    }

    /// The number of owners that have accepted the write, or were sent it and have not replied.
    private var possibleHolders: Int {
        replies.indices.count {
            $0 != deferredLocalIndex
                && (replies[$0] == nil || replies[$0] == .accepted || replies[$0] == .lost)
        }
    }

    /// Whether a replica with this reply may hold the version now or later. A transient rejection
    /// applies only to one copy of the request; after a retransmission, another copy may have been
    /// accepted or may still be.
    private func mayYetHold(_ reply: Reply?) -> Bool {
        switch reply {
        case nil, .accepted, .acceptedWhileRecovering, .acceptedWhileLocked, .lost,
            .supersededMayHaveHeld:
            true
        case .notOwner, .overloaded, .promised, .refused: wasRetransmitted
        case .belowHorizon(_, let wasNeverHeld): !wasNeverHeld
        case .baseMismatch: mayHaveBeenApplied
        case .superseded, .unreachable: false
        }
    }

    // MARK: Changes of owners

    /// Restarts an unfinished write with the owners of a new epoch (rule M1). The caller sends
    /// the write to all of them. Earlier replies no longer count, but may have stored the version.
    ///
    /// - Parameter destination: The owner to which the partition is moving, if there is one.
    package mutating func reroute(
        to next: [NodeID], rule: QuorumRule, local: LocalQuorum? = nil, destination: NodeID? = nil
    ) {
        let beginsJointPhase =
            quorum.isUnchanged && self.rule == .majority && rule == .joint
            && Set(owners) == Set(next.filter { $0 != destination })
        let losesNewcomer = newcomerIndex.map { !next.contains(owners[$0]) } ?? false
        oldOwnerCount = beginsJointPhase ? owners.count : nil
        newcomerIndex = beginsJointPhase ? next.firstIndex { $0 == destination } : nil
        let deferred =
            next.count > 1 && local?.size != 1 ? deferredLocalIndex.map { owners[$0] } : nil
        let departed = owners.count { !next.contains($0) }
        quorum = quorum.rerouted(
            ownerCount: next.count, rule: rule, departed: departed,
            departedEarlierOwners: departed - (losesNewcomer ? 1 : 0))
        owners = next
        replies = Array(repeating: nil, count: next.count)
        self.local = local
        deferredLocalIndex = deferred.flatMap(next.firstIndex)
        mayHaveBeenApplied = true
        wasRetransmitted = true
        wasRerouted = true
        supersedingVersion = nil
    }

    /// Records that another coordinator may have sent this version in the previous epoch.
    package mutating func includePreviousEpoch() { quorum.includePreviousEpoch() }

    /// Whether a write from before the joint phase has taken effect without a joint quorum, assuming
    /// that `additional` more owners accept it (rule M8). A majority of the old owners intersects
    /// every quorum so far, and no later one can miss the write if all others have a newer version.
    private func isChosenByOldOwners(_ additional: Int = 0) -> Bool {
        guard let oldOwnerCount else { return false }
        let accepted = replies.indices.count { $0 != newcomerIndex && replies[$0] == .accepted }
        let covered = replies.count { $0 == .accepted || $0?.hasHigherVersion == true }
        return (accepted + additional) * 2 > oldOwnerCount && covered + additional >= owners.count
    }
}

extension WriteCoordinator.Reply {
    /// Whether the replica holds or has held the version.
    package var isAck: Bool {
        self == .accepted || self == .acceptedWhileRecovering || self == .acceptedWhileLocked
    }

    /// Whether the write must be sent again when a promise has ended, which may be its own.
    package var awaitsPromise: Bool {
        self == .promised || self == .acceptedWhileLocked || self == .baseMismatch
    }

    /// Whether the replica holds a higher version.
    var hasHigherVersion: Bool {
        switch self {
        case .superseded, .supersededMayHaveHeld: true
        default: false
        }
    }

    /// Whether the replica never held the version and never will.
    var neverHeld: Bool {
        switch self {
        case .superseded: true
        case .belowHorizon(_, let wasNeverHeld): wasNeverHeld
        default: false
        }
    }

    /// The version that a retry must exceed for this replica to accept it.
    var blockingVersion: GrepvineVersion? {
        switch self {
        case .superseded(let version), .supersededMayHaveHeld(let version): version
        case .belowHorizon(let clock, _): GrepvineVersion.upperBound(clock)
        default: nil
        }
    }

    var isRetryable: Bool { if case .notOwner = self { false } else { isFailure } }

    /// Whether the replica failed: it neither accepted the version nor rejected it as too old.
    var isFailure: Bool { !isAck && blockingVersion == nil }

    /// Whether this reply overrides an earlier one from the same replica. `accepted` is final.
    /// Other replies can still change, because messages are reordered and retransmitted. A delivery
    /// failure never overrides a conclusive reply.
    func replaces(_ earlier: Self?) -> Bool {
        switch (earlier, self) {
        case (nil, _): true
        case (.accepted, _): false
        case (_, .accepted): true
        case (_, .unreachable), (.baseMismatch, .lost): false
        case (_, .lost): earlier?.isRetryable ?? true
        case (.superseded(let known), .superseded(let other)): other > known
        case (.superseded, _), (.belowHorizon, .notOwner): false
        case (.supersededMayHaveHeld, .superseded), (.supersededMayHaveHeld, .belowHorizon): false
        default: true
        }
    }
}
