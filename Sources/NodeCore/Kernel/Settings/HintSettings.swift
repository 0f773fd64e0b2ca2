/// Limits for hinted handoff (Dynamo, DeCandia et al., 2007), in which a coordinator stores the
/// writes that a replica missed and replays them when it returns. Anti-entropy repairs the writes
/// whose hints exceed these limits.
public struct NodeHintSettings: Sendable {
    /// Maximum memory for all hints on this node, in bytes. The default is 64 MiB.
    public var memory = 64 << 20
    /// Maximum memory for the hints of any one target node, in bytes. The default is 32 MiB.
    public var memoryPerNode = 32 << 20
    /// How long an undelivered hint is kept. When a hint expires, anti-entropy repairs its
    /// partition instead. The default is three hours.
    public var maxAge = Duration.seconds(3 * 3600)

    /// Maximum number and size of unacknowledged hints per owner during replay.
    package static let maxInFlight = 128
    package static let maxInFlightBytes = 1 << 20

    /// Creates settings with the default values.
    public init() {}
}
