import GrepvineDistCore
import GrepvineGossip

/// What a node without a topology tells people: at `/readyz`, to clients, and in its log.
extension Formation {
    /// What the node waits for and, where somebody can help, how.
    func waiting(_ ground: borrowing Ground) -> String {
        if let cluster = foreign { return outsiderText(cluster, ground) }
        let silent = findings.map { "; \($0.seed): \($0.text)" }.joined()
        guard let expected = ground.configuration.expected else {
            return "looking for cluster \(ground.configuration.cluster) at its seeds" + silent
        }
        let seen = ground.gossip.members.filter { $0.liveness == .alive }.map(\.name)
        return "waiting until \(expected) nodes see one another; this one sees \(seen.count)"
            + " (\(seen.shortList))" + silent
    }

    private func outsiderText(_ cluster: Topology, _ ground: borrowing Ground) -> String {
        let configuration = ground.configuration
        if let namesake = namesake(ground), let seen = ground.gossip.member(namesake.id) {
            let place = "\(seen.name) at \(seen.address)"
            guard seen.liveness == .alive else {
                return "about to replace the dead member \(place)"
            }
            return
                "this node, \(configuration.name) at \(configuration.address), is to take the"
                + " place of the member \(place), which is there; it does so when that one is gone,"
                + " and a node beside it needs a name of its own"
        }
        let away = cluster.members.filter { ground.gossip.member($0.id)?.liveness != .alive }
            .map { ground.gossip.member($0.id)?.name ?? $0.name }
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
    mutating func sayWaiting(_ ground: inout Ground) {
        let isOutside = foreign != nil
        if said?.isOutside != isOutside {
            let patience = isOutside ? Duration.zero : .seconds(10)
            said = (isOutside, ground.now.instant + patience)
        }
        guard let again = said?.again, again <= ground.now.instant else { return }
        said = (isOutside, ground.now.instant + .seconds(30))
        let silent = isOutside ? [] : ground.gossip.silentSeeds
        guard silent.isEmpty else { return ground.effects.append(.inquire(silent)) }
        onInquired([], &ground)
    }

    /// Why the silent seeds say nothing.
    mutating func onInquired(_ findings: [SeedFinding], _ ground: inout Ground) {
        guard ground.topology == nil else { return }
        self.findings = []
        let name =
            foreign != nil
            ? "not-a-member" : ground.gossip.isIsolated ? "no-seed-answers" : "no-cluster-yet"
        var event = LogEvent(.warning, name, ["hint": .text(waiting(ground))])
        event.fields += findings.map {
            LogEvent.Field(name: "\($0.seed)", value: .text($0.text))
        }
        self.findings = findings
        ground.effects.append(.log(event))
    }
}

extension [String] {
    /// The first eight names with commas between them, for a message to people.
    var shortList: String { prefix(8).joined(separator: ", ") + (count > 8 ? ", …" : "") }
}
