package import GrepvineDistCore

/// The values of the cluster settings with which a node was started.
package struct NodeFlags {
    private struct Flag {
        let name: String
        let key: String
        let value: String
        /// Where the operator gave the value; nil if it is the default.
        let origin: String?
    }

    /// The value of each setting in `ClusterSetting.all`, by name.
    let values: [String: String]
    private var flags: [Flag] = []
    private let reports: [SettingReport]

    init(_ configuration: NodeConfiguration) {
        values = configuration.clusterValues
        reports = configuration.settings
        let defaults = NodeConfiguration()
        func flag(_ name: String, _ key: String, _ text: (NodeConfiguration) -> String) -> Flag {
            let value = text(configuration)
            // An embedded node has no reports, so only a value other than the default stands out.
            let origin =
                configuration.settings.first { $0.name == key }?.origin
                ?? (value == text(defaults) ? "default" : "configuration")
            return Flag(
                name: name, key: key, value: value, origin: origin == "default" ? nil : origin)
        }
        flags =
            [flag("replicas", "replicas") { "\($0.replicas)" }]
            + ClusterSetting.all.map { flag($0.name, $0.key, $0.text) }
    }

    /// The flags for which the cluster has another value, and that value.
    private func overridden(by topology: Topology) -> [(flag: Flag, value: String)] {
        flags.compactMap { flag in
            let value =
                flag.name == "replicas"
                ? "\(topology.replicas)" : topology.settings.values[flag.name]
            return value.flatMap { $0 == flag.value ? nil : (flag, $0) }
        }
    }

    /// Describes each flag that the operator gave and the cluster overrides.
    func warnings(in topology: Topology) -> [String] {
        overridden(by: topology).filter { $0.flag.origin != nil }.map { flag, value in
            SettingReport.warning(flag: flag.name, flag.value, clusterValue: value)
        }
    }

    /// The node's settings as `config show` prints them: with the cluster's values, the flags that
    /// those override, and the version of the cluster settings.
    package func reports(in topology: Topology?) -> [SettingReport] {
        guard let topology else { return reports }
        var reports = reports
        for (flag, value) in overridden(by: topology) {
            var rows = [SettingReport(name: flag.key, value: value, origin: "cluster")]
            if let origin = flag.origin {
                let name = flag.key + SettingReport.ignoredSuffix
                rows.append(SettingReport(name: name, value: flag.value, origin: origin))
            }
            let index = reports.firstIndex { $0.name == flag.key }
            reports.replaceSubrange(
                index.map { $0..<$0 + 1 } ?? reports.count..<reports.count, with: rows)
        }
        let version = "\(topology.settings.version)"
        if case let count = topology.settings.rules.count, count > 0 {
            let value = "\(count) (see grepvine rule list)"
            reports.append(SettingReport(name: "prefix.rules", value: value, origin: "cluster"))
        }
        return reports + [
            SettingReport(name: SettingReport.versionName, value: version, origin: "cluster")
        ]
    }
}
