import GrepvineServer
import GrepvineTools

/// Settings for growing and shrinking a cluster.
extension Setting {
    static let rebalance: [Setting] = [
        Setting(
            key: "auto.join", .choice(["on", "off"]), to: \.node.rebalance.autoJoin, .cluster,
            "Whether new nodes join by themselves. With off, a new node waits until an operator "
                + "admits it."),
        Setting(
            key: "auto.remove_after",
            .keyword(["auto", "never"], or: .duration(ClusterSetting.removalDelayRange)),
            to: \.node.rebalance.autoRemoveAfter, .cluster,
            "How long a member must be dead before it is removed and its replicas are restored "
                + "on the others. auto is 30s with --eviction s3fifo and without --data, and "
                + "otherwise never."),
        Setting(
            key: "auto.remove_quorum", .choice(of: NodeRebalanceSettings.RemovalQuorum.self),
            to: \.node.rebalance.autoRemoveQuorum, .cluster,
            "Members that a cache needs to remove dead ones. With any, both sides of a network "
                + "partition continue, and can grant the same lock."),
        Setting(
            key: "rebalance.bandwidth", .bytes(ClusterSetting.bandwidthRange),
            to: \.node.rebalance.bandwidth, .limits,
            "Maximum bytes per second that one node receives while partitions move. It does not "
                + "apply while a member is leaving."),
        Setting(
            key: "rebalance.concurrency", .integer(ClusterSetting.concurrencyRange),
            to: \.node.rebalance.concurrency, .limits,
            "Maximum number of partitions that one node receives at once."),
    ]
}
