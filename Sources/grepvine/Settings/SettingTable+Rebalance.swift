import GrepvineServer
import GrepvineTools

/// Settings for growing and shrinking a cluster.
extension Setting {
    static let rebalance: [Setting] = [
        Setting(
            key: "auto.join", .choice(["on", "off"]), to: \.node.rebalance.autoJoin, .cluster,
            for: nodes,
            "Whether new nodes join by themselves. With off, a new node waits until an operator "
                + "admits it."),
        Setting(
            key: "auto.remove_after", .duration(ClusterSetting.removalDelayRange),
            to: \.node.rebalance.autoRemoveAfter, .cluster, for: nodes,
            "How long a member must be dead before it is removed and its replicas are restored "
                + "on the others. Default: never."),
        Setting(
            key: "rebalance.bandwidth", .bytes(ClusterSetting.bandwidthRange),
            to: \.node.rebalance.bandwidth, .limits, for: nodes,
            "Maximum bytes per second that one node receives while partitions move."),
        Setting(
            key: "rebalance.concurrency", .integer(ClusterSetting.concurrencyRange),
            to: \.node.rebalance.concurrency,
            .limits, for: nodes,
            "Maximum number of partitions that one node receives at once."),
    ]
}
