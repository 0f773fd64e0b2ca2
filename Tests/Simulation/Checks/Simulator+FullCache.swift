import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineReports
import GrepvineStorage

/// The ways in which one member of a full cache goes away.
enum SingleFailure: CaseIterable {
    case pause, cutOff, kill
    /// Each member is killed in turn, and the next one only after it has recovered.
    case rollingRestart
    case leave
}

/// The check that one failure costs a full cache nothing. Its clients keep a few sessions in use
/// while they write values that they never read, so eviction has no reason to take a session.
extension Simulator {
    private static let sessions = (0..<12).map { "session:\($0)" }.sorted()
    private static let sessionSize = 600
    private static let fillerSize = 4000
    /// The values that are written between two uses of the sessions.
    private static let fillersPerUse = 4

    /// Writes all keys of the workload, so that the faults begin in a full cache.
    func fillCache() {
        for key in workloadKeys {
            let value = workload.value(for: key, at: wall, &random)
            let write = HistoryChecker.Operation(.set(value: value, expiry: nil), key, .all)
            call(write, of: 0, at: random.pick(machinesInService))
            run(until: now + Self.second / 100)
        }
    }

    /// Fills a healthy cache, and checks that every read, grep and export through another member
    /// has all sessions during the failure and after it.
    func checkFullCache(through failure: SingleFailure) {
        guard let limit = plan.evictingMemory,
            let owners = machinesInService[0].process?.node.topology?.ownersPerPartition,
            owners > (failure == .leave ? 1 : 2)
        else { return }
        let members = machinesInService.shuffled(using: &random)
        writeFillers(limit / Self.fillerSize * members.count / owners * 5 / 4, through: members[0])
        for name in Self.sessions {
            let key = GrepvineKey(name)
            runUnchecked(
                .set(key, value: Self.value(of: name), .bytes, .never, .all), at: members[0])
            runUnchecked(.get(key, .quorum), at: members[0])
        }
        settle()
        guard violations.isEmpty else { return }
        count("\(failure) in a full cache")
        for index in 0..<(failure == .rollingRestart ? members.count : 1) {
            let other = members[(index + 1) % members.count]
            useSessions(through: other, "before a \(failure)")
            let healAction = begin(failure, of: members[index])
            for _ in 0..<2 { useSessions(through: other, "during a \(failure)") }
            apply(healAction)
            useSessions(through: other, "at the end of a \(failure)")
            settle()
            useSessions(through: failure == .leave ? other : members[index], "after a \(failure)")
        }
    }

    private static func value(of session: String) -> [UInt8] {
        Array("\(session) is open\n".utf8) + repeatElement(UInt8(ascii: "."), count: sessionSize)
    }

    private func settle() {
        wait(until: "the full cache to settle", atMost: 90) { _ in
            machines.allSatisfy { $0.isInService || $0.process == nil }
                && quiescenceBlocker() == nil
        }
    }

    private func begin(_ failure: SingleFailure, of victim: SimulatedMachine)
        -> FaultScheduleState.HealAction
    {
        log { "\(failure) of n\(victim.index) in a full cache" }
        switch failure {
        case .pause:
            victim.isPaused = true
            return .resume(victim.index)
        case .cutOff:
            let others = machinesInService.map(\.index).filter { $0 != victim.index }
            return block(others.flatMap { [($0, victim.index), (victim.index, $0)] })
        case .kill, .rollingRestart:
            crash(victim.index)
            return .start(victim.index)
        case .leave:
            victim.isInService = false
            wait(until: "\(victim.name) to begin its leave", atMost: 30) { _ in
                let members = machinesInService[0].process?.node.topology?.members ?? []
                guard members.contains(where: { $0.name == victim.name && $0.state == .active })
                else { return true }
                submit(.leave([victim.name]))
                return false
            }
            return .nothing
        }
    }

    private func writeFillers(_ count: Int, through machine: SimulatedMachine) {
        for _ in 0..<count {
            let value = (0..<Self.fillerSize).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            let key = GrepvineKey("filler:\(random.next())")
            runUnchecked(.set(key, value: value, .bytes, .never, .quorum), at: machine)
        }
    }

    func useSessions(through machine: SimulatedMachine, _ moment: String) {
        guard violations.isEmpty else { return }
        writeFillers(Self.fillersPerUse, through: machine)
        let reader = addRedisClient(at: machine)
        send(Self.sessions.map { RedisOperation(["GET", $0]) }, of: reader)
        wait(until: "the reads of the sessions", atMost: 20) { _ in reader.pipeline.isEmpty }
        if reader.replies != Self.sessions.map({ .bulk(Self.value(of: $0)) }) {
            let replies = reader.replies.map { "\($0)".prefix(20) }
            violations.append("\(moment), the sessions are read as \(replies) (E1)")
        }
        var export = GrepQuery.listingKeys(withPrefix: Array("session:".utf8))
        export.consistency = .quorum
        export.options.searchesAllOwners = true
        for (name, query) in [("a grep", GrepQuery("session:.* is open")), ("an export", export)] {
            let keys = completeResult(of: query, at: machine)
            guard keys != Self.sessions.map({ GrepvineKey($0) }) else { continue }
            let result = keys.map { "has \($0.count) of the sessions" } ?? "is incomplete"
            violations.append("\(moment), \(name) \(result) (G2)")
        }
    }

    /// Returns the keys of a grep's hits; nil if it has failed, or has missed a partition.
    private func completeResult(of query: GrepQuery, at machine: SimulatedMachine) -> [GrepvineKey]?
    {
        let number = calls.count
        var unchecked = ClientCall.Grep(query: query, reads: [:])
        unchecked.isChecked = false
        send(.grep(query), .grep(unchecked), of: 0, at: machine)
        wait(until: "a grep of the sessions", atMost: 40) { $0.calls[number].isOver }
        guard case .grep(let grep) = calls[number].purpose,
            grep.summary?.coversAllPartitions == true
        else { return nil }
        return grep.hits.map(\.key)
    }
}
