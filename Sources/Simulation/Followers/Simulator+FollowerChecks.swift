import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage

/// Compares the followers with the cluster after the faults.
extension Simulator {
    /// Resumes the followers, runs `body`, and compares them with the cluster before and after it.
    /// The cluster must be quiescent, and `body` may write only in runs with Redis clients.
    func withCheckedFollowers(_ body: () -> Void) {
        guard !followers.isEmpty else { return body() }
        isFinalPhase = true
        checkResumedFollowers()
        if plan.hasRedisClients {
            body()
            wait(until: "the replicas to converge", atMost: 30) { $0.replicaDivergence() == nil }
            run(until: now + Self.second / 2)
            suspendFollowers()
            checkResumedFollowers()
        } else {
            body()
        }
        checkIdleResumption()
        for follower in followers { checkPromptDelivery(to: follower) }
        checkDeliveries()
        checkRelease()
    }

    private func checkResumedFollowers() {
        let keys = finalKeyStates()
        awaitCaughtUpFollowers()
        for follower in followers where follower.connection?.isCaughtUp == true {
            compare(follower, with: keys)
        }
    }

    private func awaitCaughtUpFollowers() {
        resumeFollowers()
        wait(until: "the followers to catch up", atMost: 60) { simulator in
            simulator.followers.allSatisfy { $0.connection?.isCaughtUp == true }
        }
    }

    /// Checks that a follower which has caught up gets nothing again from another node.
    private func checkIdleResumption() {
        suspendFollowers()
        let before = repeatCount
        awaitCaughtUpFollowers()
        if repeatCount > before {
            violations.append("a follower got changes again after it had caught up")
        }
    }

    /// Checks that a write reaches a connected follower without waiting for any timer.
    private func checkPromptDelivery(to follower: SimulatedFollower) {
        let key = Key(follower.prefix + Array("-\(follower.name)".utf8))
        let value = Array("\(key) \(follower.query.grep?.pattern ?? "")".utf8)
        let write = HistoryChecker.Operation(.set(value: value, expiry: nil), key, .quorum)
        call(write, of: 0, at: random.pick(machinesInService))
        run(until: now + 2 * follower.maxThinkTime + Self.second / 25)
        guard let version = acknowledgedWrites[key]?.version else { return }
        count("prompt delivery to a follower")
        if follower.copy.states[key]?.change.version == version { return }
        reportViolation(by: follower, "did not get \(key) promptly in a healthy cluster")
    }

    /// Checks that a follower which has just caught up has the writes that were acknowledged before
    /// its stream was opened, except those that have been overwritten since.
    ///
    /// After a restart the only remaining journal may still lack such a write, which is then late.
    func check(_ follower: SimulatedFollower, has writes: [Key: AcknowledgedWrite]) {
        guard follower.machinesWithoutHistory.isEmpty, plan.journalMemory == nil else { return }
        let processes = machines.compactMap(\.process)
        for (key, write) in writes.sorted(by: { $0.key < $1.key })
        where key.bytes.starts(with: follower.prefix) {
            let records = processes.compactMap { process in
                process.node.store.find(key).map { (view: $0, process: process) }
            }
            guard let (newest, process) = records.max(by: { $0.view.version < $1.view.version }),
                newest.version == write.version
            else { continue }
            // An owner that was left out of a purge keeps a value that the others deleted (T5).
            let partition = Partition(of: key)
            let isPurged = processes.contains { other in
                other.node.store.find(key) == nil
                    && other.node.topology?.owners(of: partition).contains(other.node.id) == true
                    && other.node.replica.purgeHorizon(of: partition) >= write.version.clock
            }
            if isPurged { continue }
            let isLasting = !newest.isTombstone && newest.expiry == nil && !checker.allowsEviction
            guard
                beganAfterStart(write, of: follower)
                    || follower.query.start == .existing && isLasting,
                follower.query.grep.map({
                    isLasting && !newest.isStub
                        && Self.isMatch(original(of: newest, in: process).value, $0)
                }) ?? true
            else { continue }
            count("write checked when a follower caught up")
            if follower.copy.version(of: key) >= write.version { continue }
            reportViolation(by: follower, "has caught up without \(key) \(write.version)")
        }
    }

