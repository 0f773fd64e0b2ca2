import GrepvineDistCore
import GrepvineDocuments
import GrepvineNodeCore

/// Validates the changes that operators request, and drafts their topologies.
extension ClusterView {
    /// Returns the topology that starts the change; nil if there is nothing left to do.
    ///
    /// - Throws: A definite failure that says why the change is not possible now.
    func topology(after change: TopologyChange) throws(GrepvineError) -> Topology? {
        switch change {
        case .join: return try admitting()
        case .leave(let names): return try draining(try members(named: names) { !isLeftBehind($0) })
        case .remove(let names, let force):
            let next = try removing(
                try members(named: names, preferring: isLeftBehind), force: force)
            costlyInvariant(
                Partition.all.allSatisfy { allowsForStaleOwners(of: $0, in: next) }, rule: "M5",
                "a quorum of epoch \(next.epoch) may lack a write from before the removal")
            return next
        case .abort: return try aborting()
        case .set(let name, let value): return try setting(name, to: value)
        case .rule(let prefix, let rule): return try setting(rule, for: prefix)
        }
    }

    /// Whether as many remaining owners as before a removal may lack a write in the topology after it.
    private func allowsForStaleOwners(of partition: Partition, in next: Topology) -> Bool {
        let remaining = topology.establishedOwners(of: partition).count { next.member($0) != nil }
        return next.maxStaleOwners(of: partition)
            >= min(topology.maxStaleOwners(of: partition), remaining - 1)
            || isDisposable && next.rebalance.resets[partition] == resetLimit
    }

    static func refusal(_ reason: String, _ code: GrepvineError.Code = .badRequest)
        -> GrepvineError
    {
        GrepvineError.notApplied(code, reason + "; nothing was changed")
    }

    /// Looks up members by name. The nodes of one process can only be named together,
    /// unless they are dead.
    ///
    /// - Parameter isPreferred: If it holds for some nodes of a process, its name means only those.
    func members(named names: [String], preferring isPreferred: (NodeID) -> Bool = { _ in true })
        throws(GrepvineError) -> [NodeID]
    {
        guard !names.isEmpty else { throw Self.refusal("no member was named") }
        var ids: Set<NodeID> = []
        for name in names {
            let found = topology.members.filter { self.name(of: $0) == name || $0.process == name }
            guard !name.isEmpty, let first = found.first else {
                let known = self.names(of: topology.members.map(\.id))
                throw Self.refusal("no member is named \"\(name)\" (the members are \(known))")
            }
            let siblings = topology.members.filter {
                !$0.process.isEmpty && $0.process == first.process
            }
            guard siblings.count <= found.count || downFor[first.id] != nil else {
                throw Self.refusal(
                    "\(name) is one of \(siblings.count) nodes of the process \(first.process);"
                        + " name the process instead")
            }
            let preferred = found.map(\.id).filter(isPreferred)
            ids.formUnion(preferred.isEmpty ? found.map(\.id) : preferred)
        }
        return ids.sorted()
    }

    /// Whether a node is dead although its process runs, as after a restart with fewer cores.
    private func isLeftBehind(_ node: NodeID) -> Bool {
        guard downFor[node] != nil, let process = topology.member(node)?.process else {
            return false
        }
        return topology.members.contains {
            unitName(of: $0) == process && reachable.contains($0.id)
        }
    }

    /// Whether a change may start: no plan is in progress, or one is held up for as long as nothing
    /// changes. The new plan then includes the moves that are left.
    var allowsNewPlan: Bool {
        guard topology.plan != nil else { return true }
        return !plantedBugs.contains(.blockedJoins)
            && blockers.contains { $0.isOutOfSpace || downFor[$0.id] != nil }
    }

    private func requireNoRunningPlan() throws(GrepvineError) {
        guard !allowsNewPlan else { return }
        throw Self.refusal(
            "a rebalance is in progress, with \(topology.remainingMoves.counted("move")) left;"
                + " wait for it (grepvine topology --wait) or abort it (grepvine topology abort)",
            .conflict)
    }

    private func admitting() throws(GrepvineError) -> Topology? {
        guard !candidates.isEmpty else {
            if topology.members.contains(where: { $0.state == .joining }) { return nil }
            throw Self.refusal("no node is waiting to join")
        }
        try requireNoRunningPlan()
        var draft = TopologyDraft(topology)
        for var candidate in candidates {
            candidate.state = .joining
            draft.members.append(candidate)
        }
        return try planned(draft)
    }

    /// Starts a leave, or adds it to the plan in progress.
    private func draining(_ ids: [NodeID]) throws(GrepvineError) -> Topology? {
        guard !ids.allSatisfy({ topology.member($0)?.state == .leaving }) else { return nil }
        let unreachable = ids.filter { !reachable.contains($0) }
        guard unreachable.isEmpty else {
            throw Self.refusal(
                "\(names(of: unreachable)) is unreachable; use grepvine remove for a dead member",
                .unavailable)
        }
        var draft = TopologyDraft(topology)
        for index in draft.members.indices where ids.contains(draft.members[index].id) {
            draft.members[index].state = .leaving
        }
        let left = Self.processCount(staying: draft.members)
        guard left >= minProcessCount else {
            let advice =
                left == 0 ? "" : "; add a node, or run grepvine config set replicas \(left)"
            throw Self.refusal(
                "without \(names(of: ids)) the cluster could keep \(left) of the"
                    + " \(topology.replicas.counted("replica")) of each key\(advice)")
        }
        return try planned(draft)
    }

