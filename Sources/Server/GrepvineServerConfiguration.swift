public import GrepvineDistCore
public import GrepvineNodeCore
public import GrepvineTransport

/// Settings of an embedded server: the node's configuration plus listening ports, persistence and
/// connection limits.
///
/// The defaults and the valid values are those of `grepvine serve`. Creating a `GrepvineServer`
/// fails with `bad-configuration` if a setting is invalid.
public struct GrepvineServerConfiguration: Sendable {
    /// The node's settings, such as its name, cluster, seeds and memory limit.
    public var node = NodeConfiguration()
    /// The host or IP address to listen on. The default is `127.0.0.1`.
    public var listenHost = "127.0.0.1"
    /// The port for RPC (TCP) and gossip (UDP). The default is 7946; 0 selects a free port.
    public var port: UInt16 = 7946
    /// The port for Redis clients. The default is 7379; 0 selects a free port, and nil disables the
    /// endpoint.
    public var respPort: UInt16? = 7379
    /// The HTTP port. The default is 8379; 0 selects a free port, and nil disables the endpoint.
    public var httpPort: UInt16? = 8379
    /// The host that peers and clients use to reach this node. The default, nil, uses `listenHost`.
    public var advertisedHost: String?
    /// The directory for the node's identity, write-ahead log and checkpoint. With the default,
    /// nil, the node keeps everything in memory.
    public var dataDirectory: String?
    /// When the write-ahead log is synced to disk. The default is `batch`.
    public var fsync = NodeSyncPolicy.batch
    /// The way in which the node shuts down when its task is cancelled. With the default, nil, a
    /// node with a data directory stops, and one without leaves. It gives up only after 25 seconds
    /// in which the handover has made no progress.
    public var shutdown: GrepvineShutdown?
    /// The destinations of the node's logs and metrics, which the node's thread calls. Without a
    /// logger the node logs to standard error. Clients from `makeClient` inherit the hooks.
    public var hooks = GrepvineHooks()
    /// The destination of the spans that the node records; `node.tracing` selects the requests.
    /// With the default, nil, the node records none.
    public var spanSink: (any GrepvineSpanSink)?
    /// A directory that `grepvine certs create` wrote, like `--tls-dir`. It supplies `tls` and
    /// `gossipKeys` unless those are set. The default is nil.
    public var tlsDirectory: String?
    /// The initial gossip encryption keys: at most three, of which the first is used to encrypt.
    /// They are ignored if the data directory already contains a keyring.
    public var gossipKeys: [GrepvineSecretKey] = []
    /// The gossip encryption mode. The default, nil, requires encryption if any keys are configured
    /// or persisted, and otherwise turns it off.
    public var gossipEncryption: NodeGossipEncryption?
    /// The node's certificate files, which are read again when they change. With the default, nil,
    /// all TCP traffic is plaintext.
    public var tls: GrepvineTLSConfiguration?
    /// How `tls` is used. The default, nil, means `require` if `tls` is set.
    public var tlsMode: NodeTLSMode?
    /// The common name (CN) in the certificate of every member. The default is `node`.
    public var tlsNodeName = "node"
    /// Whether clients must present a password, a token or a certificate. With the default, nil,
    /// they must if TLS is required.
    public var requiresAuthentication: Bool?
    /// Whether the node may listen beyond loopback although TLS, authentication or gossip
    /// encryption is not required. The default is false.
    public var allowsInsecure = false
    /// The maximum number of client connections over all ports. The default is 10,000. Peer
    /// connections do not count, so clients cannot partition the cluster.
    public var maxConnections = 10_000
    /// How long a client may take to finish sending a command or to read its replies before it is
    /// disconnected. The default is 30 seconds. Idle connections and transfers of at least 1 KiB/s
    /// do not time out.
    public var clientTimeout = Duration.seconds(30)
    /// The number of threads that one grep may use on this node, from 1 to 64. The default, nil, is
    /// the number of available CPUs, at most 8, and leaves one CPU of a cgroup's quota unused.
    public var grepThreads: Int?
    /// The value of `--join-id`. A node that has left does not join again under the same value.
    package var joinID: String?
    /// Whether errors name the flags of `grepvine serve` instead of these properties.
    package var isFromFlags = false
    /// Whether the node's own address is among its seeds, once its port is known.
    package var isOwnSeed = false

    /// Creates a configuration with the default settings.
    public init() {}
}

extension GrepvineTLSConfiguration {
    /// A node's files in a directory that `grepvine certs create` wrote: `ca.pem`, `node.pem` and
    /// `node-key.pem`.
    public static func node(directory: String) -> Self {
        Self(
            caFile: directory + "/ca.pem", certificateFile: directory + "/node.pem",
            keyFile: directory + "/node-key.pem")
    }
}
