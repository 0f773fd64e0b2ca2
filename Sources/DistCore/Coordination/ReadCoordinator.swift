/// State machine for one Dynamo-style quorum read (compare `riak_kv_get_core`). It requests the
/// value from one replica and only versions from the others (R1), and fetches the newest value if
/// they differ. At QUORUM and ALL it completes read repair before replying (R2), so reads are
/// monotonic.
package struct ReadCoordinator: Sendable {
    /// A read request to send to one replica.
    package struct Ask: Hashable, Sendable {
        package let owner: NodeID
        /// True to request the full record, false for only its version and state.
        package let wantsValue: Bool

        package init(owner: NodeID, wantsValue: Bool) {
            self.owner = owner
            self.wantsValue = wantsValue
        }
    }

    /// The reason that a replica returned no result.
    package enum Silence: Hashable, Sendable {
        case unreachable
        case overloaded
        case notOwner(epoch: UInt64)
        case refused(Failure.Code)
    }

    /// The action that the caller must take next.
    package enum Step: Hashable, Sendable {
        case wait
        case ask([Ask])
        /// Send the reply's record to these replicas, and report each result with
        /// `repairCompleted`.
        case writeBack(ReadAnswer, to: [NodeID])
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
        case failed(Shortfall)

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
    package let level: Consistency
    /// The minimum acceptable version, which the client has already read or written (R4).
    package let atLeast: Version
    /// The highest topology epoch in a `notOwner` rejection (P4).
    package private(set) var highestEpoch: UInt64?
    /// The newest reply that carries its record or needs none.
    var best: ReadAnswer?
    var views: [View]
    var phase = Phase.gathering

    /// The progress of this read at one replica.
    struct View {
        var wasAsked = false
        var awaits = Awaited.nothing
        var answer: ReadAnswer?
        var silence: Silence?
        var writeBack = WriteBack.none
    }

    /// The kind of reply that is outstanding from a replica.
    enum Awaited {
        case nothing, version, value
    }

    /// The progress of read repair at one replica.
    enum WriteBack {
        case none, waiting, done, failed
    }

    /// The stage of the read: collecting replies, blocking read repair, or finished.
    enum Phase: Equatable {
        case gathering
        case writingBack(ReadAnswer)
        case finished
    }

    package init(owners: [NodeID], level: Consistency, atLeast: Version = .zero) {
        self.owners = owners
        self.level = level
        self.atLeast = atLeast
        views = Array(repeating: View(), count: owners.count)
    }

    /// Returns the initial requests, one for each reply that the consistency level needs.
    package mutating func start() -> [Ask] {
        (0..<min(needed, owners.count)).map { ask($0, wantsValue: $0 == 0) }
    }

    package mutating func receive(_ answer: ReadAnswer, from owner: NodeID) -> Step {
        guard let index = owners.firstIndex(of: owner) else { return .wait }
        learn(answer, at: index)
        return decision()
    }

    /// Handles a replica's failure to return a result.
    package mutating func receive(_ silence: Silence, from owner: NodeID) -> Step {
        if case .notOwner(let epoch) = silence { highestEpoch = max(epoch, highestEpoch ?? 0) }
        guard let index = owners.firstIndex(of: owner), views[index].awaits != .nothing
        else { return .wait }
        // Discard the version of a replica that fails before sending its value. The quorum must
        // then be reached without it, so the other replies include every acknowledged write.
        views[index].awaits = .nothing
        views[index].answer = nil
        views[index].silence = silence
        return decision()
    }

    /// The result of sending read repair to one replica.
    package enum WrittenBack: Hashable, Sendable {
        /// The replica holds the version, or held it until a newer one arrived.
        case held
        /// The replica never held the version, because it has this newer one.
        case overtaken(Version)
        /// The replica has promised the key to a higher Paxos ballot than the reading proposer's.
        case promised
        case failed
    }

    /// Handles the result of a read repair. Only replicas that held the version count towards the
    /// level. A replica with a newer version may have had it first, in which case the read must not
    /// return the older one (W2) and resumes collecting replies.
    package mutating func wroteBack(
        _ version: Version, to owner: NodeID, _ result: WrittenBack
    ) -> Step {
        guard case .writingBack(let answer) = phase, answer.version == version,
            let index = owners.firstIndex(of: owner), views[index].writeBack == .waiting
        else { return .wait }
        switch result {
        case .held: views[index].writeBack = .done
        case .failed: views[index].writeBack = .failed
        case .promised: return finish(.failed(shortfall(.conflict)))
        case .overtaken(let newer):
            let isRecovering = views[index].answer?.isRecovering ?? false
            views[index].answer = ReadAnswer(
                version: newer, state: .value, isRecovering: isRecovering)
            phase = .gathering
        }
        return decision()
    }

    /// Whether the read is still collecting replies and has a replica left to query.
    package var canHedge: Bool { phase == .gathering && views.contains { !$0.wasAsked } }

    /// Returns a hedged request to the next replica when a reply is late (R3); nil if all replicas
    /// were queried.
    package mutating func hedge() -> Ask? {
        guard phase == .gathering, let index = views.firstIndex(where: { !$0.wasAsked })
        else { return nil }
        return ask(index, wantsValue: best == nil)
    }

    /// Sends the read repair to one more replica when an acknowledgement is late.
    package mutating func spread() -> Step {
        guard case .writingBack(let answer) = phase,
            let index = views.firstIndex(where: { $0.mayTake(answer.version) })
        else { return .wait }
        return writeBack(answer, to: [index])
    }

    /// Fails the read with a conflict if a replica rejected it because of a promise to another
    /// ballot. Called when the substitute replica is slow to reply, so that the proposer can retry.
    package mutating func giveWay() -> Step {
        guard phase == .gathering, views.contains(where: { $0.silence == .refused(.conflict) })
        else { return .wait }
        return finish(.failed(shortfall(.conflict)))
    }

    /// Fails an unfinished read because its deadline has passed.
    package mutating func expire() -> Step {
        phase == .finished ? .wait : finish(.failed(shortfall(.timedOut)))
    }

    mutating func ask(_ index: Int, wantsValue: Bool) -> Ask {
        views[index].wasAsked = true
        views[index].awaits = wantsValue ? .value : .version
        return Ask(owner: owners[index], wantsValue: wantsValue)
    }

    mutating func finish(_ outcome: Outcome) -> Step {
        phase = .finished
        return .finish(outcome)
    }

    private mutating func learn(_ answer: ReadAnswer, at index: Int) {
        if answer.isWhole, best.map({ answer.version > $0.version }) ?? true { best = answer }
        if let known = views[index].answer {
            // Ignore a duplicate version-only reply while the value is outstanding.
            if views[index].awaits == .value, !answer.isWhole, answer.version == known.version {
                return
            }
            // Ignore a late, older reply: only a requested reply may lower the known version.
            if views[index].awaits == .nothing, answer.version < known.version { return }
        }
        let wasRecovering = views[index].answer?.isRecovering ?? false
        views[index].awaits = .nothing
        views[index].silence = nil
        views[index].answer = answer
        views[index].answer?.isRecovering = wasRecovering || answer.isRecovering
    }
}
