import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage

/// The owners that store the newest lasting value of a key at one instant, by machine index.
struct StoredCopies {
    let version: GrepvineVersion
    let epoch: UInt64
    /// All owners, the holder first.
    let owners: [Int]
    /// The owners that have the value or its witness, and those that have only the witness.
    let storing: Set<Int>
    let witnesses: Set<Int>

    /// Whether only the holder has the value, and all other owners have its witness.
    var isSingleCopy: Bool {
        owners.count > 1 && storing.count == owners.count && witnesses == Set(owners.dropFirst())
    }
}

/// Checks greps of values that have witnesses (docs/design/witnesses.md). A client cannot tell a
/// lost value from an evicted one, so these checks look at the stores.
extension Simulator {
    /// Returns the copies on the owners that a machine knows. Returns nil if there is no value
    /// without an expiry, during a plan, and if the machine is not a member.
    func copies(of key: GrepvineKey, seenBy machine: SimulatedMachine) -> StoredCopies? {
        guard let node = machine.process?.node, let topology = node.topology, topology.plan == nil,
            topology.member(node.id) != nil
        else { return nil }
        let ids = topology.owners(of: Partition(of: key))
        let owners = ids.compactMap { self.machine(of: $0)?.index }
        var records: [Int: RecordView] = [:]
        for owner in owners {
            guard let record = machines[owner].process?.node.store.find(key), !record.isTombstone,
                record.expiry == nil
            else { continue }
            records[owner] = record
        }
        guard owners.count == ids.count, let version = records.values.map(\.version).max() else {
            return nil
        }
        records = records.filter { $0.value.version == version }
        return StoredCopies(
            version: version, epoch: topology.epoch, owners: owners,
            storing: Set(records.keys), witnesses: Set(records.filter { $0.value.isWitness }.keys))
    }

    /// Returns the present copies, and the owners that have stored their version throughout a call.
    private func copies(of key: GrepvineKey, since before: StoredCopies, of call: ClientCall)
        -> (after: StoredCopies, kept: Set<Int>)?
    {
        guard let after = copies(of: key, seenBy: machines[call.machine]),
            after.version == before.version, after.epoch == before.epoch
        else { return nil }
        let kept = before.storing.intersection(after.storing).filter {
            checker.crashCount(of: $0) == call.crashCounts[$0]
        }
        return (after, kept)
    }

    /// Checks that a complete grep has found each matching value that one owner has, if all owners
    /// have stored its version from the start of the grep to its end (rule G6).
    func checkStoredMatches(_ grep: ClientCall.Grep, _ summary: GrepSummary, _ number: Int) {
        guard summary.coversAllPartitions else { return }
        let found = Set(grep.hits.map(\.key))
        for (key, before) in grep.copies.sorted(by: { $0.key < $1.key }) {
            guard !summary.limitReached || grep.hits.last.map({ key <= $0.key }) == true,
                let (after, kept) = copies(of: key, since: before, of: calls[number]),
                kept.count == before.owners.count,
                let source = kept.subtracting(after.witnesses).min(),
                let process = machines[source].process, let view = process.node.store.find(key),
                QuorumGrepChecker.selects(grep.query, value: original(of: view, in: process).value)
            else { continue }
            if !before.witnesses.isEmpty { count("match with witnesses in a complete grep") }
            guard !found.contains(key) else { continue }
            violations.append(
                "grep \(number) is complete without \(key), whose value is on n\(source) (G6)")
        }
    }

    /// Counts the growth of a store's witnesses, which includes those that it has copied.
    func countWitnesses(of process: SimulatedProcess) {
        guard plan.hasWitnesses else { return }
        let witnesses =
            process.node.store.hasWitnesses ? process.node.store.statistics.witnesses : 0
        if witnesses > process.witnessCount {
            count("demoted value", times: witnesses - process.witnessCount)
        }
        process.witnessCount = witnesses
    }
}