    private func beganAfterStart(_ write: AcknowledgedWrite, of follower: SimulatedFollower) -> Bool
    {
        write.call >= follower.firstCall && !calls[write.call].isRetry
    }

    /// Returns the version above which the cluster may have lost writes of a key, because no quorum
    /// had them; nil if it has lost none since the follower's start.
    func mayLoseAbove(_ key: Key, for follower: SimulatedFollower) -> Version? {
        let mayLoseWrites =
            !follower.machinesWithoutHistory.isEmpty || plan.topologyScript != nil
            || plan.evictingMemory != nil || plan.maxTombstoneBytes != nil
        return mayLoseWrites ? checker.committedVersion(of: key) : nil
    }

    private var repeatCount: Int {
        coverage["repeated change", default: 0]
            + coverage["older version after a resumption", default: 0]
    }

    /// Returns the values that the members hold.
    private func finalKeyStates() -> [Key: FinalKeyState] {
        var states: [Key: FinalKeyState] = [:]
        for process in machinesInService.compactMap(\.process) {
            for partition in Partition.all where process.node.store.keys(in: partition) > 0 {
                _ = process.node.store.scan(in: partition) { view in
                    guard !view.isTombstone, !view.contentType.isHidden else { return true }
                    let record = original(of: view, in: process)
                    if record.version > states[record.key]?.stored?.version ?? .zero {
                        states[record.key] = FinalKeyState(stored: record, isSpilled: view.isStub)
                    }
                    return true
                }
            }
        }
        return states.filter { !InternalKey.contains($0.key.bytes) }
    }

    private func compare(_ follower: SimulatedFollower, with states: [Key: FinalKeyState]) {
        let keys = Set(states.keys).union(follower.copy.states.keys).union(acknowledgedWrites.keys)
        for key in keys.sorted() where key.bytes.starts(with: follower.prefix) {
            var final = states[key] ?? FinalKeyState()
            (final.time, final.mayBeEvicted) = (wall + checker.skew, checker.allowsEviction)
            final.mayLoseAbove = mayLoseAbove(key, for: follower)
            if let write = acknowledgedWrites[key], beganAfterStart(write, of: follower) {
                final.acknowledged = write.version
            }
            final.isRequired = follower.query.start == .existing || final.acknowledged > .zero
            if let grep = follower.query.grep, !isMatch(final, grep) { continue }
            switch follower.copy.compare(key, with: final, for: follower.query) {
            case .agrees: count("key compared with a follower")
            case .hasLostVersion:
                log { "\(follower.name) has a version of \(key) that was lost" }
                count("delivered version that was lost later")
            case .differs(let text):
                let known = follower.copy.states[key].map { Self.summary(.change($0.change)) }
                reportViolation(by: follower, "\(text): \(key); it has \(known ?? "nothing")")
            }
        }
    }

    private func isMatch(_ final: FinalKeyState, _ query: GrepQuery) -> Bool {
        guard let key = final.stored?.key, KeyValueWorkload.owns(key),
            let value = final.isSpilled ? finalEntries[key]??.value : final.stored?.value
        else { return false }
        return Self.isMatch(value, query)
    }

    private static func isMatch(_ value: [UInt8], _ query: GrepQuery) -> Bool {
        let text = EncodedValues.text(of: value)
        return holds(text.prefix(QuorumGrepChecker.textLength), Array(query.pattern.utf8))
    }

    /// Checks the deliveries against the history of the writes, all of which have ended.
    private func checkDeliveries() {
        let history = checker.quorumGreps
        let start = QuorumGrepChecker.Start(time: WallTime(milliseconds: 0), committed: [:])
        let faults =
            deliveredChanges.compactMap(history.fault(of:))
            + deliveredHits.compactMap { history.fault(of: $0.hit, $0.query, start, skew: .zero) }
        violations += faults.map { "a feed \($0)" }
        count("change delivered", times: deliveredChanges.count)
        count("hit of a followed grep", times: deliveredHits.count)
    }

    private func checkRelease() {
        suspendFollowers()
        wait(until: "the streams and subscriptions to be released", atMost: 10) { simulator in
            simulator.machines.compactMap(\.process).allSatisfy {
                $0.node.pendingWork.changeStreams + $0.node.pendingWork.journalSubscriptions == 0
            }
        }
    }
}
