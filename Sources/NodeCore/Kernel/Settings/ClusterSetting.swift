package import GrepvineDistCore

/// A setting that has one value in the whole cluster (docs/design/topology.md). The topology stores
/// the value as text, and each node copies it to its `NodeConfiguration`.
///
/// The replication factor and the weights are not in this table. They decide the placement, and so
/// are properties of the topology itself.
package struct ClusterSetting: Sendable {
    /// The name of the flag, without its dashes.
    package let name: String
    /// The key in the configuration file, under which `config show` lists the setting.
    let key: String
    /// The valid values, phrased to follow "expected" in an error message.
    package let expected: String
    /// Formats the value that a configuration has.
    let text: @Sendable (NodeConfiguration) -> String
    /// Assigns a value to a configuration, unless the text is malformed.
    let assign: @Sendable (String, inout NodeConfiguration) -> Void
    /// Returns the canonical form of an operator's text; nil if it is malformed or out of range.
    package let validated: @Sendable (String) -> String?
    /// Chooses the cluster's first value from the members' flags; nil if none is well formed.
    let initial: @Sendable ([String]) -> String?

    package static let replicasRange = 1...7
    package static let weightRange = 1...10_000
    package static let valueSizeRange = 1...Record.maxValueSize
    package static let removalDelayRange = Duration.seconds(1)...(.seconds(30 * 86_400))
    package static let bandwidthRange = (64 << 10)...(1 << 36)
    package static let concurrencyRange = 1...256

    /// The settings, each with the safest choice among flags that differ.
    package static let all: [ClusterSetting] = [
        ClusterSetting("eviction", "eviction", \.limits.eviction, .eviction) {
            // A rejected write can be repeated, but an eviction cannot be undone.
            $0.contains(.noeviction)
                ? .noeviction : $0.contains(.volatileS3fifo) ? .volatileS3fifo : .s3fifo
        },
        ClusterSetting(
            "read-consistency", "read.consistency", \.readConsistency, .consistency, strongest),
        ClusterSetting(
            "write-consistency", "write.consistency", \.writeConsistency, .consistency, strongest),
        ClusterSetting(
            "max-value-size", "max.value_size", \.limits.maxValueSize, .bytes(valueSizeRange)
        ) { $0.sorted()[$0.count / 2] },
        ClusterSetting("auto-join", "auto.join", \.rebalance.autoJoin, .onOrOff) {
            !$0.contains(false)
        },
        ClusterSetting(
            "auto-remove-after", "auto.remove_after", \.rebalance.autoRemoveAfter, .removalDelay
        ) { delays in
            let longest = delays.compactMap { $0.duration(isDisposable: false) }.max() ?? .zero
            return [.never, .automatic].first(where: delays.contains) ?? .after(longest)
        },
        ClusterSetting(
            "auto-remove-quorum", "auto.remove_quorum", \.rebalance.autoRemoveQuorum, .removalQuorum
        ) { $0.contains(.majority) ? .majority : .any },
        ClusterSetting(
            "rebalance-bandwidth", "rebalance.bandwidth", \.rebalance.bandwidth,
            .bytes(bandwidthRange)
        ) { $0.reduce(.max, min) },
        ClusterSetting(
            "rebalance-concurrency", "rebalance.concurrency", \.rebalance.concurrency,
            .integer(concurrencyRange)
        ) { $0.reduce(.max, min) },
    ]

    /// - Parameter choose: Selects one of the members' values, of which there is at least one.
    private init<Value>(
        _ name: String, _ key: String,
        _ path: any WritableKeyPath<NodeConfiguration, Value> & Sendable,
        _ syntax: SettingSyntax<Value>, _ choose: @escaping @Sendable ([Value]) -> Value
    ) {
        self.name = name
        self.key = key
        expected = syntax.expected
        text = { syntax.format($0[keyPath: path]) }
        assign = { text, configuration in
            if let value = syntax.parse(text) { configuration[keyPath: path] = value }
        }
        validated = { syntax.parse($0).flatMap { syntax.isInRange($0) ? syntax.format($0) : nil } }
        initial = { texts in
            let values = texts.compactMap(syntax.parse)
            return values.isEmpty ? nil : syntax.format(choose(values))
        }
    }

    /// Returns the level that needs the most replies. `GrepvineConsistency` lists the weakest first.
    @Sendable private static func strongest(_ levels: [GrepvineConsistency]) -> GrepvineConsistency
    {
        GrepvineConsistency.allCases.last(where: levels.contains) ?? .quorum
    }
}

extension ClusterSettings {
    /// Creates version 1 from the flags of all members; see `NodeConfiguration.clusterValues`.
    package init(flags: [[String: String]]) {
        self.init()
        version = 1
        for setting in ClusterSetting.all {
            values[setting.name] = setting.initial(flags.compactMap { $0[setting.name] })
        }
    }
}

extension NodeConfiguration {
    /// The value of each cluster setting in this configuration, by name.
    package var clusterValues: [String: String] {
        Dictionary(uniqueKeysWithValues: ClusterSetting.all.map { ($0.name, $0.text(self)) })
    }

    /// Returns a copy in which the cluster's values replace this node's own.
    package func applying(_ settings: ClusterSettings?) -> NodeConfiguration {
        var configuration = self
        for setting in ClusterSetting.all {
            if let text = settings?.values[setting.name] { setting.assign(text, &configuration) }
        }
        return configuration
    }
}
