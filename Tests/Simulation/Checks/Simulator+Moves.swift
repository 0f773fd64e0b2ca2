import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// The newest write of a key that was acknowledged at QUORUM or ALL.
struct AcknowledgedWrite {
    let version: GrepvineVersion
    /// The number of the `ClientCall`.
    let call: Int
}

/// Checks the moves of partitions, and the placement after the last one.
extension Simulator {
    /// Remembers a response that acknowledges a write of the key-value workload at QUORUM or ALL.
    func recordAcknowledgement(_ response: Response, ofCall number: Int) {
        guard case .key = calls[number].purpose, let request = calls[number].request,
            let key = request.key, let version = request.acknowledgedVersion(in: response)
        else { return }
        guard version > acknowledgedWrites[key]?.version ?? .zero else { return }
        let write = AcknowledgedWrite(version: version, call: number)
        acknowledgedWrites[key] = write
        // A coordinator that lags behind must not get a quorum from the old owners (rule M1).
        guard let latest = topologies.latest,
            latest.changedAt(Partition(of: key)) > calls[number].epoch
        else { return }
        checkOwners(hold: write, of: key, in: latest, rule: "M1")
    }

    /// Checks that no more owners lack the write than the topology's quorums allow for.
    private func checkOwners(
        hold write: AcknowledgedWrite, of key: GrepvineKey, in topology: Topology, rule: String
    ) {
        let owners = topology.establishedOwners(of: Partition(of: key))
        let holders = owners.compactMap(machine(of:)).filter {
            mayHold(write.version, of: key, $0, since: calls[write.call])
        }
        guard owners.count - holders.count > topology.maxStaleOwners(of: Partition(of: key)) else {
            return
        }
        violations.append(
            "of the \(owners.count) owners of \(key) in epoch \(topology.epoch), only"
                + " \(holders.map(\.name)) hold \(write.version) of call \(write.call) (\(rule))")
    }

    /// Checks that a majority of the new owners hold each acknowledged write, at the instant when
    /// the topology that ends its partition's move is first adopted (rules M1 to M3).
    func checkFinishedMoves(from old: Topology, to new: Topology) {
        for key in workload.keys {
            let partition = Partition(of: key)
            guard let write = acknowledgedWrites[key], let move = old.move(of: partition) else {
                continue
            }
            let owners = new.establishedOwners(of: partition)
            let expected = old.owners(of: partition).filter { $0 != move.source }
            guard Set(owners) == Set(expected) else { continue }
            count("write checked at the end of a move")
            checkOwners(hold: write, of: key, in: new, rule: "M3")
        }
    }

    /// Checks that only destroyed machines are removed, and that the quorums of the remaining
    /// owners find each acknowledged write (rule M5).
    func checkRemovals(from old: Topology, to new: Topology) {
        let removed = old.members.filter { new.member($0.id) == nil && $0.state != .leaving }
        guard !removed.isEmpty else { return }
        // A cache does not let a leave wait for a member that is down but would return.
        let isUrgent =
            old.members.contains { $0.state == .leaving }
            && machines.contains { $0.process?.node.context.areMembersDisposable == true }
        for member in removed where !isUrgent && machine(of: member.id)?.isInService == true {
            violations.append("epoch \(new.epoch) removes \(member.name), which is not lost (M5)")
        }
        let reset = new.rebalance.resets.filter { old.rebalance.resets[$0] != $1 }
        if !reset.isEmpty {
            count("reset of partitions")
            for machine in machines { followers.markUnproven(machine.index) }
        }
        acknowledgedWrites = acknowledgedWrites.filter { reset[Partition(of: $0.key)] == nil }
        for key in workload.keys {
            guard let write = acknowledgedWrites[key] else { continue }
            count("write checked at a removal")
            checkOwners(hold: write, of: key, in: new, rule: "M5")
        }
    }

    /// Checks that a cluster which has healed by itself accepts writes in the keys' partitions.
    func checkWritableKeys() {
        for (index, key) in workload.keys.enumerated() {
            let succeeded = checker.succeeded
            call(
                .init(.set(value: Array("last \(index)".utf8), expiry: nil), key, .quorum),
                of: index % clients.count, at: random.pick(machinesInService))
            wait(until: "the last write of \(key)", atMost: 5) { $0.checker.succeeded > succeeded }
        }
    }

    /// Returns why the topology is not final yet, or nil if it is.
    func topologyBlocker() -> String? {
        guard let topology = topologies.latest else { return nil }
        if topology.plan != nil {
            let joint = topology.rebalance.moves.sorted { $0.key < $1.key }
            let examples = joint.prefix(3).map { partition, _ in
                let receivers = topology.receivers(of: partition).compactMap(machine(of:))
                return "; partition \(partition) waits for \(receivers.map(\.name))"
            }
            return "the plan has \(topology.remainingMoves) moves left in epoch \(topology.epoch),"
                + " with \(joint.count) joint partitions\(examples.joined()); \(nodeStates)"
        }
        if areClientsEnabled || clusterOperator.hasBegunStep, let step = clusterOperator.steps.first
        {
            return "the operator \(clusterOperator.hasBegunStep ? "waits for" : "cannot begin")"
                + " \(step) with \(clusterOperator.subjects.map(\.name)); \(nodeStates)"
        }
        if let former = machines.first(where: { !$0.isInService && $0.process != nil }) {
            return "\(former.name) is no longer a member but has not stopped; \(nodeStates)"
        }
        let owners = min(topology.replicas, topology.members.count)
        guard topology.ownersPerPartition == owners, topology.maxOwnersPerPartition == owners else {
            return "partitions have \(topology.ownersPerPartition) to"
                + " \(topology.maxOwnersPerPartition) owners instead of \(owners)"
        }
        return machinesInService.lazy.compactMap { self.strayRecords(on: $0, topology) }.first
    }

    private func strayRecords(on machine: SimulatedMachine, _ topology: Topology) -> String? {
        guard let process = machine.process else { return nil }
        let stray = Partition.all.first {
            !topology.isOwner(machine.id, of: $0) && process.node.store.digest(of: $0) != .empty
        }
        return stray.map {
            "\(machine.name) holds records of partition \($0), which it does not own"
        }
    }

    /// Each running node's epoch, and what keeps it from taking part in a change.
    private var nodeStates: String {
        machines.compactMap { machine in
            guard let process = machine.process else { return nil }
            let recovering = process.node.replica.recoveringCount
            return "\(machine.name) is in epoch \(process.epoch)"
                + (process.isVoter ? "" : " without a vote")
                + (recovering == 0 ? "" : " and recovers \(recovering) partitions")
        }.joined(separator: ", ")
    }
}

/// The state that a majority of a key's owners shared before the joint phase of a move.
struct Handover {
    /// The versions that a majority has stored at the start of some epoch, the latest last.
    var versions: [GrepvineVersion] = []
    /// The ballot that a majority had promised when the joint phase began.
    var ballot: GrepvineVersion?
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
                    process.node.replica.hasAccepted(
                        $0, on: key, Partition(of: key), process.node.context) == false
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
    private func majority(of owners: [NodeID], _ value: (SimulatedProcess) -> GrepvineVersion?)
        -> GrepvineVersion?
    {
        let values = owners.compactMap { machine(of: $0)?.process.flatMap(value) }
        return values.first { candidate in values.count { $0 == candidate } * 2 > owners.count }
    }
}
