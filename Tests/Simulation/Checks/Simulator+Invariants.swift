import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineScan
import GrepvineStorage

/// Checks invariants of the cluster's internal state, and the results of greps.
extension Simulator {
    /// Checks that every ack of a write is backed by an owner (rule W1). When the reply is sent,
    /// each acknowledging owner must hold that version or a newer one, unless it has lost data since
    /// the call was invoked or the partition has moved away from it.
    func checkAcks(
        _ receipt: GrepvineWriteReceipt, of key: GrepvineKey, _ call: ClientCall, _ number: Int
    ) {
        guard receipt.version > .zero,
            let topology = machines[call.machine].process?.node.topology
        else { return }
        let partition = Partition(of: key)
        var owners = topologies.owners(of: partition, since: call.epoch)
        for owner in topology.owners(of: partition) where owners[owner] == nil {
            // Planned stops of a cache move partitions too, in runs that have no history.
            let own = machine(of: owner)?.process?.node.topology ?? topology
            owners[owner] = own.epoch > topology.epoch && !own.isOwner(owner, of: partition)
        }
        let possible = owners.count { owner, hasGivenUp in
            guard let machine = machine(of: owner) else { return false }
            return hasGivenUp || mayHold(receipt.version, of: key, machine, since: call)
        }
        if possible < receipt.acks {
            violations.append(
                "call \(number) on \(key): \(receipt.acks) acks, but at most \(possible)"
                    + " owners hold \(receipt.version) (W1)")
            for machine in owners.keys.sorted().compactMap(machine) {
                log { "\(machine.name) has \(describeState(of: key, on: machine))" }
            }
        }
    }

    private func describeState(of key: GrepvineKey, on machine: SimulatedMachine) -> String {
        guard let node = machine.process?.node else { return "no process" }
        let partition = Partition(of: key)
        let limit = key.bytes.withUnsafeBytes { node.store.evictionLimit(of: $0, partition) }
        return "\(node.store.find(key)?.version.description ?? "no record"), the eviction limit"
            + " \(limit?.rawValue ?? 0) and \(node.replica.horizons[partition])"
    }

    func machine(of id: NodeID) -> SimulatedMachine? {
        machines.first { $0.process?.node.id == id || $0.id == id || $0.persistedState?.id == id }
    }

    /// Whether a machine holds a version or a newer one, or may have lost it since the call was
    /// invoked, in a crash or because it may have been removed.
    func mayHold(
        _ version: GrepvineVersion, of key: GrepvineKey, _ machine: SimulatedMachine,
        since call: ClientCall
    ) -> Bool {
        checker.crashCount(of: machine.index) > call.crashCounts[machine.index]
            || holds(version, of: key, machine)
    }

