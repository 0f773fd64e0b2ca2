/// Settings for growing and shrinking a cluster.
public struct NodeRebalanceSettings: Sendable {
    /// Whether new nodes join by themselves. If false, they wait for `grepvine topology apply`.
    /// Default: true.
    public var autoJoin = true
    /// How long a member must be dead before it is removed and its replicas are restored. If nil
    /// (the default), only `grepvine remove` does that.
    public var autoRemoveAfter: Duration?
    /// The maximum rate at which one node receives partitions, in bytes per second. A transfer is
    /// limited to 64 MiB per second while either side serves clients. Default: 2 GiB.
    public var bandwidth = 2 << 30
    /// The maximum number of partitions that one node receives at once. Default: 8.
    public var concurrency = 8

    /// Creates settings with the default values.
    public init() {}
}