    private func aborting() throws(GrepvineError) -> Topology? {
        guard let plan = topology.plan else { throw Self.refusal("no rebalance is in progress") }
        guard !plan.isRollback else {
            guard blockers.contains(where: \.isOutOfSpace) else { return nil }
            throw Self.refusal(
                "the rebalance is being rolled back already, and waits for space; add a node",
                .conflict)
        }
        var draft = TopologyDraft(topology)
        draft.rollBack()
        guard draft.members != topology.members || draft.replicas != topology.replicas else {
            throw Self.refusal("the removal of a member cannot be aborted")
        }
        let left = Self.processCount(staying: draft.members)
        guard left >= plan.originCopies else {
            throw Self.refusal(
                "members were removed since the rebalance began, and after a rollback the cluster"
                    + " could keep \(left) of the \(plan.originCopies.counted("replica"))"
                    + " of each key")
        }
        if draft.replicas != topology.replicas
            || draft.members.map(\.weight) != topology.members.map(\.weight)
        {
            draft.settings = nextSettings
        }
        return try requiringSpace(draft.build())
    }

    /// Completes a draft with a plan, and checks that the receivers have the space for it.
    func planned(_ draft: TopologyDraft) throws(GrepvineError) -> Topology {
        var draft = draft
        draft.replan()
        return try requiringSpace(draft.build())
    }

    /// Returns `next` if its plan fits, or lacks less space than the plan that it replaces.
    private func requiringSpace(_ next: Topology) throws(GrepvineError) -> Topology {
        guard let fullest = fullestReceiver(in: next),
            fullest.load > max(1, fullestReceiver(in: topology)?.load ?? 0)
        else { return next }
        throw Self.refusal(
            "\(name(of: fullest.member)) would hold about \(fullest.bytes) bytes, and has space for"
                + " \(fullest.capacity) (--max-memory, or the free space of its disk)", .overloaded)
    }

    /// The expected size of a member at the end of a plan, less what it can evict, and its limit.
    private struct ExpectedSize {
        let member: Member
        let bytes: Int
        let capacity: Int

        var load: Double { Double(bytes) / Double(max(1, capacity)) }
    }

    /// Returns the fullest member at the end of the plan of `next`, among those that grow by it.
    private func fullestReceiver(in next: Topology) -> ExpectedSize? {
        var gains: [NodeID: Int] = [:]
        for partition in Partition.all {
            for owner in next.targetOwners(of: partition) { gains[owner, default: 0] += 1 }
            for owner in topology.owners(of: partition) { gains[owner, default: 0] -= 1 }
        }
        let stored = perPartition(\.dataBytes)
        let saved = perPartition(\.savedBytes)
        let unevictable = perPartition { $0.dataBytes - $0.evictableBytes }
        let unevictableSaved = Int(Double(saved) * Double(unevictable) / Double(max(1, stored)))
        return next.members.compactMap { member in
            guard let report = reports[member.id], let capacity = report.capacityBytes else {
                return nil
            }
            let gain = gains[member.id, default: 0] - report.copied.count
            guard gain > 0 else { return nil }
            let (held, stored, saved) =
                report.flags.contains(.evicts)
                ? (report.dataBytes - report.evictableBytes, unevictable, unevictableSaved)
                : (report.dataBytes, stored, saved)
            // Values arrive uncompressed, and can shrink as much as they did on their senders.
            let growth = gain * stored + min(gain * saved, report.maxUncompressedBytes)
            return ExpectedSize(member: member, bytes: held + growth, capacity: capacity)
        }.max { $0.load < $1.load }
    }

    /// The number of processes that keep their partitions.
    static func processCount(staying members: [Member]) -> Int {
        let staying = members.filter { $0.state != .leaving }
        return Set(staying.map { $0.process.isEmpty ? $0.id.description : $0.process }).count
    }
}

/// Validates changes of the cluster settings, and drafts their topologies.
extension ClusterView {
    private static let weightPrefix = "weight."

