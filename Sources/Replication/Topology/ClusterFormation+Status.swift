import GrepvineDistCore
import GrepvineGossip

/// Status messages of a node without a topology, for `/readyz`, client errors and the log.
extension ClusterFormation {
    /// The error message for requests to a node without a topology.
    package func notReadyMessage(_ context: borrowing NodeContext) -> String {
        guard !context.configuration.staysOut else {
            return "this node has left the cluster, and joins again only with another --join-id"
        }
        return "this node has not joined a cluster yet: \(statusMessage(context))"
    }

    /// Describes what the node is waiting for and what the operator can do about it.
    func statusMessage(_ context: borrowing NodeContext) -> String {
        if let cluster = foreignTopology { return nonMemberStatus(cluster, context) }
        let silent = seedDiagnoses.map { "; \($0.seed): \($0.text)" }.joined()
        guard let expected = context.configuration.expectedNodes else {
            return "looking for cluster \(context.configuration.cluster) at its seeds" + silent
        }
        let missing = missingInitialMembers(context)
        guard missing.isEmpty else {
            return "looking for cluster \(context.configuration.cluster), or for"
                + " \(missing.shortList) to form it" + silent
        }
        let seen = context.gossip.members.filter { $0.liveness == .alive }.map(\.name)
        return "waiting until \(expected) nodes see one another; this one sees \(seen.count)"
            + " (\(seen.shortList))" + silent
    }

    private func nonMemberStatus(_ cluster: Topology, _ context: borrowing NodeContext) -> String {
        let configuration = context.configuration
        if let replaced = replacementTarget(context), let seen = context.gossip.member(replaced.id)
        {
            let member = "\(seen.name) at \(seen.address)"
            guard seen.liveness == .alive else {
                return "about to replace the dead member \(member)"
            }
            return
                "node \(configuration.name) at \(configuration.address) is waiting to"
                + " replace member \(member), which is still alive; stop that member, or"
                + " give this node a different name"
        }
        let down = cluster.members.filter { context.gossip.member($0.id)?.liveness != .alive }
            .map { context.gossip.member($0.id)?.name ?? $0.name }
        let prefix =
            "cluster \(cluster.cluster) has no member called \(configuration.name)"
        guard configuration.replaces == nil else {
            return "\(prefix), and has no member to replace of the name given with --replace"
                + (down.isEmpty ? "" : " (down: \(down.shortList))")
        }
        let waiting =
            cluster.plan == nil
            ? "waiting to be admitted (see grepvine topology)"
            : "waiting for its current rebalance to finish"
        guard !down.isEmpty else { return "\(prefix); \(waiting)" }
        return "\(prefix); \(waiting); to replace a lost member instead, start this node with"
            + " --replace NAME (down: \(down.shortList))"
    }

    /// Logs the status every 30 seconds, after diagnosing any unresponsive seeds. The first warning
    /// comes after 10 seconds, or immediately if this node cannot join the cluster it has found.
    package mutating func logStatusIfDue(_ context: inout NodeContext) {
        let isOutside = foreignTopology != nil
        if statusLog?.isOutside != isOutside {
            let delay = isOutside && !wantsToJoin(context) ? Duration.zero : .seconds(10)
            statusLog = (isOutside, context.now.instant + delay)
        }
        guard let again = statusLog?.again, again <= context.now.instant else { return }
        statusLog = (isOutside, context.now.instant + .seconds(30))
        let silent = isOutside ? [] : context.gossip.unreachableSeeds
        guard silent.isEmpty else { return context.effects.append(.diagnoseSeeds(silent)) }
        onSeedsDiagnosed([], &context)
    }

    /// Logs the status together with the diagnoses of unresponsive seeds.
    package mutating func onSeedsDiagnosed(
        _ diagnoses: [SeedDiagnosis], _ context: inout NodeContext
    ) {
        guard context.topology == nil else { return }
        self.seedDiagnoses = []
        let name =
            foreignTopology != nil
            ? "not-a-member" : context.gossip.isIsolated ? "seeds-unreachable" : "no-cluster-yet"
        var event = LogEvent(.warning, name, ["hint": .text(statusMessage(context))])
        event.fields += diagnoses.map {
            LogEvent.Field(name: "\($0.seed)", value: .text($0.text))
        }
        self.seedDiagnoses = diagnoses
        context.effects.append(.log(event))
    }
}

extension [String] {
    /// The first eight names, comma-separated, for use in messages.
    package var shortList: String { prefix(8).joined(separator: ", ") + (count > 8 ? ", …" : "") }
}
