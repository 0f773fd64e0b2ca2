import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage

/// Checks invariants of the cluster's internal state, and the results of greps.
extension Simulator {
    /// Checks that every ack of a write is backed by an owner (rule W1). When the reply is sent,
    /// each acknowledging owner must hold that version or a newer one, unless it has crashed since
    /// the call was invoked or the partition has moved away from it.
    func checkAcks(_ receipt: WriteReceipt, of key: Key, _ call: ClientCall, _ number: Int) {
        guard receipt.version > .zero,
            let topology = machines[call.machine].process?.node.topology
        else { return }
        let partition = Partition(of: key)
        var owners = topologies.owners(of: partition, since: call.epoch)
        for owner in topology.owners(of: partition) where owners[owner] == nil {
            owners[owner] = false
        }
        let possible = owners.count { owner, hasGivenUp in
            guard let machine = machine(of: owner) else { return false }
            return hasGivenUp || mayHold(receipt.version, of: key, machine, since: call)
        }
        if possible < receipt.acks {
            violations.append(
                "call \(number) on \(key): \(receipt.acks) acks, but at most \(possible)"
                    + " owners hold \(receipt.version) (W1)")
        }
    }

    func machine(of id: NodeID) -> SimulatedMachine? {
        machines.first { $0.process?.node.id == id || $0.id == id || $0.persistedState?.id == id }
    }

    /// Whether a machine holds a version or a newer one, or may have lost it in a crash since the
    /// call was invoked.
    func mayHold(
        _ version: Version, of key: Key, _ machine: SimulatedMachine, since call: ClientCall
    ) -> Bool {
        checker.crashCount(of: machine.index) > call.crashCounts[machine.index]
            || holds(version, of: key, machine)
    }

    private func holds(_ version: Version, of key: Key, _ machine: SimulatedMachine) -> Bool {
        guard let process = machine.process else { return false }
        return key.bytes.withUnsafeBytes { bytes in
            let record = process.node.store.find(key)
            if let record, record.version >= version { return true }
            // An owner may rightly lack the version that it acknowledged: the record may since have
            // been evicted, or deleted and its tombstone purged.
            let limit = process.node.store.evictionLimit(of: bytes, Partition(of: key))
            if let limit, limit >= version.clock { return true }
            return record == nil
                && process.node.replica.stablePoint(of: Partition(of: key)) >= version.clock
        }
    }

    /// Returns the reason why the cluster is not yet quiescent and converged, or nil if it is.
    func quiescenceBlocker() -> String? {
        if let reason = topologyBlocker() { return reason }
        for machine in machinesInService {
            guard let process = machine.process else { return "n\(machine.index) is down" }
            if let reason = quiescenceBlocker(of: process.node) {
                return "n\(machine.index) \(reason)"
            }
        }
        if let call = calls.firstIndex(where: { !$0.isOver }) {
            return "call \(call) is still in flight"
        }
        if let client = redisClients.first(where: { !$0.pipeline.isEmpty }) {
            return "a pipeline of Redis client \(client.number) is still in flight"
        }
        return replicaDivergence()
    }

    private func quiescenceBlocker(of node: borrowing Node) -> String? {
        guard let topology = node.topology else { return "has not joined a cluster" }
        let members = machinesInService
        if topology.digest != members[0].process?.node.topology?.digest {
            return "has a different topology from \(members[0].name)"
        }
        if node.replica.recoveringCount > 0 {
            return "is recovering \(node.replica.recoveringCount) partitions"
        }
        // Gossip remembers former members for a while.
        let former = machines.filter { !$0.isInService }.map(\.name)
        let statuses = node.members().filter { !former.contains($0.name) }
        for status in statuses where status.liveness != .alive {
            return "considers \(status.name) \(status.liveness.rawValue)"
        }
        if statuses.count != members.count { return "sees \(statuses.count) members" }
        let tombstones = node.store.statistics.tombstones
        if tombstones > 0 { return "holds \(tombstones) tombstones" }
        if node.pendingWork != PendingWorkCounts() { return "has pending \(node.pendingWork)" }
        let full = node.peers.all.filter { !$0.outbox.isEmpty }
        return full.isEmpty ? nil : "has unsent frames for \(full[0].name)"
    }

    /// Describes the first partition whose replicas differ, or returns nil if all replicas are in
    /// sync.
    func replicaDivergence() -> String? {
        guard let topology = machinesInService[0].process?.node.topology else { return nil }
        for partition in Partition.all {
            let owners = topology.owners(of: partition).compactMap { machine(of: $0)?.process }
            guard !owners.isEmpty else { return "partition \(partition) has no running owner" }
            let digest = owners[0].node.store.digest(of: partition)
            for owner in owners.dropFirst() {
                if owner.node.store.digest(of: partition) != digest {
                    return "partition \(partition) differs between"
                        + " \(owners[0].node.configuration.name) and"
                        + " \(owner.node.configuration.name)"
                }
                guard digest != .empty else { continue }
                if contents(of: partition, owner) != contents(of: partition, owners[0]) {
                    return "partition \(partition) has equal digests but different records"
                }
            }
        }
        return nil
    }

