import GrepvineDistCore
import GrepvineStorage

/// Applies the cluster settings to this node (design decision 0072).
extension Node {
    /// Copies the values of a topology that was just adopted to the configuration, and logs the
    /// flags that they override.
    mutating func applySettings(of new: Topology, after old: Topology?) {
        guard new.settings != old?.settings || new.replicas != old?.replicas else { return }
        context.prefixRules = PrefixRules(new.settings)
        let eviction = context.limits.eviction
        context.configuration = context.configuration.applying(new.settings)
        context.clusterMaxValueSize =
            SettingsComparison(context)?.maxValueSize ?? context.limits.maxValueSize
        if context.limits.eviction != eviction { replica.beginMaintenance(context) }
        if old != nil {
            let version = Int(clamping: new.settings.version)
            context.log(.info, "settings-applied", ["version": .count(version)])
        }
        let known = old.map(context.flags.warnings) ?? []
        for warning in context.flags.warnings(in: new) where !known.contains(warning) {
            context.log(.warning, "settings-differ", ["hint": .text(warning)])
        }
    }
}

extension NodeContext {
    /// The flags that a member has reported; nil if it has not.
    func flagValues(of member: NodeID) -> [String: String]? {
        member == id ? flags.values : peers[member]?.report?.flagValues
    }
}
