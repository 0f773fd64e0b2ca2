/// Limits for `POST /v1/ingest` on one node.
public struct NodeIngestSettings: Hashable, Sendable {
    /// Maximum size of a request's body in bytes, after decompression. Default: 16 GiB.
    public var maxBodySize = 16 << 30
    /// Maximum size in bytes of the body of a request with an `Idempotency-Key`, which the node
    /// holds in memory. Default: 16 MiB.
    public var maxIdempotentSize = 16 << 20
    /// How long an `Idempotency-Key` is remembered. Default: 1 hour.
    public var idempotencyWindow = Duration.seconds(3600)
    /// Maximum number of requests per second, over all users; 0 (the default) for no limit.
    public var rate = 0

    /// Creates the default settings.
    public init() {}
}
