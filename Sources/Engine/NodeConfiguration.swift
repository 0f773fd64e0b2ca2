public import GrepvineDistCore
package import GrepvineGossip

/// Everything that a node is told before it starts. Cluster-wide values (`cluster`, `replicas`)
/// must agree on all nodes; the rest may differ.
public struct NodeConfiguration: Sendable {
    public var cluster = "grepvine"
    /// Unique in its cluster; empty for the host's name and the port.
    public var name = ""
    /// Where peers reach this node: RPC on TCP and gossip on UDP, same number.
    public var address = GrepvineAddress(host: "127.0.0.1", port: 7946)
    public var respPort: UInt16 = 0
    public var httpPort: UInt16 = 0
    public var seeds: [GrepvineAddress] = []
    /// The dead member whose place this node takes when it is no member itself; nil for the one
    /// that had its name.
    public var replaces: String?
    /// How many nodes must see one another before a new cluster forms (P5); nil joins only.
    public var expected: Int?
    public var replicas = 3
    public var readConsistency = GrepvineConsistency.quorum
    public var writeConsistency = GrepvineConsistency.quorum
    public var zone = ""
    /// Nodes with one label share a machine; empty for the host's name.
    public var host = ""
    public var weight: UInt16 = 100
    public var respMode = RESPMode.proxy
    public var compression = Compression.zones
    /// Quiet segments get an index, so that a grep need not read all of them.
    public var indexesForGrep = true
    /// Bytes of text that an index tells apart.
    package var indexUnitSize = 8 << 10
    public var limits = NodeLimits()
    public var timeouts = NodeTimeouts()
    public var hints = NodeHintSettings()
    public var repair = NodeRepairSettings()
    package var gossip = GossipConfiguration.lan
    public var gossipEncryption = NodeGossipEncryption.off
    /// Names of the gossip keys that the node starts with; nil without any.
    package var keyring: Keyring?
    /// Whether clients may have the runtime disturb the traffic with peers.
    public var allowsChaos = false
    /// Nil rejects scripts. `GrepvineScripting` provides `.lua`, which `grepvine serve` uses.
    public var scriptEngine: NodeScriptEngine?
    /// A fault on purpose, so that the simulator can show that it would find it.
    package var plantedBug: PlantedBug?
    /// What `config show` prints for a running node, in order.
    package var settings: [SettingValue] = []

    public init() {}

    /// Sets the pace of failure detection: `local`, `lan` or `wan`; others change nothing.
    public mutating func use(gossipPreset name: String) {
        switch name {
        case "local": gossip = .local
        case "wan": gossip = .wan
        default: gossip = .lan
        }
    }

    package enum PlantedBug: String, Sendable, CaseIterable {
        /// A replica that refused a write as older counts as one that took it (against W1).
        case countSupersededAsAck
        /// A coordinator keeps other bytes than it sends to the other owners (against V2).
        case equalVersionDifferentBytes
        /// Tombstones go when they are a second old, whoever has not seen them (against T1).
        case ageBasedPurge
        /// A write that comes late is taken though its fence has passed, as a hint would be that is
        /// replayed after the purge (against T2).
        case replayAfterPurge
        /// An owner does not tell readers what it let go of for room (against E1).
        case forgottenEvictions
        /// An owner searches what it holds for whoever has seen something newer (against G4).
        case blindSearches
        /// An owner promises an operation to keep older writes out, and does not (against C2).
        case forgottenPromises
        /// An operation whose leader was lost is done anew, whether it counted or not (against C6).
        case repeatedOperations
        /// A program writes its keys without a commit record (against 0037).
        case halfPrograms
        /// Answers leave before what they rest on is written to the disk (against D1).
        case unwrittenAnswers
        /// What another owner lacks is taken for deleted (against section 5).
        case absenceDeletes
    }

    /// Which frames to peers have bodies above a kilobyte compressed.
    public enum Compression: String, Sendable, CaseIterable {
        case none
        /// To peers in another zone, where bytes cost more than time.
        case zones
        case all
    }

    /// How a node answers a Redis client for a key that it does not own.
    public enum RESPMode: String, Sendable, CaseIterable {
        /// Any node serves any key.
        case proxy
        /// MOVED to the owner, as Redis Cluster does.
        case cluster
    }
}

/// Bounds: past each of them the answer is `overloaded` or an error, never growth (W6).
public struct NodeLimits: Sendable {
    /// Bytes of a value.
    public var value = 8 << 20
    /// Bytes of a piece of a list. A list is kept in pieces when it has more than two and a half of
    /// them.
    package var listPiece = 32 << 10
    /// Bytes of records and index in memory; nil for no limit.
    public var memory: Int? = 1 << 30
    public var eviction = NodeEviction.noeviction
    /// Evictions that are remembered for each partition; nil for as many as the memory allows.
    package var evictionsRemembered: Int?
    /// Operations that wait for other owners, and the bytes of their records.
    public var pendingOperations = 65_536
    public var pendingBytes = 256 << 20
    /// Bytes that wait to be sent to one peer.
    public var outboxBytes = 64 << 20
    /// Bytes that wait to be read by one client before it is cut off.
    public var outputBytes = 64 << 20
    /// Streams of hits that clients have open on one node.
    public var grepStreams = 64
    /// Searches of its own replicas that a node runs or keeps waiting.
    public var searches = 64
    /// Bytes that one search may look at; nil for all.
    public var searchBytes: Int?
    /// Documents in one batch of a search; a client gets twice as many.
    package var searchBatch = 128

    public init() {}
}

/// What happens when memory is full (E1).
public enum NodeEviction: String, Sendable, CaseIterable {
    /// Values that nobody read lately are left to the disk. Without a data directory writes are
    /// refused as overloaded.
    case noeviction
    /// Values that nobody read lately are forgotten.
    case s3fifo
}

/// How long things may take.
public struct NodeTimeouts: Sendable {
    /// A data operation, unless the client's deadline is shorter.
    public var operation = Duration.seconds(5)
    /// An owner that did not answer is asked again after this long.
    public var retry = Duration.milliseconds(500)
    /// A grep, unless the client's deadline is shorter.
    public var grep = Duration.seconds(30)
    /// An owner that lets a search wait for so long gets competition, unless all take long.
    public var grepHedge = Duration.seconds(1)
    /// A stream of hits that nobody reads is closed.
    public var idleStream = Duration.seconds(60)

    public init() {}
}
