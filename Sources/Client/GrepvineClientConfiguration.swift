public import GrepvineDistCore
public import GrepvineTransport

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// The settings of a `GrepvineClient`: seed nodes, routing, consistency levels, timeouts and
/// limits.
///
/// `GrepvineClient.run()` fails with `bad-configuration` if a setting is out of range. Here and
/// in calls, a time limit counts as at most a hundred years.
public struct GrepvineClientConfiguration: Sendable {
    /// The strategy for choosing the node that receives a request.
    package enum Routing: Hashable, Sendable {
        /// Sends each request directly to the owners of its key.
        case direct
        /// Sends every request to one address: a load balancer, or a node that forwards it to the
        /// owners.
        case proxy(GrepvineAddress)
    }

    /// The RPC addresses from which the client fetches the topology, tried in order. Any member can
    /// be a seed, and direct routing needs at least one. Host names are resolved again for each
    /// connection.
    public var seeds: [GrepvineAddress]
    /// The expected cluster name. A node of another cluster is rejected with `wrong-cluster`. The
    /// default, nil, accepts any name.
    public var cluster: String?
    /// The name that identifies this client in node logs. Defaults to `client`.
    public var name = "client"
    /// The files for TLS. Each node's certificate must be valid for the host by which the client
    /// reaches it. The files are read again for new connections. The default, nil, turns TLS off.
    public var tls: GrepvineTLSConfiguration?
    /// The token or password with which the client authenticates. The default, nil, sends none.
    /// Calls fail with `unauthenticated` if the nodes reject the credentials, and with
    /// `permissionDenied` if the credentials do not allow the call.
    public var credentials: GrepvineCredentials?
    /// How requests are routed to nodes. Defaults to `.direct`.
    package var routing = Routing.direct
    /// The zone in which the client runs, as in the nodes' `--zone`. With direct routing, requests
    /// prefer the owners in this zone, and `localQuorum` counts them. The default, nil, prefers no
    /// zone, and `localQuorum` then counts in the zone of the node that receives the request.
    public var zone: String?
    /// The consistency level of reads that specify none. The default, nil, follows the
    /// cluster's default.
    public var readConsistency: GrepvineConsistency?
    /// The consistency level of writes that specify none. The default, nil, follows the
    /// cluster's default. For keys that the near cache covers, a level
    /// below QUORUM is raised to QUORUM.
    public var writeConsistency: GrepvineConsistency?
    /// How long a call without a timeout of its own waits for each reply, including topology
    /// discovery, connecting and retries. Defaults to 5 seconds.
    public var timeout = Duration.seconds(5)
    /// The time after which a grep without its own timeout stops if it makes no progress. No grep
    /// takes more than 10 minutes. The summary reports any partitions that were not searched.
    /// Defaults to 30 seconds.
    public var grepTimeout = Duration.seconds(30)
    /// The time limit for a `getOrCompute` call that specifies none. A computation is cancelled
    /// after this time, or after the longer limit of the call that started it. Must be positive;
    /// defaults to 60 seconds.
    public var computeTimeout = Duration.seconds(60)
    /// The time after which other clients take over a computation of this client if it stops
    /// renewing its lease. Must be from 100 milliseconds to 60 seconds; defaults to 5 seconds.
    public var computeLeaseTTL = Duration.seconds(5)
    /// Whether `getOrCompute` runs its closure and returns the result when the cluster is
    /// unreachable, has no quorum or is full. If false, the call throws. Defaults to true.
    public var computesDuringOutage = true
    /// The time limit for one connection attempt, including the handshake. Must be positive;
    /// defaults to 2 seconds.
    public var connectTimeout = Duration.seconds(2)
    /// The delays between attempts to connect to a node. The delay doubles with each failure, and
    /// jitter shortens it by up to half. Must be positive; defaults to 50 milliseconds to 1 second.
    public var reconnectDelay = Duration.milliseconds(50) ... .seconds(1)
    /// The maximum number of calls in flight per node. Further calls wait within their timeouts.
    /// Must be at least 1, and counts as at most 2³⁰; defaults to 1,024.
    public var maxInFlight = 1024
    /// The maximum size of a request or response in bytes, from 4 KiB to 1 GiB. The default, 17
    /// MiB, fits a 16 MiB value and its key. A near cache needs at least 2 MiB.
    public var maxFrame = 17 << 20
    /// The settings of the near cache, which answers repeated reads from the memory of the process.
    /// The default, nil, turns it off.
    public var nearCache: GrepvineNearCacheConfiguration?
    /// The destinations of the client's logs, metrics and spans. By default there are none.
    public var hooks = GrepvineHooks()
    /// How long a client-coordinated read or write waits for a replica's reply. Only tests may
    /// raise it, because nodes assume that no operation stays open much longer
    /// (docs/design/replication.md).
    package var ownerTimeout = Duration.milliseconds(250)
    /// Whether a slow read is also sent to one more owner (rule R3). Tests that count requests
    /// disable it.
    package var hedgesReads = true
    /// Whether eviction ignores this client's reads.
    package var isNoTouch = false
    package var inProcessNode: (any InProcessNode)?

