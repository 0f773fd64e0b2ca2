import GrepvineDistCore
import GrepvineGossip

/// Status messages of a node without a topology, for `/readyz`, client errors and the log.
extension Formation {
    /// Describes what the node is waiting for and what the operator can do about it.
    func waiting(_ context: borrowing NodeContext) -> String {
        if let cluster = foreign { return outsiderText(cluster, context) }
        let silent = findings.map { "; \($0.seed): \($0.text)" }.joined()
        guard let expected = context.configuration.expected else {
            return "looking for cluster \(context.configuration.cluster) at its seeds" + silent
        }
        let seen = context.gossip.members.filter { $0.liveness == .alive }.map(\.name)
        return "waiting until \(expected) nodes see one another; this one sees \(seen.count)"
            + " (\(seen.shortList))" + silent
    }

    private func outsiderText(_ cluster: Topology, _ context: borrowing NodeContext) -> String {
        let configuration = context.configuration
        if let namesake = namesake(context), let seen = context.gossip.member(namesake.id) {
            let place = "\(seen.name) at \(seen.address)"
            guard seen.liveness == .alive else {
                return "about to replace the dead member \(place)"
            }
            return
                "node \(configuration.name) at \(configuration.address) is waiting to"
                    + " replace member \(place), which is still alive; stop that member, or"
                    + " give this node a different name"
        }
        let away = cluster.members.filter { context.gossip.member($0.id)?.liveness != .alive }
            .map { context.gossip.member($0.id)?.name ?? $0.name }
        let outside =
            "cluster \(cluster.cluster) was formed without a node called \(configuration.name)"
        guard !away.isEmpty else {
            return "\(outside); all members are alive, and adding a member is not supported yet"
        }
        return "\(outside); to replace a lost member, start this node with --replace NAME"
            + " (down: \(away.shortList))"
    }

    /// Logs the status every 30 seconds, after diagnosing any unresponsive seeds. The first warning
    /// comes after 10 seconds, or immediately if the cluster was formed without this node.
    mutating func sayWaiting(_ context: inout NodeContext) {
        let isOutside = foreign != nil
        if said?.isOutside != isOutside {
            let patience = isOutside ? Duration.zero : .seconds(10)
            said = (isOutside, context.now.instant + patience)
        }
        guard let again = said?.again, again <= context.now.instant else { return }
        said = (isOutside, context.now.instant + .seconds(30))
        let silent = isOutside ? [] : context.gossip.silentSeeds
        guard silent.isEmpty else { return context.effects.append(.inquire(silent)) }
        onInquired([], &context)
    }

    /// Logs the status together with the diagnoses of unresponsive seeds.
    mutating func onInquired(_ findings: [SeedFinding], _ context: inout NodeContext) {
        guard context.topology == nil else { return }
        self.findings = []
        let name =
            foreign != nil
            ? "not-a-member" : context.gossip.isIsolated ? "seeds-unreachable" : "no-cluster-yet"
        var event = LogEvent(.warning, name, ["hint": .text(waiting(context))])
        event.fields += findings.map {
            LogEvent.Field(name: "\($0.seed)", value: .text($0.text))
        }
        self.findings = findings
        context.effects.append(.log(event))
    }
}

extension [String] {
    /// The first eight names, comma-separated, for use in messages.
    var shortList: String { prefix(8).joined(separator: ", ") + (count > 8 ? ", …" : "") }
}
