/// Settings for growing and shrinking a cluster.
public struct NodeRebalanceSettings: Sendable {
    /// Whether new nodes join by themselves. If false, they wait for `grepvine topology apply`.
    /// Default: true.
    public var autoJoin = true
    /// How long a member must be dead before it is removed and its replicas are restored. Default:
    /// `automatic`.
    public var autoRemoveAfter = RemovalDelay.automatic
    /// The part of a cache that may remove dead members. Default: `majority`.
    public var autoRemoveQuorum = RemovalQuorum.majority
    /// The maximum rate at which one node receives partitions, in bytes per second. A transfer is
    /// limited to 64 MiB per second while either side serves clients. Neither limit applies while
    /// a member is leaving. Default: 2 GiB.
    public var bandwidth = 2 << 30
    /// The maximum number of partitions that one node receives at once. Default: 8.
    public var concurrency = 8

    /// Creates settings with the default values.
    public init() {}

    /// The time after which a dead member is removed.
    @nonexhaustive public enum RemovalDelay: Hashable, Sendable {
        /// 30 seconds if the members are disposable, and otherwise `never`. Members are disposable
        /// if the eviction policy is `s3fifo` and none of them has a data directory.
        case automatic
        /// Only `grepvine remove` removes a dead member.
        case never
        /// A fixed time, from 1 second to 30 days.
        case after(Duration)

        /// The delay in a cluster of the given kind; nil for never.
        package func duration(isDisposable: Bool) -> Duration? {
            switch self {
            case .automatic: isDisposable ? .seconds(30) : nil
            case .never: nil
            // The delay is also the length of a lease, which is renewed once a second.
            case .after(let delay): isDisposable ? max(delay, .seconds(3)) : delay
            }
        }
    }

    /// The members that must be running for the automatic removal of disposable members.
    @nonexhaustive public enum RemovalQuorum: String, CaseIterable, Sendable {
        /// A majority of the council, so that at most one side of a network partition continues.
        case majority
        /// Any survivors. Both sides of a network partition continue, and can grant the same lock.
        case any
    }
}
