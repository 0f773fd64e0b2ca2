import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage

/// What a majority of a key's owners had in common before the joint phase of a move.
struct Handover {
    /// The versions that a majority has stored at the start of some epoch, the latest last.
    var versions: [Version] = []
    /// The ballot that a majority had promised when the joint phase began.
    var ballot: Version?
    /// The epoch in which the joint phase began.
    var epoch: UInt64 = 0
}

/// Checks that a move passes on promises and history. A client could notice their loss only through
/// a race that is too rare to wait for, so these checks look at the replicas' state.
extension Simulator {
    /// Checks the moves that `new` ends, and records the state before those that may follow.
    func checkHandovers(from old: Topology, to new: Topology) {
        for key in busyKeys {
            let partition = Partition(of: key)
            let owners = old.establishedOwners(of: partition)
            if let destination = old.move(of: partition)?.destination {
                guard new.establishedOwners(of: partition).contains(destination),
                    let ballot = handovers[key]?.ballot
                else { continue }
                count("promise checked at the end of a move")
                guard majority(of: owners, { $0.node.replica.promisedBallot(for: key) }) == ballot
                else {
                    continue
                }
                violations.append(
                    "epoch \(new.epoch) ends the move of \(key) while the promise of \(ballot),"
                        + " made before it began, is still open (M3)")
            } else if !old.isJoint(partition) {
                var handover = handovers[key] ?? Handover()
                if let version = majority(of: owners, { $0.node.store.find(key)?.version }) {
                    handover.versions = handover.versions.suffix(7) + [version]
                }
                handover.ballot = majority(of: owners) { $0.node.replica.promisedBallot(for: key) }
                handover.epoch = new.epoch
                handovers[key] = handover
            }
        }
    }

    /// Checks that a node which has just become an established owner does not deny the versions
    /// that its predecessors held (rule M6).
    func checkHistory(of machine: SimulatedMachine, _ process: SimulatedProcess, in new: Topology) {
        for key in busyKeys {
            guard let handover = handovers[key], handover.epoch == process.joinedAt[key],
                new.establishedOwners(of: Partition(of: key)).contains(machine.id),
                let version = handover.versions.first(where: {
                    process.node.replica.deniesHaving($0, of: key, process.node.context)
                })
            else { continue }
            violations.append(
                "\(machine.name) has taken over \(key), and denies that it held \(version) (M6)")
        }
        process.joinedAt = [:]
        for key in busyKeys where new.move(of: Partition(of: key))?.destination == machine.id {
            process.joinedAt[key] = new.changedAt(Partition(of: key))
        }
    }

    /// The value on which a majority of these nodes agree; nil if there is none.
    private func majority(of owners: [NodeID], _ value: (SimulatedProcess) -> Version?) -> Version?
    {
        let values = owners.compactMap { machine(of: $0)?.process.flatMap(value) }
        return values.first { candidate in values.count { $0 == candidate } * 2 > owners.count }
    }
}