    /// Returns the topology in which a setting has the value; nil if it has that value already.
    func setting(_ name: String, to text: String) throws(GrepvineError) -> Topology? {
        if name == "replicas" {
            return try setting(replicas: try Self.integer(text, name, ClusterSetting.replicasRange))
        }
        if name.hasPrefix(Self.weightPrefix) {
            let ids = try members(named: [String(name.dropFirst(Self.weightPrefix.count))])
            let weight = try Self.integer(text, name, ClusterSetting.weightRange)
            return try setting(weight: UInt16(weight), of: ids)
        }
        guard let setting = ClusterSetting.all.first(where: { $0.name == name }) else {
            let names = ["replicas", Self.weightPrefix + "NODE"] + ClusterSetting.all.map(\.name)
            throw Self.refusal(
                "\"\(name.prefix(64))\" is not a cluster setting (the cluster settings are"
                    + " \(names.joined(separator: ", ")))")
        }
        guard let value = setting.validated(text) else {
            throw Self.invalid(text, name, expected: setting.expected)
        }
        guard value != topology.settings.values[name] else { return nil }
        var draft = TopologyDraft(topology)
        draft.settings = nextSettings
        draft.settings.values[name] = value
        return draft.build()
    }

    /// The topology that adds the settings to a cluster that formed without the flags of some
    /// members; nil if it has settings, or while a member has not reported its flags.
    var topologyWithFirstSettings: Topology? {
        guard topology.settings.version == 0, flagValues.count == topology.members.count else {
            return nil
        }
        var draft = TopologyDraft(topology)
        draft.settings = nextSettings
        return draft.build()
    }

    /// The next version of the settings, with unchanged values. For the first version, a member
    /// that has not reported its flags counts with the defaults.
    var nextSettings: ClusterSettings {
        guard topology.settings.version > 0 else {
            let defaults = NodeConfiguration().clusterValues
            var first = ClusterSettings(
                flags: topology.members.map { flagValues[$0.id] ?? defaults })
            first.digestSecret = topology.settings.digestSecret
            return first
        }
        var settings = topology.settings
        settings.version += 1
        return settings
    }

    private func setting(replicas: Int) throws(GrepvineError) -> Topology? {
        guard replicas != topology.replicas else { return nil }
        try requireNoRunningPlan()
        let count = Self.processCount(staying: topology.members)
        guard replicas <= max(count, topology.replicas) else {
            throw Self.refusal(
                "\(replicas) replicas need \(replicas) members, and the cluster has \(count);"
                    + " add nodes first")
        }
        var draft = TopologyDraft(topology)
        draft.replicas = replicas
        draft.settings = nextSettings
        return try planned(draft)
    }

    private func setting(weight: UInt16, of ids: [NodeID]) throws(GrepvineError) -> Topology? {
        var draft = TopologyDraft(topology)
        for index in draft.members.indices where ids.contains(draft.members[index].id) {
            draft.members[index].weight = weight
        }
        guard draft.members != topology.members else { return nil }
        try requireNoRunningPlan()
        draft.settings = nextSettings
        return try planned(draft)
    }

    private static func integer(_ text: String, _ name: String, _ range: ClosedRange<Int>)
        throws(GrepvineError) -> Int
    {
        let syntax = SettingSyntax.integer(range)
        guard let number = syntax.parse(text), syntax.isInRange(number) else {
            throw invalid(text, name, expected: syntax.expected)
        }
        return number
    }

    private static func invalid(_ text: String, _ name: String, expected: String) -> GrepvineError {
        refusal("invalid value \"\(text.prefix(64))\" for \(name); expected \(expected)")
    }
}

/// Validates changes of the prefix rules, and drafts their topologies (docs/design/jobs.md).
extension ClusterView {
    /// Returns the topology in which a prefix has the rule, or none for nil; nil if that is so
    /// already.
    func setting(_ rule: PrefixRule?, for prefix: [UInt8]) throws(GrepvineError) -> Topology? {
        guard (1...PrefixRule.maxPrefixLength).contains(prefix.count) else {
            throw Self.refusal(
                "the prefix is \(prefix.count) bytes, it must be 1 to \(PrefixRule.maxPrefixLength)"
            )
        }
        let text = try rule.map(Self.validated)?.encoded
        // `String` equality would take two Unicode normal forms of a name for the same schema.
        let old = topology.settings.rules[prefix.hexadecimal]
        guard text.map({ Array($0.utf8) }) != old.map({ Array($0.utf8) }) else { return nil }
        var draft = TopologyDraft(topology)
        draft.settings = nextSettings
        draft.settings.rules[prefix.hexadecimal] = text
        let sizes = draft.settings.rules.map { $0.key.utf8.count + $0.value.utf8.count }
        guard sizes.count <= PrefixRule.maxCount, sizes.reduce(0, +) <= PrefixRule.maxTotalSize
        else {
            throw Self.refusal(
                "the limit is \(PrefixRule.maxCount) rules, with \(PrefixRule.maxTotalSize) bytes"
                    + " in all", .tooLarge)
        }
        return draft.build()
    }

    /// Returns the rule as it is stored, with a schema that has no whitespace.
    private static func validated(_ rule: PrefixRule) throws(GrepvineError) -> PrefixRule {
        guard rule != PrefixRule() else { throw refusal("a rule needs a lifetime or a schema") }
        guard case .schema(let text) = rule.validation else { return rule }
        do {
            let schema = try DocumentSchema(Array(text.utf8))
            return PrefixRule(lifetime: rule.lifetime, validation: .schema(schema.text))
        } catch {
            throw refusal("invalid schema: \(error.reason)")
        }
    }
}
