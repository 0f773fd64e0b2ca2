package import GrepvineDistCore
import GrepvineDocuments

/// Applies the cluster settings to this node (docs/design/topology.md).
extension NodeContext {
    /// Copies the values of a topology that was just adopted to the configuration, and logs the
    /// flags that they override.
    package mutating func applySettings(
        of new: Topology, after old: Topology?, _ replica: inout LocalReplica
    ) {
        guard new.settings != old?.settings || new.replicas != old?.replicas else { return }
        prefixRules = PrefixRules(new.settings)
        let eviction = limits.eviction
        configuration = configuration.applying(new.settings)
        clusterMaxValueSize =
            SettingsComparison(self)?.maxValueSize ?? limits.maxValueSize
        if limits.eviction != eviction { replica.beginMaintenance(self) }
        if old != nil {
            let version = Int(clamping: new.settings.version)
            log(.info, "settings-applied", ["version": .count(version)])
        }
        let known = old.map(flags.warnings) ?? []
        for warning in flags.warnings(in: new) where !known.contains(warning) {
            log(.warning, "settings-differ", ["hint": .text(warning)])
        }
    }

    /// The flags that a member has reported; nil if it has not.
    package func flagValues(of member: NodeID) -> [String: String]? {
        member == id ? flags.values : peers[member]?.report?.flagValues
    }
}
