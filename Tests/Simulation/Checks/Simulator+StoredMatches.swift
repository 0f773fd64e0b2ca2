import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// A lasting value that all owners of its key store at one instant.
struct StoredCopies: Equatable {
    let version: GrepvineVersion
    let epoch: UInt64
    /// The machine indexes of the owners.
    let owners: [Int]
}

/// Checks the greps of a cache. A client cannot tell a value that a grep has skipped from an
/// evicted one, so this check looks at the stores.
extension Simulator {
    /// Returns the copies on the owners that a machine knows. Returns nil unless all of them have
    /// the same value without an expiry, during a plan, and if the machine is not a member.
    func copies(of key: GrepvineKey, seenBy machine: SimulatedMachine) -> StoredCopies? {
        guard let node = machine.process?.node, let topology = node.topology, topology.plan == nil,
            topology.member(node.id) != nil
        else { return nil }
        let ids = topology.owners(of: Partition(of: key))
        let owners = ids.compactMap { self.machine(of: $0) }
        let versions = owners.compactMap { $0.process?.node.store.find(key) }
            .filter { !$0.isTombstone && $0.expiry == nil }.map(\.version)
        guard versions.count == ids.count, Set(versions).count == 1 else { return nil }
        return StoredCopies(
            version: versions[0], epoch: topology.epoch, owners: owners.map(\.index))
    }

    /// Checks that a complete grep has found each matching value that all owners have stored from
    /// the start of the grep to its end (rule G2).
    func checkStoredMatches(_ grep: ClientCall.Grep, _ summary: GrepSummary, _ number: Int) {
        guard summary.coversAllPartitions else { return }
        let call = calls[number]
        let found = Set(grep.hits.map(\.key))
        for (key, before) in grep.copies.sorted(by: { $0.key < $1.key }) {
            guard !found.contains(key),
                !summary.limitReached || grep.hits.last.map({ key <= $0.key }) == true,
                copies(of: key, seenBy: machines[call.machine]) == before,
                before.owners.allSatisfy({ checker.crashCount(of: $0) == call.crashCounts[$0] }),
                let process = machines[before.owners[0]].process,
                let view = process.node.store.find(key),
                QuorumGrepChecker.selects(grep.query, value: original(of: view, in: process).value)
            else { continue }
            violations.append(
                "grep \(number) is complete without \(key), which all owners have (G2)")
        }
    }
}