    private func holds(_ version: GrepvineVersion, of key: GrepvineKey, _ machine: SimulatedMachine)
        -> Bool
    {
        guard let process = machine.process else { return false }
        return key.bytes.withUnsafeBytes { bytes in
            let record = process.node.store.find(key)
            if let record, record.version >= version { return true }
            // An owner may rightly lack the version that it acknowledged: the record may since have
            // been evicted, or deleted and its tombstone purged.
            let limit = process.node.store.evictionLimit(of: bytes, Partition(of: key))
            if let limit, limit >= version.clock { return true }
            return record == nil
                && process.node.replica.horizons[Partition(of: key)].stable >= version.clock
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

    private func quiescenceBlocker(of node: Node) -> String? {
        guard let topology = node.topology else { return "has not joined a cluster" }
        let members = machinesInService
        if topology.digest != members[0].process?.node.topology?.digest {
            return "has a different topology from \(members[0].name)"
        }
        if topology.plan != nil || topology.members.count != members.count {
            return "has \(topology.members.count) members and \(topology.remainingMoves) moves left"
        }
        // The completion of an interrupted removal waits for leases, long after the faults.
        if node.context.votes?.accepted != nil { return "has accepted an undecided topology" }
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
        if node.pendingWork != .zero { return "has pending \(node.pendingWork)" }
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
            if machine.index == 1 { query.consistency = .one }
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
        for key in workload.keys where !mayBeGoneSinceFinalRead(key) {
            let entry = finalEntries[key] ?? nil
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

    /// Whether the value of a final read has an expiry, or an owner has evicted it since. A full
    /// node also evicts without clients, when it writes the tombstones of expired values.
    private func mayBeGoneSinceFinalRead(_ key: GrepvineKey) -> Bool {
        guard let entry = finalEntries[key] ?? nil else { return false }
        return entry.expiry != nil || mayBeEvicted(key)
    }

    /// Whether the policy may evict any key, and an owner lacks this one.
    func mayBeEvicted(_ key: GrepvineKey) -> Bool {
        guard checker.allowsEviction, !checker.evictsOnlyExpiring else { return false }
        let owners = machinesInService[0].process?.node.topology?.owners(of: Partition(of: key))
        return owners?.contains { machine(of: $0)?.process?.node.store.find(key) == nil } ?? false
    }

    /// Checks that a final grep counted each unreadable value once, unless it may be gone.
    private func checkUnreadableValues(_ counted: Int, of name: String) {
        let unreadable = finalEntries.filter { EncodedValues.isUnreadable($1?.value ?? []) }.keys
        let lasting = unreadable.count { !mayBeGoneSinceFinalRead($0) }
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
                StoredEntry(
                    value: hit.lines.flatMap { $0.bytes + ($0.hasLineFeed ? [10] : []) },
                    contentType: .text, version: hit.version, expiry: nil, mayBeStale: true)
            }
            checker.checkRead(read, found: entry, at: wall)
        }
        checkedGreps += grep.reads.isEmpty ? 0 : 1
    }

    /// Tells the history checker which of the writes in flight a node stores. A reader would
    /// rarely find one that only a minority has, and that is soon overwritten.
    func recordStoredValues(of process: SimulatedProcess) {
        for (_, key) in checker.openWrites {
            guard let stored = process.node.store.find(key), !stored.isStub,
                process.recordedVersions.updateValue(stored.version, forKey: key) != stored.version,
                let record = process.node.store.original(of: stored)
            else { continue }
            checker.recordStored(Array(record.value))
        }
    }

    /// Checks that each grep hit comes from a value that a client wrote. Hits may be stale while
    /// faults are active.
    func checkOrigin(of hits: [GrepHit], _ call: Int) {
        for hit in hits where KeyValueWorkload.owns(hit.key) {
            for line in hit.lines where line.number == 1 {
                if !checker.wasWritten(line.bytes, of: hit.key) {
                    violations.append(
                        "grep \(call): found a value that was never written to \(hit.key)")
                }
            }
        }
    }

    /// Checks that a lookup by prefix in a node's segments finds the same values as its key index.
    func checkPrefixLookup(on machine: SimulatedMachine) {
        let starts = workload.keys.prefix(8).map { Array($0.bytes.prefix(2)) }
        guard let process = machine.process, let prefixes = KeyPrefixes(starts) else { return }
        var lookup = PrefixLookup(prefixes, budget: 1 << 24)
        guard let found = lookup.run(in: process.node.store) else { return }
        var expected: [RecordView] = []
        _ = process.node.store.scan { record in
            if starts.contains(where: { record.key.starts(with: $0) }) { expected.append(record) }
            return true
        }
        // While a segment is being spilled, the key index points to stubs of its records.
        func values(_ records: some Sequence<RecordView>) -> [String] {
            records.filter { !$0.isTombstone }.map { "\(Array($0.key)) \($0.version)" }.sorted()
        }
        if values(found.joined()) != values(expected) {
            violations.append("a lookup by prefix on \(machine.name) differs from its key index")
        }
    }
}

/// Checks that chunks have the lifetime of their collection (docs/design/data-types.md).
extension Simulator {
    /// Waits until every live root on every node has all of its chunks and no other chunk remains.
    /// The wait covers the chunks of failed writers, which only a periodic scan collects.
    func checkChunks() {
        guard plan.hasLedger || plan.hasRedisClients else { return }
        let end = now + 60 * Self.second
        while let mismatch = machines.lazy.compactMap(chunkMismatch).first {
            guard now < end else { return violations.append("chunks: \(mismatch)") }
            run(until: now + Self.second)
        }
    }

    /// Describes a collection whose stored chunks differ from those that its root lists. Scans the
    /// records, because the store's own directory of chunks could be wrong.
    private func chunkMismatch(on machine: SimulatedMachine) -> String? {
        guard let process = machine.process else { return nil }
        let time = process.node.now.wall
        var listed: Set<GrepvineKey> = []
        var stored: Set<GrepvineKey> = []
        for partition in Partition.all where process.node.store.digest(of: partition) != .empty {
            _ = process.node.store.scan(in: partition) { view in
                guard view.isLive(at: time) else { return true }
                if view.contentType.isChunk { stored.insert(GrepvineKey(Array(view.key))) }
                guard view.contentType.isChunked else { return true }
                let root = view.record
                for name in RootRecord.chunkNames(in: root.value) {
                    listed.insert(InternalKey.chunk(name, of: root.key))
                }
                return true
            }
        }
        guard let chunk = listed.symmetricDifference(stored).min() else { return nil }
        let collection = InternalKey.parseChunk(chunk.bytes)?.collection ?? chunk
        return listed.contains(chunk)
            ? "\(machine.name) lacks a chunk of \(collection)"
            : "\(machine.name) has an unreferenced chunk of \(collection)"
    }

    /// Whether some owner stores the key as a chunked collection.
    func isChunked(_ key: GrepvineKey) -> Bool {
        machines.compactMap(\.process).contains {
            $0.node.store.find(key)?.contentType.isChunked ?? false
        }
    }
}

/// Runs and checks the compression of values (docs/design/storage.md).
extension Simulator {
    func compress(_ index: Int, boot: Int, _ job: CompressionJob) {
        drive(index, boot: boot) { $0.handle(.compressed(job.run()), at: $1) }
        if compressionRandom.oneIn(32) { checkCompression(on: machines[index]) }
    }

    /// Returns a stored record as it was written. An unreadable record is a violation.
    func original(of view: RecordView, in process: SimulatedProcess) -> Record {
        if let original = process.node.store.original(of: view) { return original.record }
        let key = GrepvineKey(Array(view.key))
        violations.append("\(process.node.configuration.name) cannot read its value of \(key)")
        return .tombstone(key, view.version)
    }

    /// Checks that every compressed record decodes, and that the statistics match the records.
    func checkCompression(on machine: SimulatedMachine) {
        guard plan.hasCompression, let process = machine.process else { return }
        let statistics = process.node.store.statistics
        var found = statistics.compression
        found.values = 0
        found.savedBytes = 0
        _ = process.node.store.scan { view in
            guard view.isCompressed else { return true }
            _ = original(of: view, in: process)
            found.values += 1
            found.savedBytes += view.originalSize - view.size
            if view.isStub { count("compression with spilling") }
            if view.contentType.isChunk { count("compression with chunks") }
            return true
        }
        if found != statistics.compression {
            violations.append("\(machine.name) reports \(statistics.compression) but has \(found)")
        }
        if found.dictionaries > 0 { countIfCompressed("dictionary", on: machine) }
        if found.inlineBytes > 0 { countIfCompressed("waiting write", on: machine) }
        if statistics.evictions.total > 0 { countIfCompressed("eviction", on: machine) }
    }

    /// Counts an event in the coverage if the machine holds compressed values.
    func countIfCompressed(_ event: String, on machine: SimulatedMachine) {
        guard plan.hasCompression, let process = machine.process else { return }
        if process.node.store.statistics.compression.values > 0 {
            count("compression with \(event)")
        }
    }
}

/// Checks the spans of a run with `SimulationOptions.recordsSpans`.
extension Simulator {
    /// Makes a new process trace every request, without using the run's random numbers.
    func startTracing(_ machine: SimulatedMachine) {
        guard recordsSpans else { return }
        let seed = FastHash.fold(
            plan.seed ^ 0x9e37_79b9_7f4a_7c15,
            UInt64(machine.index) << 32 ^ UInt64(machine.boot) ^ 0xd1b5_4a32_d192_ed03)
        machine.process?.node.context.startTracing(seed: seed)
    }

    func collectSpans(of process: SimulatedProcess) {
        guard process.node.context.spans.finishedCount > 0 else { return }
        spans += process.node.context.spans.takeFinished().map { $0.finished(wallOffset: 0) }
    }

    /// Takes the open spans of a process that crashes too, so that their children have parents.
    func stopTracing(_ process: SimulatedProcess) {
        process.node.context.spans.endAll()
        collectSpans(of: process)
    }

    /// Checks that no span stays open in an idle cluster, and that each parent is in the trace.
    func checkSpans() {
        guard recordsSpans else { return }
        // The clients may have filled the memory again, and hints for a full node are never done.
        deleteBallast()
        wait(until: "all spans to end", atMost: 70) { simulator in
            simulator.machines.allSatisfy { $0.process?.node.context.spans.openCount ?? 0 == 0 }
        }
        for process in machines.compactMap(\.process) { stopTracing(process) }
        var traces: [UInt64: UInt128] = [:]
        for span in spans {
            count("span \(span.name)")
            if let type = span.attributes["error.type"], case .string(let code) = type {
                count("span error \(code)")
            }
            if traces.updateValue(span.traceID, forKey: span.spanID) != nil {
                violations.append("the span \(span.name) was recorded twice")
            }
        }
        for span in spans {
            guard let parent = span.parentSpanID, traces[parent] != span.traceID else { continue }
            violations.append("the span \(span.name) has no parent in its trace")
        }
    }
}
