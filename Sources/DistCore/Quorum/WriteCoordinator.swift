/// State machine for one Dynamo-style quorum write (compare `riak_kv_put_core`). It returns the
/// next step after each reply. It keeps recording replies after it has finished, because late
/// replies determine which replicas need a retransmission or a hint.
///
/// A write is applied at most once (design decision 0030). It is retried under a new version only
/// when so many replicas have definitely rejected the first version that no read can have returned
/// it.
package struct WriteCoordinator: Sendable {
    package private(set) var owners: [NodeID]
    private var quorum: WriteQuorum
    package let level: Consistency
    /// The owners that count at LOCAL_QUORUM. Whether a retry is safe still depends on all owners.
    package private(set) var local: LocalQuorum?
    /// The version of the current attempt.
    package private(set) var version: Version
    package private(set) var versionSource: VersionSource
    package private(set) var attempts = 1
    /// The highest topology epoch in a `notOwner` rejection (rule P4).
    package private(set) var highestEpoch: UInt64?
    /// Each owner's reply to the current attempt; nil while it is outstanding.
    private var replies: [Reply?]
    private var phase = Phase.open
    /// Index of this node in `owners` while its local write is deferred. The local replica is
    /// written last, so that a write that all peers reject leaves no trace, and no read finds a
    /// version that is later replaced by a retry.
    private var deferredLocalIndex: Int?
    /// Whether any replica may hold the version of this or an earlier attempt (rule W4).
    private var mayHaveBeenApplied = false
    /// Whether this attempt was sent to a replica more than once, so that a rejection may not be
    /// final.
    private var wasRetransmitted = false
    /// Whether the caller was given a conflict or a definite failure. Nothing may be sent after
    /// that.
    private var isAbandoned = false
    /// The version above this write's that a quorum read of the key returned, saved while the write
    /// is sent again to replicas that were recovering.
    private var supersedingVersion: Version?

    /// Starts a write that is sent to all owners at once, except `deferredLocal`, which is written
    /// only at the `storeLocally` step.
    package init(
        owners: [NodeID], rule: QuorumRule = .majority, level: Consistency,
        local: LocalQuorum? = nil,
        version: Version, versionSource: VersionSource = .localClock, deferredLocal: NodeID? = nil
    ) {
        self.owners = owners
        quorum = WriteQuorum(ownerCount: owners.count, rule: rule)
        (self.level, self.local) = (level, local)
        self.version = version
        self.versionSource = versionSource
        deferredLocalIndex = deferredLocal.flatMap { owners.firstIndex(of: $0) }
        replies = Array(repeating: nil, count: owners.count)
    }

    /// Takes over a write that is already in flight, which `holders` have accepted and no replica
    /// has rejected. It was not sent to the `unreachable` owners.
    package init(
        owners: [NodeID], level: Consistency, version: Version,
        versionSource: VersionSource = .localClock, holders: [NodeID], unreachable: [NodeID] = [],
        deferredLocal: NodeID?, isFinished: Bool
    ) {
        self.init(owners: owners, level: level, version: version, deferredLocal: deferredLocal)
        self.versionSource = versionSource
        for index in owners.indices where unreachable.contains(owners[index]) {
            replies[index] = .unreachable
        }
        for index in owners.indices where holders.contains(owners[index]) {
            replies[index] = .accepted
            mayHaveBeenApplied = true
        }
        if isFinished { phase = .finished }
    }

    /// Handles a reply to the attempt with version `attempt`. Replies from non-owners, replies to
    /// earlier attempts and duplicates are not counted.
    package mutating func receive(_ reply: Reply, from owner: NodeID, attempt: Version) -> Step {
        guard let index = owners.firstIndex(of: owner) else { return .wait }
        if case .notOwner(let epoch) = reply { highestEpoch = max(epoch, highestEpoch ?? 0) }
        if reply == .accepted || reply == .acceptedWhileRecovering { mayHaveBeenApplied = true }
        guard attempt == version, reply.replaces(replies[index]) else { return .wait }
        replies[index] = reply
        if index == deferredLocalIndex { deferredLocalIndex = nil }
        return nextStep()
    }

    /// Restarts an unfinished attempt with the owners of a new epoch (rule M1). The caller sends
    /// the write to all of them. Earlier replies no longer count, but may have stored the version.
    package mutating func reroute(to next: [NodeID], rule: QuorumRule, local: LocalQuorum? = nil) {
        let deferred =
            next.count > 1 && local?.size != 1 ? deferredLocalIndex.map { owners[$0] } : nil
        let departed = owners.count { !next.contains($0) }
        quorum = quorum.rerouted(ownerCount: next.count, rule: rule, departed: departed)
        (owners, replies, self.local) = (next, Array(repeating: nil, count: next.count), local)
        deferredLocalIndex = deferred.flatMap(next.firstIndex)
        (mayHaveBeenApplied, wasRetransmitted, supersedingVersion) = (true, true, nil)
    }

    /// Records that another coordinator may have sent this version in the previous epoch.
    package mutating func includePreviousEpoch() { quorum.includePreviousEpoch() }

    /// Whether a quorum read of the key must decide the write's outcome; pass its result to
    /// `receiveQuorumRead`. True if a replica rejected the version as too old, and too few in-sync
    /// replicas hold it or could still receive it for a quorum. A new version needs the read only
    /// while owners change, when those replicas could form a quorum afterwards.
    package var needsQuorumRead: Bool {
        guard phase == .open, owners.count > 1, hasBlockingVersion else { return false }
        guard versionSource == .existing else {
            return quorum.wasNeverRead(rejections: definiteRejections) && !isNeverRead
        }
        return isAbsentFromPeers
            || replies.indices.count { index in
                index != deferredLocalIndex && replies[index] != .acceptedWhileRecovering
                    && !(replies[index]?.neverHeld ?? false)
            } < quorum.pastSize
    }

    /// Whether no replica on another node can hold this write's version, now or later. This node's
    /// own replica is ignored only while its write is deferred.
    private var isAbsentFromPeers: Bool {
        quorum.pastSize > 0
            && !replies.indices.contains { $0 != deferredLocalIndex && mayYetHold(replies[$0]) }
    }

    /// Decides a resent write's outcome from the version that a QUORUM read of the key returned. If
    /// this node has not yet written its own replica, that replica must never have held the write.
    ///
    /// A replica that accepted the write while recovering may be in sync by now, and a client may
    /// have read the write there. In that case the step is `wait`, and the caller sends the write
    /// to the `missing` owners again.
    package mutating func receiveQuorumRead(_ current: Version) -> Step {
        guard needsQuorumRead, current >= version else { return .wait }
        guard current > version else { return finish(.written(version, acks: majority)) }
        guard versionSource == .existing else {
            quorum.isOverwritten = true
            return nextStep()
        }
        guard deferredLocalIndex == nil, replies.contains(.acceptedWhileRecovering) else {
            return finish(.conflict(current, isDefinite: true))
        }
        supersedingVersion = current
        for index in replies.indices where replies[index] == .acceptedWhileRecovering {
            replies[index] = nil
        }
        return .wait
    }

    /// The highest version with which a replica superseded this write; `.zero` if there is none.
    package var newestSuperseding: Version {
        replies.reduce(.zero) { newestSuperseding, reply in
            guard case .superseded(let version)? = reply, !version.isUpperBound else {
                return newestSuperseding
            }
            return max(newestSuperseding, version)
        }
    }

    /// Fails an unfinished write because its deadline has passed or further waiting is pointless.
    package mutating func fail(_ reason: Failure.Code = .timedOut) -> Step {
        phase == .finished ? .wait : finish(.failed(quorumFailure(reason)))
    }

    package var rule: QuorumRule { quorum.rule }

    /// Whether the write to the local replica is still deferred.
    package var isLocalWriteDeferred: Bool { deferredLocalIndex != nil }

    /// Cancels a planned retry under a new version. The retry assumed that this node's replica
    /// never held the current version, but read repair has or may have stored it there. `reply` is
    /// that replica's reply.
    package mutating func cancelRetry(_ reply: Reply) -> Step {
        guard phase == .awaitingNewVersion, let index = deferredLocalIndex else { return .wait }
        phase = .open
        deferredLocalIndex = nil
        mayHaveBeenApplied = true
        replies[index] = reply
        return nextStep()
    }

    /// Records that the current attempt is being sent again to the `missing` owners.
    package mutating func recordRetransmission() { wasRetransmitted = true }

    /// Starts a new attempt with a version above the one in the `retry` step. The caller writes it
    /// to the local replica at once, so that this replica can never accept the earlier version.
    package mutating func startAttempt(version next: Version) {
        precondition(next > version, "new version \(next) is not above \(version)")
        guard phase == .awaitingNewVersion else { return }
        mayHaveBeenApplied = !isCertainlyAbsent
        version = next
        versionSource = .aboveQuorum
        attempts += 1
        quorum = WriteQuorum(ownerCount: owners.count, rule: rule)
        wasRetransmitted = false
        supersedingVersion = nil
        deferredLocalIndex = nil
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
    package var acks: Int { replies.count { $0.map { $0.isAck || isOverwrite($0) } ?? false } }

    /// Whether the replica holds a version that counts as having overwritten this write.
    private func isOverwrite(_ reply: Reply) -> Bool {
        isAcceptedByMajority
            ? reply.hasHigherVersion : reply.hasNewerPlainWrite && versionSource == .aboveQuorum
    }

    /// Whether the write has finished and no reply is outstanding.
    package var isDrained: Bool { phase == .finished && !replies.contains(nil) }

    /// Owners that need a retransmission or a hint: those that have not replied or had a retryable
    /// failure and, until the write finishes, those that are recovering. Empty once the write is
    /// abandoned.
    package var missing: [NodeID] {
        guard !isAbandoned else { return [] }
        return owners.indices.filter { index in
            guard let reply = replies[index] else { return index != deferredLocalIndex }
            return reply.isRetryable || (reply == .acceptedWhileRecovering && phase == .open)
        }.map { owners[$0] }
    }

    /// Whether another node holds this write while this node has yet to write its own replica.
    package var isLocalWritePending: Bool {
        deferredLocalIndex != nil && !isAbandoned && !holders.isEmpty
    }

    /// Owners that stored the version while recovering.
    package var recovering: [NodeID] {
        owners.indices.filter { replies[$0] == .acceptedWhileRecovering }.map { owners[$0] }
    }

    /// Owners that rejected the write because of a Paxos promise on the key.
    package var promised: [NodeID] {
        owners.indices.filter { replies[$0] == .promised }.map { owners[$0] }
    }

    /// Owners that had no capacity for the write. The caller retries them later, with backoff.
    package var overloadedOwners: [NodeID] {
        owners.indices.filter { replies[$0] == .overloaded }.map { owners[$0] }
    }

    /// Whether a reply or a delivery failure is recorded for this owner in the current attempt.
    package func hasReply(from owner: NodeID) -> Bool {
        owners.firstIndex(of: owner).map { replies[$0] != nil } ?? false
    }

    private var needed: Int { local?.size ?? level.required(of: owners.count, under: rule) }
    private var majority: Int { quorum.size }
    private var isNeverRead: Bool { quorum.isNeverRead(rejections: definiteRejections) }

    /// Whether a majority accepted the version, so that every later quorum intersects it.
    private var isAcceptedByMajority: Bool { replies.count { $0 == .accepted } >= majority }

    /// Number of acknowledgements that count towards the level, assuming that `additional` more
    /// owners accept.
    private func countedAcks(_ additional: Int = 0) -> Int {
        if let local {
            let counted = zip(owners, replies).compactMap { local.owners.contains($0) ? $1 : nil }
            return counted.count { $0 == .accepted || isOverwrite($0) } + additional
        }
        if level == .one, versionSource != .aboveQuorum {
            return replies.count { $0?.isAck ?? false } + additional
        }
        let acceptedCount =
            replies.count { $0 == .accepted || (level == .one && $0 == .acceptedWhileRecovering) }
            + additional
        // Once a majority has accepted the write, owners that hold a higher version may count too.
        // Level ALL needs this.
        if acceptedCount >= majority {
            guard level == .all || versionSource == .aboveQuorum else { return acceptedCount }
            return acceptedCount + replies.count { $0?.hasHigherVersion ?? false }
        }
        return versionSource == .aboveQuorum
            ? acceptedCount + replies.count { $0?.hasNewerPlainWrite ?? false } : acceptedCount
    }

    private mutating func nextStep() -> Step {
        guard phase == .open else { return .wait }
        if countedAcks() >= needed { return finish(.written(version, acks: acks)) }
        if deferredLocalIndex != nil, countedAcks(1) >= min(needed, majority) {
            deferredLocalIndex = nil
            return .storeLocally
        }
        if let supersedingVersion, needsQuorumRead {
            return finish(.conflict(supersedingVersion, isDefinite: true))
        }
        if let blockingVersion, canRetryWithNewVersion {
            phase = .awaitingNewVersion
            return .retry(above: max(blockingVersion, version))
        }
        return mayStillSucceed ? .wait : finish(failureOutcome)
    }

    /// Number of owners that may still acknowledge this attempt. This includes recovering replicas,
    /// which can give a conclusive reply to a retransmission once they are in sync.
    private var pendingReplies: Int {
        replies.count {
            $0 == nil || $0 == .promised || ($0 == .acceptedWhileRecovering && level != .one)
        }
    }

    /// Number of owners that never held this version and never will.
    private var definiteRejections: Int {
        replies.count { $0?.neverHeld ?? false } + (willSkipLocalWrite ? 1 : 0)
    }

    /// Whether this node's replica, not yet written, will never hold this version. A retry under a
    /// new version is stored here at once, which shuts out the old one. A write resent under its
    /// original version could still arrive by read repair from a peer that holds it.
    private var willSkipLocalWrite: Bool {
        deferredLocalIndex != nil && (versionSource != .existing || isAbsentFromPeers)
    }

    private var hasBlockingVersion: Bool { replies.contains { $0?.blockingVersion != nil } }

    /// Whether a retry under a higher version is safe and useful: no quorum has held or will hold
    /// this version, and enough owners are available to reach the level.
    private var canRetryWithNewVersion: Bool {
        guard versionSource != .existing else { return false }
        let others = replies.count { reply in
            guard let reply, reply != .promised else { return true }
            return reply.isAck || reply.blockingVersion != nil
        }
        guard others >= needed else { return false }
        if versionSource == .aboveQuorum,
            countedAcks(pendingReplies) >= needed
                || replies.contains(where: { $0?.isUncertain ?? false })
        {
            return false
        }
        if isNeverRead || isUnacceptedSoFar && haveAllPeersReplied {
            return true
        }
        return level == .one && pendingReplies == 0 && countedAcks() < needed
    }

    /// Whether the version was sent to each owner only once and no reply so far accepted it or was
    /// lost. No replica can then have passed it on, even if a restarted replica cannot know what it
    /// held before.
    private var isUnacceptedSoFar: Bool {
        !wasRetransmitted && !mayHaveBeenApplied
            && !replies.contains { $0 == .lost || $0?.isAck ?? false }
    }

    /// Whether every owner has replied, not counting this node while its own write is deferred. A
    /// rejection because of a Paxos promise is temporary and does not count as a reply.
    private var haveAllPeersReplied: Bool {
        replies.indices.allSatisfy {
            $0 == deferredLocalIndex || replies[$0] != nil && replies[$0] != .promised
        }
    }

    /// Whether outstanding replies or a quorum read can still lead to success or a safe retry.
    private var mayStillSucceed: Bool {
        if needsQuorumRead { return !isNeverRead }
        guard pendingReplies > 0 else { return false }
        if countedAcks(pendingReplies) >= needed { return true }
        return versionSource != .existing && hasBlockingVersion
            && (isUnacceptedSoFar
                || quorum.wasNeverRead(rejections: definiteRejections + pendingReplies))
    }

    /// The version that a retry must exceed for all owners to accept it. Newer blind writes (such
    /// as SET) are ignored if this write's version was already chosen above those of a majority; a
    /// replica's tombstone purge horizon never is.
    private var blockingVersion: Version? {
        replies.compactMap { reply in
            guard let reply, versionSource != .aboveQuorum || !reply.hasNewerPlainWrite else {
                return nil
            }
            return reply.blockingVersion
        }.max()
    }

    private var failureOutcome: Outcome {
        if versionSource == .existing, let blockingVersion {
            // A sole owner does not remember which versions it held, so its rejection is not
            // definite.
            let isDefinite = owners.count > 1 && isNeverRead
            return .conflict(blockingVersion, isDefinite: isDefinite)
        }
        return .failed(quorumFailure(failureCode))
    }

    private mutating func finish(_ outcome: Outcome) -> Step {
        phase = .finished
        switch outcome {
        case .written: break
        case .conflict: isAbandoned = true
        case .failed(let quorumFailure): isAbandoned = quorumFailure.isDefinite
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
        return blockingVersion == nil ? .unavailable : .conflict
    }

    /// Whether no replica holds or will ever hold the version of this or an earlier attempt.
    package var isCertainlyAbsent: Bool {
        !mayHaveBeenApplied
            && (isUnacceptedSoFar && haveAllPeersReplied || isAbsentFromPeers)
    }

    private func quorumFailure(_ code: Failure.Code) -> QuorumFailure {
        let missing = owners.indices.filter { index in
            guard let reply = replies[index] else {
                return code == .timedOut && index != deferredLocalIndex
            }
            return reply.isFailure || (reply == .acceptedWhileRecovering && level != .one)
        }
        let counted = local?.owners ?? owners
        return QuorumFailure(
            code: code, level: level, reached: min(countedAcks(), needed - 1), needed: needed,
            owners: counted.count, missing: missing.map { owners[$0] }.filter(counted.contains),
            isDefinite: isCertainlyAbsent, version: version, epoch: highestEpoch,
            outOfSpace: overloadedOwners)
    }

    /// Whether a replica with this reply may hold the version now or later. A transient rejection
    /// applies only to one copy of the request; after a retransmission, another copy may have been
    /// accepted or may still be.
    private func mayYetHold(_ reply: Reply?) -> Bool {
        switch reply {
        case nil, .accepted, .acceptedWhileRecovering, .lost, .supersededMayHaveHeld: true
        // The replica checks that it lacks the version before it replies with a conflict.
        case .refused(.conflict): false
        case .notOwner, .overloaded, .promised, .refused: wasRetransmitted
        case .belowHorizon(_, let wasNeverHeld): !wasNeverHeld
        case .superseded, .unreachable: false
        }
    }
}
