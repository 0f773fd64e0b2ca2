import GrepvineDistCore
import GrepvineReplication

/// Validates changes of the cluster settings, and drafts their topologies.
extension ClusterView {
    private static let weightPrefix = "weight."

    /// Returns the topology in which a setting has the value; nil if it has that value already.
    func setting(_ name: String, to text: String) throws(Failure) -> Topology? {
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
            return ClusterSettings(flags: topology.members.map { flagValues[$0.id] ?? defaults })
        }
        var settings = topology.settings
        settings.version += 1
        return settings
    }

    private func setting(replicas: Int) throws(Failure) -> Topology? {
        guard replicas != topology.replicas else { return nil }
        try requireNoRunningPlan()
        let count = Self.processCount(staying: topology.members)
        guard replicas <= max(count, topology.replicas) else {
            throw Self.refusal(
                "\(replicas) replicas need \(replicas) members, and the cluster has \(count);"
                    + " add nodes first")
        }
        var draft = TopologyDraft(topology)
        (draft.replicas, draft.settings) = (replicas, nextSettings)
        return try planned(draft)
    }

    private func setting(weight: UInt16, of ids: [NodeID]) throws(Failure) -> Topology? {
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
        throws(Failure) -> Int
    {
        let syntax = SettingSyntax.integer(range)
        guard let number = syntax.parse(text), syntax.isInRange(number) else {
            throw invalid(text, name, expected: syntax.expected)
        }
        return number
    }

    private static func invalid(_ text: String, _ name: String, expected: String) -> Failure {
        refusal("invalid value \"\(text.prefix(64))\" for \(name); expected \(expected)")
    }
}
