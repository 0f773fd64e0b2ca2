/// State machine for one Dynamo-style quorum read (compare `riak_kv_get_core`). It requests the
/// value from one replica and only versions from the others (rule R1), and fetches the newest value
/// if they differ. Above level ONE it completes read repair before replying (rule R2), so reads
/// are monotonic.
package struct ReadCoordinator: Sendable {
    /// A read request to send to one replica.
    package struct ReplicaRequest: Hashable, Sendable {
        package let owner: NodeID
        /// True to request the full record, false for only its version and state.
        package let wantsValue: Bool

        package init(owner: NodeID, wantsValue: Bool) {
            self.owner = owner
            self.wantsValue = wantsValue
        }
    }

    /// The reason that a replica returned no result.
    package enum ReplicaFailure: Hashable, Sendable {
        case unreachable
        case overloaded
        case notOwner(epoch: UInt64)
        case refused(Failure.Code)
    }

    /// The action that the caller must take next.
    package enum Step: Hashable, Sendable {
        case wait
        case send([ReplicaRequest])
        /// Send the reply's record to these replicas, and report each result with
        /// `repairCompleted`.
        case readRepair(ReplicaReadReply, to: [NodeID])
        case finish(Outcome)
    }

    /// The final result of the read.
    package enum Outcome: Hashable, Sendable {
        case value(Record)
        case absent
        case tombstone(Version)
        case expired(Version)
        /// The key has no value: a replica evicted data up to this version. Other replicas may
        /// still hold it briefly.
        case evicted(Version)
        case failed(QuorumFailure)

        /// The version of the value, tombstone or expired value; nil for other outcomes.
        package var version: Version? {
            switch self {
            case .value(let record): record.version
            case .tombstone(let version), .expired(let version): version
            case .absent, .evicted, .failed: nil
            }
        }
    }

    /// The key's preference list: its owners, most preferred first.
    package let owners: [NodeID]
    package let rule: QuorumRule
    package let level: Consistency
    /// The number of replies that the level requires.
    let needed: Int
    /// The number of leading `owners` that count towards the level. At LOCAL_QUORUM the owners in
    /// other zones follow them, and are queried only for the version `atLeast`.
    let voterCount: Int
    /// The minimum acceptable version, which the client has already read or written (rule R4).
    package let atLeast: Version
    /// The highest topology epoch in a `notOwner` rejection (rule P4).
    package private(set) var highestEpoch: UInt64?
    /// The newest reply that needs no further fetch: it includes the record, or has no value.
    var newestComplete: ReplicaReadReply?
    var replicas: [ReplicaState]
    var phase = Phase.collecting

    /// The progress of this read at one replica.
    struct ReplicaState {
        var wasQueried = false
        var awaits = AwaitedReply.nothing
        var reply: ReplicaReadReply?
        var failure: ReplicaFailure?
        var repairState = RepairState.none
        /// The version whose repair the replica has rejected as too old.
        var tooOld: Version?
    }

    /// The kind of reply that is outstanding from a replica.
    enum AwaitedReply {
        case nothing, version, value
    }

    /// The progress of read repair at one replica.
    enum RepairState {
        case none, waiting, done, failed
    }

    /// The stage of the read: collecting replies, blocking read repair, or finished.
    enum Phase: Equatable {
        case collecting
        case repairing(ReplicaReadReply)
        case finished
    }

    package init(
        owners: [NodeID], rule: QuorumRule = .majority, level: Consistency,
        local: LocalQuorum? = nil,
        atLeast: Version = .zero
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

    /// Returns the initial requests, one for each reply that the consistency level needs.
    package mutating func start() -> [ReplicaRequest] {
        (0..<min(needed, owners.count)).map { makeRequest($0, wantsValue: $0 == 0) }
    }

    package mutating func receive(_ reply: ReplicaReadReply, from owner: NodeID) -> Step {
        guard let index = owners.firstIndex(of: owner) else { return .wait }
        recordReply(reply, at: index)
        return nextStep()
    }

    /// Handles a replica's failure to return a result.
    package mutating func receive(_ failure: ReplicaFailure, from owner: NodeID) -> Step {
        if case .notOwner(let epoch) = failure { highestEpoch = max(epoch, highestEpoch ?? 0) }
        guard let index = owners.firstIndex(of: owner), replicas[index].awaits != .nothing
        else { return .wait }
        // Discard the version of a replica that fails before sending its value. The quorum must
        // then be reached without it, so the other replies include every acknowledged write.
        replicas[index].awaits = .nothing
        replicas[index].reply = nil
        replicas[index].failure = failure
        return nextStep()
    }

    /// The result of sending read repair to one replica.
    package enum RepairResult: Hashable, Sendable {
        /// The replica holds the version, or held it until a newer one arrived.
        case held
        /// The replica never held the version, because it has this newer one. An upper bound
        /// stands for the replica's purge horizon or eviction floor.
        case superseded(Version)
        /// The replica rejected the repair: it promised the key to a Paxos ballot above this
        /// read's.
        case promised
        case failed
    }

    /// Handles the result of sending read repair to a replica, which counts towards the consistency
    /// level only if it held the version. If it already had a newer version instead, the read must
    /// not return the older one (rule W2) and resumes collecting replies.
    package mutating func repairCompleted(
        _ version: Version, on owner: NodeID, _ result: RepairResult
    ) -> Step {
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
    /// retry.
    package mutating func abortOnConflict() -> Step {
        guard phase == .collecting, replicas.contains(where: { $0.failure == .refused(.conflict) })
        else { return .wait }
        return finish(.failed(quorumFailure(.conflict)))
    }

    /// Fails an unfinished read because its deadline has passed.
    package mutating func timeOut() -> Step {
        phase == .finished ? .wait : finish(.failed(quorumFailure(.timedOut)))
    }

    mutating func makeRequest(_ index: Int, wantsValue: Bool) -> ReplicaRequest {
        replicas[index].wasQueried = true
        replicas[index].awaits = wantsValue ? .value : .version
        return ReplicaRequest(owner: owners[index], wantsValue: wantsValue)
    }

    mutating func finish(_ outcome: Outcome) -> Step {
        phase = .finished
        return .finish(outcome)
    }

    private mutating func recordReply(_ reply: ReplicaReadReply, at index: Int) {
        if reply.isComplete, newestComplete.map({ reply.version > $0.version }) ?? true {
            newestComplete = reply
        }
        if let known = replicas[index].reply {
            // Ignore a duplicate version-only reply while the value is outstanding.
            if replicas[index].awaits == .value, !reply.isComplete, reply.version == known.version {
                return
            }
            // Ignore a late, older reply: only a requested reply may lower the known version.
            if replicas[index].awaits == .nothing, reply.version < known.version { return }
        }
        let wasRecovering = replicas[index].reply?.isRecovering ?? false
        replicas[index].awaits = .nothing
        replicas[index].failure = nil
        replicas[index].reply = reply
        replicas[index].reply?.isRecovering = wasRecovering || reply.isRecovering
    }
}
