import GrepvineDistCore
import GrepvineGossip

/// What a node without a topology tells people: at `/readyz`, to clients, and in its log.
extension Formation {
    /// What the node waits for and, where somebody can help, how.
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
                "this node, \(configuration.name) at \(configuration.address), is to take the"
                + " place of the member \(place), which is there; it does so when that one is gone,"
                + " and a node beside it needs a name of its own"
        }
        let away = cluster.members.filter { context.gossip.member($0.id)?.liveness != .alive }
            .map { context.gossip.member($0.id)?.name ?? $0.name }
        let outside =
            "cluster \(cluster.cluster) was formed without a node called \(configuration.name)"
        guard !away.isEmpty else {
            return "\(outside), all its members are there, and it takes no new ones yet"
        }
        return "\(outside); if this one replaces a lost member, start it with --replace NAME"
            + " (away: \(away.shortList))"
    }

    /// A line when somebody has to do something, and again every half minute. Seeds that say
    /// nothing are looked into first. To wait is ordinary for the first seconds.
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

    /// Why the silent seeds say nothing.
    mutating func onInquired(_ findings: [SeedFinding], _ context: inout NodeContext) {
        guard context.topology == nil else { return }
        self.findings = []
        let name =
            foreign != nil
            ? "not-a-member" : context.gossip.isIsolated ? "no-seed-answers" : "no-cluster-yet"
        var event = LogEvent(.warning, name, ["hint": .text(waiting(context))])
        event.fields += findings.map {
            LogEvent.Field(name: "\($0.seed)", value: .text($0.text))
        }
        self.findings = findings
        context.effects.append(.log(event))
    }
}

extension [String] {
    /// The first eight names with commas between them, for a message to people.
    var shortList: String { prefix(8).joined(separator: ", ") + (count > 8 ? ", …" : "") }
}
