/// State machine for one Dynamo-style quorum read (compare `riak_kv_get_core`). It requests the
/// value from one replica and only versions from the others (rule R1), and fetches the newest value
/// if they differ. Above level ONE it completes read repair before replying (rule R2), so reads
/// are monotonic.
///
/// A `QuorumRead` creates it when the replicas do not simply agree.
package struct ReadCoordinator: Sendable {
    /// The action that the caller must take next.
    package enum Step: Hashable, Sendable {
        case wait
        case send([ReplicaRequest])
        /// Send the reply's record to these replicas, and report each result with
        /// `repairCompleted`.
        case readRepair(ReplicaReadReply, to: [NodeID])
        /// The newest record is below the purge horizon of other replicas, so only anti-entropy can
        /// copy it there (rule T3). Call `abortOnConflict` when it is time to read again.
        case reconcile
        case finish(Outcome)
    }

    /// A read request to send to one replica.
    package struct ReplicaRequest: Hashable, Sendable {
        package let owner: NodeID
        /// True to request the full record, false for only its version and state.
        package let wantsValue: Bool
    }

    /// The final result of the read.
    package enum Outcome: Hashable, Sendable {
        case value(Record)
        case absent
        case tombstone(GrepvineVersion)
        case expired(GrepvineVersion)
        /// The key has no value: a replica evicted data up to this version. Other replicas may
        /// still hold it briefly.
        case evicted(GrepvineVersion)
        indirect case failed(QuorumFailure)

        /// The version of the value, tombstone or expired value; nil for other outcomes.
        package var version: GrepvineVersion? {
            switch self {
            case .value(let record): record.version
            case .tombstone(let version), .expired(let version): version
            case .absent, .evicted, .failed: nil
            }
        }

        /// The live value; nil for other outcomes.
        package var liveRecord: Record? {
            switch self {
            case .value(let record): record
            case .absent, .tombstone, .expired, .evicted, .failed: nil
            }
        }
    }

    /// The reason that a replica returned no result.
    package enum ReplicaFailure: Hashable, Sendable {
        case unreachable
        case overloaded
        case notOwner(epoch: UInt64)
        case refused(GrepvineError.Code)
    }

    /// The result of sending read repair to one replica.
    package enum RepairResult: Hashable, Sendable {
        /// The replica holds the version, or held it until a newer one arrived.
        case held
        /// The replica never held the version, because it has this newer one. An upper bound
        /// stands for the replica's purge horizon or eviction floor.
        case superseded(GrepvineVersion)
        /// The replica rejected the repair: it promised the key to a Paxos ballot above this
        /// read's.
        case promised
        case failed
    }

    /// The progress of this read at one replica.
    struct ReplicaState {
        var wasQueried = false
        var awaits = AwaitedReply.nothing
        var reply: ReplicaReadReply?
        var failure: ReplicaFailure?
        var repairState = RepairState.none
        /// The version whose repair the replica has rejected as too old.
        var tooOld: GrepvineVersion?
    }

    /// The kind of reply that is outstanding from a replica.
    enum AwaitedReply {
        case nothing, version, value
    }

    /// The progress of read repair at one replica.
    enum RepairState {
        case none, waiting, done, failed
    }

    /// The stage of the read. While it is reconciling, it waits for anti-entropy.
    enum Phase: Equatable {
        case collecting
        case repairing(ReplicaReadReply)
        case reconciling
        case finished
    }

    /// The key's preference list: its owners, most preferred first.
    package let owners: [NodeID]
    package let rule: QuorumRule
    package let level: GrepvineConsistency
    /// The number of replies that the level requires.
    let needed: Int
    /// The number of leading `owners` that count towards the level. At LOCAL_QUORUM the owners in
    /// other zones follow them, and are queried only for the version `atLeast`.
    private let voterCount: Int
    /// The minimum acceptable version, which the client has already read or written (rule R4).
    package let atLeast: GrepvineVersion
    /// The highest topology epoch in a `notOwner` rejection (rule P4).
    package private(set) var highestEpoch: UInt64?
    /// The newest reply that needs no further fetch: it includes the record, or has no value.
    private var newestComplete: ReplicaReadReply?
    var replicas: [ReplicaState]
    private var phase = Phase.collecting

    package init(
        owners: [NodeID], rule: QuorumRule = .majority, level: GrepvineConsistency,
        local: LocalQuorum? = nil,
        atLeast: GrepvineVersion = .zero
    ) {
        if let voters = local?.owners {
            self.owners = owners.filter(voters.contains) + owners.filter { !voters.contains($0) }
        } else {
            self.owners = owners
        }
        voterCount = local?.owners.count ?? owners.count
        needed = local?.size ?? level.required(of: owners.count, under: rule)
        self.rule = rule
        self.level = level
        self.atLeast = atLeast
        replicas = Array(repeating: ReplicaState(), count: owners.count)
    }

    // MARK: Replicas that agree

    /// Returns the initial requests, one for each reply that the consistency level needs.
    package mutating func start() -> [ReplicaRequest] {
        (0..<min(needed, owners.count)).map { makeRequest($0, wantsValue: $0 == 0) }
    }

    mutating func makeRequest(_ index: Int, wantsValue: Bool) -> ReplicaRequest {
        replicas[index].wasQueried = true
        replicas[index].awaits = wantsValue ? .value : .version
        return ReplicaRequest(owner: owners[index], wantsValue: wantsValue)
    }

    /// The requests that have neither a reply nor a failure yet.
    package var outstanding: [ReplicaRequest] {
        zip(owners, replicas).filter { $1.awaits != .nothing }.map {
            ReplicaRequest(owner: $0, wantsValue: $1.awaits == .value)
        }
    }

    /// Handles a reply. One from a node that is not an owner is ignored.
    package mutating func receive(_ reply: ReplicaReadReply, from owner: NodeID) -> Step {
        guard let index = owners.firstIndex(of: owner) else { return .wait }
        recordReply(reply, at: index)
        return nextStep()
    }

    private mutating func recordReply(_ reply: ReplicaReadReply, at index: Int) {
        if reply.isComplete, newestComplete.map({ reply.version > $0.version }) ?? true {
            newestComplete = reply
        }
        if let known = replicas[index].reply {
            // Ignore a duplicate version-only reply while the value is outstanding.
            if replicas[index].awaits == .value, !reply.isComplete,
                reply.version == known.version
            {
                return
            }
            // Ignore a late, older reply: only a requested reply may lower the known version.
            if replicas[index].awaits == .nothing, reply.version < known.version { return }
        }
        let wasRecovering = replicas[index].reply?.isRecovering ?? false
        replicas[index].awaits = .nothing
        replicas[index].failure = nil
        replicas[index].reply = reply
        replicas[index].reply?.status.isRecovering = wasRecovering || reply.isRecovering
    }

    /// Decides what the replies so far allow.
    mutating func nextStep() -> Step {
        switch phase {
        case .reconciling, .finished: .wait
        case .repairing(let reply): nextRepairStep(reply)
        case .collecting:
            if validReplies < needed {
                requestMoreReplies()
            } else if lacksMinVersion {
                requestMinVersion()
            } else {
                resolve()
            }
        }
    }

    /// Resolves a read that has enough replies: picks the newest version, fetches its value if
    /// necessary, repairs stale replicas and returns the result.
    private mutating func resolve() -> Step {
        assertLevel(
            isMetBy: voters.count { $0.reply?.isRecovering == false }, rule: "R5",
            "have replied in sync")
        let highestVersion = highestVersion
        // No replica has the key, or the owners have agreed that it is deleted (rule T4).
        if highestVersion.clock <= stablePoint { return finish(.absent) }
        // The newest version is on a replica that was asked only for its version.
        guard let best = newestComplete, best.version >= highestVersion else {
            return fetch(highestVersion)
        }
        return confirm(best)
    }

    /// Returns the newest reply if enough replicas have its version, and otherwise repairs them.
    private mutating func confirm(_ best: ReplicaReadReply) -> Step {
        let stale = voters.indices.filter { index in
            replicas[index].countsTowardsQuorum && replicas[index].holds(olderThan: best.version)
        }
        let holders = voters.count { $0.countsTowardsQuorum && $0.reply?.version == best.version }
        // A quorum has the version, so every later quorum read finds it. Level ONE promises no such
        // thing, and absence cannot be repaired.
        guard level != .one, best.isStoredRecord, holders < needed else {
            return finish(outcome(best))
        }
        phase = .repairing(best)
        for index in replicas.indices { replicas[index].repairState = .none }
        return startRepair(best, to: stale)
    }

    private func outcome(_ reply: ReplicaReadReply) -> Outcome {
        invariant(
            phase != .collecting
                || !replicas.contains { $0.reply?.version ?? .zero > reply.version }, rule: "R1",
            "a read returns \(reply.version), although an owner has \(highestVersion)")
        if level != .one, reply.isStoredRecord {
            let holders = voters.count {
                $0.repairState == .done
                    || $0.reply?.isRecovering == false && $0.reply?.version == reply.version
            }
            assertLevel(isMetBy: holders, rule: "R2", "hold the version that a read returns")
        }
        return reply.status.outcome(with: reply.record)
    }

    mutating func finish(_ outcome: Outcome) -> Step {
        invariant(phase != .finished, "a read gets a second outcome")
        invariant(
            mayBeStale || needed * 2 > owners.count, rule: "R4",
            "a read of \(needed) of \(owners.count) owners is not marked as possibly stale")
        phase = .finished
        return .finish(outcome)
    }

    /// The replicas that count towards the level.
    var voters: ArraySlice<ReplicaState> { replicas[..<voterCount] }

    /// Number of replies that count towards the level: one per replica, excluding recovering
    /// replicas (rule R5).
    private var validReplies: Int { voters.count { $0.countsTowardsQuorum } }

    /// The highest version that any replica reported; `.zero` if none did.
    package var highestVersion: GrepvineVersion {
        replicas.reduce(.zero) { max($0, $1.reply?.version ?? .zero) }
    }

    /// Whether the read needed no majority of all owners, so that a replica that was not queried
    /// may hold a newer version (rule R4).
    package var mayBeStale: Bool { level == .one && owners.count > 1 || voterCount < owners.count }

    private func assertLevel(
        isMetBy count: Int, rule label: StaticString, _ what: StaticString, line: UInt = #line
    ) {
        guard level != .one else {
            return invariant(count > 0, rule: label, "no owners \(what)", line: line)
        }
        let rule = voterCount < owners.count ? .majority : rule
        rule.assertQuorum(count, of: voterCount, rule: label, what, line: line)
    }

    // MARK: Replicas that differ

    /// Requests the value from the most preferred replica that holds `version`.
    private mutating func fetch(_ version: GrepvineVersion) -> Step {
        let sources = replicas.indices.filter { replicas[$0].reply?.version == version }
        // The value is already on its way.
        if sources.contains(where: { replicas[$0].awaits == .value }) { return .wait }
        guard let source = sources.first else {
            invariantFailure(rule: "R1", "no owner has reported \(version)")
        }
        return .send([makeRequest(source, wantsValue: true)])
    }

    mutating func startRepair(_ reply: ReplicaReadReply, to indexes: [Int]) -> Step {
        for index in indexes { replicas[index].repairState = .waiting }
        return .readRepair(reply, to: indexes.map { owners[$0] })
    }

    /// Handles the result of sending read repair to a replica, which counts towards the consistency
    /// level only if it held the version. If it already had a newer version instead, the read must
    /// not return the older one (rule W2) and resumes collecting replies.
    package mutating func repairCompleted(
        _ version: GrepvineVersion, on owner: NodeID, _ result: RepairResult
    ) -> Step {
        // The read has moved on to another version, or has finished.
        guard case .repairing(let reply) = phase, reply.version == version,
            let index = owners.firstIndex(of: owner), replicas[index].repairState == .waiting
        else { return .wait }
        switch result {
        case .held: replicas[index].repairState = .done
        case .failed: replicas[index].repairState = .failed
        case .promised: return finish(.failed(quorumFailure(.conflict)))
        // The replica was read again after its first rejection, and had neither purged nor evicted
        // the version. It goes on serving an older one.
        case .superseded(let newer) where newer.isUpperBound && replicas[index].tooOld == version:
            replicas[index].repairState = .failed
        case .superseded(let newer):
            if newer.isUpperBound { replicas[index].tooOld = version }
            let isRecovering = replicas[index].reply?.isRecovering ?? false
            replicas[index].reply = ReplicaReadReply(
                version: newer, state: .value, isRecovering: isRecovering)
            phase = .collecting
        }
        return nextStep()
    }

    /// Decides the next step of blocking read repair. The read finishes only when enough in-sync
    /// replicas for its level have held the version. Every later quorum read then intersects them,
    /// and the writer can no longer retry the write under a new version.
    private mutating func nextRepairStep(_ reply: ReplicaReadReply) -> Step {
        let version = reply.version
        let holders = voters.count {
            $0.repairState == .done || $0.countsTowardsQuorum && $0.reply?.version == version
        }
        if holders >= needed { return finish(outcome(reply)) }
        let pending = replicas.count { $0.repairState == .waiting && $0.reply?.version != version }
        let shortage = needed - holders - pending
        // Enough requests are in flight.
        guard shortage > 0 else { return .wait }
        let next = voters.indices.filter { replicas[$0].canRepair(version) }
        guard next.count >= shortage else {
            let behind = voters.count { $0.repairState == .failed && $0.tooOld == version }
            // Even anti-entropy could not bring the version to enough replicas.
            guard next.count + behind >= shortage else {
                return finish(.failed(quorumFailure(.unavailable)))
            }
            phase = .reconciling
            return .reconcile
        }
        return startRepair(reply, to: Array(next.prefix(shortage)))
    }

    /// Asynchronous read repair for a finished read: the newest complete reply and the replicas
    /// known to hold an older version (rule R2). The caller sends it after replying to the client.
    /// Late replies can add replicas.
    package var backgroundRepairs: (reply: ReplicaReadReply, owners: [NodeID])? {
        guard phase == .finished, let best = newestComplete, best.isStoredRecord,
            best.version.clock > stablePoint
        else { return nil }
        let staleOwners = replicas.indices.filter { index in
            guard let reply = replicas[index].reply else { return false }
            return reply.version < best.version && replicas[index].repairState != .done
        }
        return staleOwners.isEmpty ? nil : (best, staleOwners.map { owners[$0] })
    }

    /// The latest timestamp up to which all owners agreed on the data, as reported by in-sync
    /// replicas that lack the key. Versions at or below it were deleted and their tombstones purged
    /// (rule T4), although a replica that has just lost its data may still report one.
    package var stablePoint: HybridTimestamp {
        var stablePoint = HybridTimestamp(rawValue: 0)
        for view in replicas where view.countsTowardsQuorum {
            if let reply = view.reply { stablePoint = max(stablePoint, reply.stablePoint) }
        }
        return stablePoint
    }

    /// The timestamp up to which every replica that counted rejects writes, as far as the replies
    /// show. Any write that a quorum accepts after a quorum read has a later one.
    package var lowestStablePoint: HybridTimestamp {
        replicas.filter(\.countsTowardsQuorum).compactMap { $0.reply?.stablePoint }.min()
            ?? HybridTimestamp(rawValue: 0)
    }

    /// Whether no replica has yet reported the version `atLeast`, a newer one, or its deletion.
    private var lacksMinVersion: Bool {
        atLeast > .zero && !replicas.contains { $0.holds(atLeast: atLeast) }
            && atLeast.clock > stablePoint
    }

    /// Queries all remaining replicas for the version `atLeast`. If no replica holds a record, the
    /// key is reported as gone. If only older versions exist, the read fails as stale.
    private mutating func requestMinVersion() -> Step {
        let next = replicas.indices.filter { !replicas[$0].wasQueried }
        if !next.isEmpty { return .send(next.map { makeRequest($0, wantsValue: true) }) }
        if replicas.contains(where: { $0.awaits != .nothing }) { return .wait }
        let isGone = replicas.allSatisfy {
            $0.countsTowardsQuorum && $0.reply?.isStoredRecord == false
        }
        return isGone ? resolve() : finish(.failed(quorumFailure(.stale)))
    }

    // MARK: Replicas that fail or are slow

    /// Handles a replica that has returned no result.
    package mutating func receiveFailure(_ failure: ReplicaFailure, from owner: NodeID) -> Step {
        if case .notOwner(let epoch) = failure { highestEpoch = max(epoch, highestEpoch ?? 0) }
        // A failure does not undo a reply that has arrived.
        guard let index = owners.firstIndex(of: owner), replicas[index].awaits != .nothing
        else { return .wait }
        // Discard the version of a replica that fails before sending its value. The quorum must
        // then be reached without it, so the other replies include every acknowledged write.
        replicas[index].awaits = .nothing
        replicas[index].reply = nil
        replicas[index].failure = failure
        return nextStep()
    }

    /// Queries further replicas in place of those that failed or are recovering.
    private mutating func requestMoreReplies() -> Step {
        let pending = voters.count { $0.reply == nil && $0.awaits != .nothing }
        let shortage = needed - validReplies - pending
        // Enough requests are in flight.
        guard shortage > 0 else { return .wait }
        let next = voters.indices.filter { !replicas[$0].wasQueried }.prefix(shortage)
        // Too few replicas are left to reach the level.
        guard next.count == shortage else { return finish(.failed(quorumFailure(failureCode))) }
        var wantsValue = newestComplete == nil && !replicas.contains { $0.awaits == .value }
        return .send(
            next.map { index in
                defer { wantsValue = false }
                return makeRequest(index, wantsValue: wantsValue)
            })
    }

    /// Whether the read is still collecting replies and has a replica left to query.
    package var canHedge: Bool { phase == .collecting && voters.contains { !$0.wasQueried } }

    /// Returns a hedged request to the next replica when a reply is late (rule R3); nil if all
    /// replicas were queried.
    package mutating func hedge() -> ReplicaRequest? {
        guard phase == .collecting, let index = voters.firstIndex(where: { !$0.wasQueried })
        else { return nil }
        return makeRequest(index, wantsValue: newestComplete == nil)
    }

    /// Sends the read repair to one more replica when an acknowledgement is late.
    package mutating func hedgeRepair() -> Step {
        guard case .repairing(let reply) = phase,
            let index = voters.firstIndex(where: { $0.canRepair(reply.version) })
        else { return .wait }
        return startRepair(reply, to: [index])
    }

    /// Fails a Paxos proposer's read with a conflict if a replica has promised the key to another
    /// ballot. Called when the replica queried in its place is slow, so that the proposer can
    /// retry. A read that waits for anti-entropy ends in the same way.
    package mutating func abortOnConflict() -> Step {
        let isRefused = replicas.contains { $0.failure == .refused(.conflict) }
        guard phase == .reconciling || phase == .collecting && isRefused else { return .wait }
        return finish(.failed(quorumFailure(.conflict)))
    }

    /// Fails an unfinished read because its deadline has passed.
    package mutating func timeOut() -> Step {
        phase == .finished ? .wait : finish(.failed(quorumFailure(.timedOut)))
    }

    private var failureCode: GrepvineError.Code {
        let failures = replicas.compactMap(\.failure)
        if failures.contains(where: { if case .notOwner = $0 { true } else { false } }) {
            return .notOwner
        }
        if failures.contains(.overloaded) { return .overloaded }
        for case .refused(let reason) in failures { return reason }
        return .unavailable
    }

    /// Describes the failed read. A read never introduces new data, so its failure is always
    /// definite.
    func quorumFailure(_ code: GrepvineError.Code) -> QuorumFailure {
        let isLate: (ReplicaState) -> Bool = { view in
            if case .repairing(let reply) = phase {
                return view.repairState != .done && !view.holds(atLeast: reply.version)
            }
            return code == .timedOut && view.awaits != .nothing
        }
        let counted = code == .stale ? replicas.indices : voters.indices
        let missing = counted.filter { replicas[$0].isUnusable || isLate(replicas[$0]) }
        return QuorumFailure(
            code: code, level: level, reached: validReplies,
            needed: needed, owners: voterCount, missing: missing.map { owners[$0] },
            isDefinite: true, epoch: highestEpoch)
    }
}

extension ReadCoordinator.ReplicaState {
    var isUnusable: Bool { failure != nil || reply?.isRecovering ?? false }

    /// Whether the replica is a candidate for read repair: it lacks `version`, has not failed, and
    /// has not been sent a repair.
    func canRepair(_ version: GrepvineVersion) -> Bool {
        repairState == .none && reply?.version != version && failure == nil
    }

    var countsTowardsQuorum: Bool { reply.map { !$0.isRecovering } ?? false }

    func holds(atLeast version: GrepvineVersion) -> Bool {
        reply.map { $0.version >= version } ?? false
    }

    func holds(olderThan version: GrepvineVersion) -> Bool {
        reply.map { $0.version < version } ?? false
    }
}