/// Fills caches, and checks that planned changes hand the values over (rule E5).
extension Simulator {
    /// The time in nanoseconds in which the holders of a quiescent cluster report their partitions.
    private static let reportDelay = 2 * second
    private static let spreadValueSize = 4000

    /// Writes all keys of the workload, so that the faults begin in a full cache.
    func fillCache() {
        run(until: now + Self.reportDelay)
        for key in workloadKeys { store(workload.value(for: key, at: wall, &random), under: key) }
    }

    private func store(_ value: [UInt8], under key: GrepvineKey) {
        let write = HistoryChecker.Operation(.set(value: value, expiry: nil), key, .all)
        call(write, of: 0, at: random.pick(machinesInService))
        run(until: now + Self.second / 100)
    }

    /// Overfills an empty cache until a dozen values have a single copy, and returns their keys.
    /// It deletes all others, so that no later change needs to evict.
    func makeSingleCopies() -> [GrepvineKey] {
        let first = machinesInService[0]
        guard let limit = plan.evictingMemory,
            let owners = first.process?.node.topology?.ownersPerPartition, owners > 1
        else { return [] }
        func isSingleCopy(_ key: GrepvineKey) -> Bool {
            copies(of: key, seenBy: first)?.isSingleCopy == true
        }
        run(until: now + Self.reportDelay)
        var keys: [GrepvineKey] = []
        for number in 0..<2 * limit / Self.spreadValueSize * machinesInService.count / owners {
            if number.isMultiple(of: 16), keys.count(where: isSingleCopy) >= 12 { break }
            keys.append(GrepvineKey("spread\(number)"))
            let padding = CompressiblePadding.make(length: Self.spreadValueSize, at: wall, &random)
            store(Array("spread\(number)\n".utf8) + padding, under: keys[number])
        }
        let kept = Set(keys.filter(isSingleCopy).prefix(12))
        deleteKeys(except: kept)
        return kept.sorted().filter(isSingleCopy)
    }

    func deleteKeys(except kept: Set<GrepvineKey>) {
        var keys: Set<GrepvineKey> = []
        for process in machinesInService.compactMap(\.process) {
            _ = process.node.store.scan { view in
                if !view.isTombstone, !view.contentType.isHidden {
                    keys.insert(GrepvineKey(Array(view.key)))
                }
                return true
            }
        }
        for key in keys.subtracting(kept).sorted() where !InternalKey.contains(key.bytes) {
            runUnchecked(.delete(key, .quorum), at: machinesInService[0])
        }
        wait(until: "the deletes to settle", atMost: 60) { $0.quiescenceBlocker() == nil }
    }

    /// Makes a member leave, and waits until it has stopped and the others are quiescent.
    func stop(_ machine: SimulatedMachine) {
        machine.isInService = false
        wait(until: "\(machine.name) to leave", atMost: 90) { _ in
            let members = machinesInService[0].process?.node.topology?.members ?? []
            if members.contains(where: { $0.name == machine.name && $0.state == .active }) {
                submit(.leave([machine.name]))
            }
            return machine.process == nil && quiescenceBlocker() == nil
        }
    }

    /// Checks that a quiescent cluster, whose holders have no witnesses, still has these keys.
    func checkSurvival(of keys: [GrepvineKey]) {
        for key in keys where copies(of: key, seenBy: machinesInService[0]) == nil {
            violations.append("a planned change has lost the value of \(key) (E5)")
        }
    }

    /// Stops a member of a healthy cluster that has the only copies of some values.
    func checkPlannedStop() {
        deleteKeys(except: [])
        let keys = makeSingleCopies()
        guard violations.isEmpty, let key = keys.first,
            let holder = copies(of: key, seenBy: machinesInService[0])?.owners.first
        else { return }
        count("planned stop of a holder")
        stop(machines[holder])
        checkSurvival(of: keys)
    }
}