    /// Creates the encoder for `Codable` values, once per value. The default sorts object keys, does
    /// not escape slashes, and writes dates in ISO 8601 without loss.
    public var jsonEncoder = Self.defaultJSONEncoder
    /// Creates the decoder for `Codable` values, once per value. The default reads ISO 8601 dates.
    public var jsonDecoder = Self.defaultJSONDecoder

    /// Creates a configuration that discovers the cluster through `seeds` and sends requests
    /// directly to the owners of each key. `cluster` is the expected cluster name, or nil to accept
    /// any.
    public init(seeds: [GrepvineAddress], cluster: String? = nil) {
        self.seeds = seeds
        self.cluster = cluster
    }

    /// Creates a configuration from seeds in the form `host`, `host:port` or `[address]:port`. The
    /// default port is 7946. `run()` fails with `bad-configuration` if a port is invalid.
    @_disfavoredOverload
    public init(seeds: [String], cluster: String? = nil) {
        let addresses = seeds.map {
            GrepvineAddress($0) ?? GrepvineAddress("\($0):\(Self.defaultPort)")
                ?? GrepvineAddress(host: $0, port: Self.defaultPort)
        }
        self.init(seeds: addresses, cluster: cluster)
    }

    private static let defaultPort: UInt16 = 7946

    /// Creates a configuration that sends every request to `proxy`, a load balancer or a single
    /// node. `cluster` is the expected cluster name, or nil to accept any.
    public init(proxy: GrepvineAddress, cluster: String? = nil) {
        self.init(seeds: [proxy], cluster: cluster)
        routing = .proxy(proxy)
    }
}

extension GrepvineClientConfiguration {
    /// The configuration with its open-ended settings limited, so that no sum overflows.
    var clamped: Self {
        var copy = self
        let durations: [WritableKeyPath<Self, Duration>] = [
            \.timeout, \.grepTimeout, \.computeTimeout, \.computeLeaseTTL, \.connectTimeout,
        ]
        for path in durations { copy[keyPath: path] = self[keyPath: path].clamped }
        copy.reconnectDelay = reconnectDelay.lowerBound.clamped...reconnectDelay.upperBound.clamped
        copy.maxInFlight = min(maxInFlight, 1 << 30)
        return copy
    }

    /// A description of the first invalid setting, or nil if the configuration is valid.
    var validationError: String? {
        if seeds.isEmpty, case .direct = routing {
            return "no seeds are configured; specify at least one node, such as 127.0.0.1:7946"
        }
        // An IPv6 address has at least two colons, and any other host has none.
        if let seed = seeds.first(where: { $0.host.isEmpty || $0.host.count { $0 == ":" } == 1 }) {
            return "the seed \"\(seed.host)\" is not a host with a port from 0 to 65535"
        }
        if zone?.isEmpty == true { return "zone is empty; use nil for a client without a zone" }
        if maxInFlight < 1 { return "maxInFlight is \(maxInFlight), the minimum is 1" }
        if maxFrame < 4096 || maxFrame > 1 << 30 {
            return "maxFrame is \(maxFrame), it must be between 4096 and \(1 << 30)"
        }
        if computeTimeout <= .zero {
            return "computeTimeout is \(computeTimeout), it must be positive"
        }
        if computeLeaseTTL < .milliseconds(100) || computeLeaseTTL > ComputeCommand.maxLeaseTTL {
            return "computeLeaseTTL is \(computeLeaseTTL), it must be between 0.1 and 60 seconds"
        }
        if connectTimeout <= .zero {
            return "connectTimeout is \(connectTimeout), it must be positive"
        }
        if reconnectDelay.lowerBound <= .zero {
            return "reconnectDelay begins at \(reconnectDelay.lowerBound), it must be positive"
        }
        if nearCache != nil, maxFrame < 2 << 20 {
            return "maxFrame is \(maxFrame), the minimum with a near cache is \(2 << 20)"
        }
        return nearCache?.validationError
    }
}