    /// Returns a partition's records sorted by key, with expired values converted to tombstones.
    private func contents(of partition: Partition, _ process: SimulatedProcess) -> [Record] {
        var records: [Record] = []
        _ = process.node.store.scan(in: partition) { view in
            var record = original(of: view, in: process)
            if record.isExpired(at: wall + .seconds(1)) {
                record = .tombstone(record.key, record.version)
            }
            record.expiry = record.kind == .tombstone ? nil : record.expiry
            records.append(record)
            return true
        }
        return records.sorted { $0.key < $1.key }
    }

    /// Reads every key at QUORUM after the faults have ended, checks that a grep on each node
    /// agrees with those reads, and runs the final history checks.
    func runFinalReads() {
        isFinalPhase = true
        let machines = machinesInService
        for (index, key) in workload.keys.enumerated() {
            let machine = machines[(index + Int(plan.seed % 7)) % machines.count]
            call(.init(.get, key, .quorum), of: index % clients.count, at: machine)
        }
        run(until: now + 3_000_000_000)
        for key in workload.keys where finalEntries[key] == nil {
            violations.append("\(key) cannot be read after the faults")
        }
        for machine in machines {
            var query = workload.query(&random)
            if plan.hasQuorumGreps, machine.index.isMultiple(of: 2) { query.consistency = .quorum }
            grep(query, of: machine.index % clients.count, at: machine)
        }
        run(until: now + 5_000_000_000)
        for number in calls.indices where !calls[number].isOver {
            violations.append("call \(number) got no reply after the faults")
        }
        checker.checkLinearizability()
        checkLedger()
    }

    func checkFinalGrep(_ grep: ClientCall.Grep, _ summary: GrepSummary) {
        let name = "grep for \(grep.query.pattern)"
        if !summary.coversAllPartitions {
            violations.append("\(name) is incomplete after the faults")
        }
        checkUnreadableValues(summary.unreadableValues, of: name)
        let pattern = Array(grep.query.pattern.utf8)
        let hits = Dictionary(grep.hits.map { ($0.key, $0) }) { first, _ in first }
        for key in workload.keys {
            let entry = finalEntries[key] ?? nil
            // Skip values with an expiry, which may expire between the read and the grep.
            if entry?.expiry != nil { continue }
            let lines = EncodedValues.text(of: entry?.value ?? []).split(separator: 10).count {
                Self.holds($0, pattern)
            }
            if hits[key]?.matchingLines ?? 0 != lines {
                violations.append(
                    "\(name) found \(hits[key]?.matchingLines ?? 0) lines in \(key),"
                        + " expected \(lines) (G1)")
            } else if let hit = hits[key], hit.version != entry?.version {
                violations.append("\(name) found a stale version of \(key)")
            }
        }
    }

    /// Checks that a final grep counted each unreadable value once, unless it may have expired.
    private func checkUnreadableValues(_ counted: Int, of name: String) {
        let entries: [Entry] = finalEntries.values.compactMap { $0 }
        let unreadable = entries.filter { EncodedValues.isUnreadable($0.value) }
        let lasting = unreadable.count { $0.expiry == nil }
        if counted > 0 { count("final grep with unreadable values") }
        guard counted < lasting || counted > unreadable.count else { return }
        violations.append("\(name) counted \(counted) of \(unreadable.count) unreadable values")
    }

    /// Naive substring search, which is many times faster than the generic `contains`.
    static func holds(_ line: ArraySlice<UInt8>, _ pattern: [UInt8]) -> Bool {
        line.withUnsafeBufferPointer { line in
            guard line.count >= pattern.count else { return false }
            return (0...line.count - pattern.count).contains { start in
                pattern.indices.allSatisfy { line[start + $0] == pattern[$0] }
            }
        }
    }

    /// If a grep searched all partitions, checks its result for each key in `grep.reads` as if it
    /// were a read of that key with a minimum version.
    func checkReads(_ grep: ClientCall.Grep, _ summary: GrepSummary) {
        guard summary.isComplete else { return }
        let hits = Dictionary(grep.hits.map { ($0.key, $0) }) { first, _ in first }
        for (key, read) in grep.reads.sorted(by: { $0.key < $1.key }) {
            let entry = hits[key].map { hit in
                Entry(
                    value: hit.lines.flatMap { $0.bytes + ($0.hasLineFeed ? [10] : []) },
                    contentType: .text, version: hit.version, expiry: nil, mayBeStale: true)
            }
            checker.checkRead(read, found: entry, at: wall)
        }
        checkedGreps += grep.reads.isEmpty ? 0 : 1
    }

    /// Checks that each grep hit comes from a value that a client wrote. Hits may be stale while
    /// faults are active.
    func checkOrigin(of hits: [DocumentHit], _ call: Int) {
        for hit in hits where KeyValueWorkload.owns(hit.key) {
            for line in hit.lines where line.number == 1 {
                if !checker.wasWritten(line.bytes, of: hit.key) {
                    violations.append(
                        "grep \(call): found a value that was never written to \(hit.key)")
                }
            }
        }
    }
}
