public import GrepvineDistCore
package import GrepvineGossip

/// The settings of one node. `cluster` must be the same on all nodes.
///
/// `replicas`, the consistency levels, `limits.eviction`, `limits.maxValueSize` and `rebalance`
/// have one value in the whole cluster. They take effect when a cluster forms; afterwards the
/// cluster's values replace them, and `grepvine config set` changes those.
public struct NodeConfiguration: Sendable {
    /// The cluster name. Nodes with different cluster names reject each other. Default: `grepvine`.
    public var cluster = "grepvine"
    /// The node's name, unique within the cluster. If empty (the default), it is derived from the
    /// host name and port.
    public var name = ""
    /// The address at which peers reach this node. RPC (TCP) and gossip (UDP) use the same port.
    /// Default: `127.0.0.1:7946`.
    package var address = GrepvineAddress(host: "127.0.0.1", port: 7946)
    /// The source of the node's hash secrets. The runtime takes it from the operating system. It is
    /// independent of the node's seed, which clients can infer from IDs.
    package var secret = SipHash.Key.zero
    /// The Redis port advertised to peers and clients; 0 for none. The server sets it to the port
    /// that it listens on.
    package var respPort: UInt16 = 0
    /// The HTTP port advertised to peers and clients; 0 for none. The server sets it to the port
    /// that it listens on.
    package var httpPort: UInt16 = 0
    /// The host name or address that this node advertises to clients, in at most 180 bytes.
    /// If nil (the default), they use the same host as its peers.
    public var clientHost: String?
    /// The RPC port advertised to clients. If nil (the default), it is that of `address`.
    public var clientPort: UInt16?
    /// The Redis port advertised to clients. If nil (the default), it is `respPort`.
    public var clientRESPPort: UInt16?
    /// Addresses of nodes to contact to join the cluster. If empty (the default), a new node forms
    /// a single-node cluster.
    public var seeds: [GrepvineAddress] = []
    /// Those of `seeds` that differ between the machines of a deployment, because the operator has
    /// not configured them.
    package private(set) var addedSeeds: [GrepvineAddress] = []
    /// The name of the dead member that this node replaces; ignored once the node has joined. If
    /// nil (the default), the node replaces a dead member with its own name.
    public var replaces: String?
    /// Whether the data directory may be an old copy, such as a restored snapshot. The node then
    /// recovers from the other replicas before it counts towards any quorum. Default: false.
    public var startsInRecovery = false
    /// The number of nodes that must see one another to form a new cluster. If nil (the default), a
    /// node with seeds only joins an existing cluster.
    public var expectedNodes: Int?
    /// The names of the nodes or processes that must be among the `expectedNodes`. Nodes that are
    /// added later can then have the same settings, and never form a second cluster.
    package var initialMembers: [String] = []
    /// Whether the node has left its cluster in an earlier run, and must not contact it again.
    package var staysOut = false
    /// The replication factor: the number of nodes that store each key. Default: 3.
    public var replicas = 3
    /// The consistency level of reads that do not specify one. Default: `quorum`.
    public var readConsistency = GrepvineConsistency.quorum
    /// The consistency level of writes that do not specify one. Default: `quorum`.
    public var writeConsistency = GrepvineConsistency.quorum
    /// The node's rack or availability zone. Replicas of a key go to different zones where
    /// possible. Default: empty, for none.
    public var zone = ""
    /// Identifies the node's machine; replicas of a key go to different machines where possible. If
    /// empty (the default), the host name is used.
    public var host = ""
    /// The commit of the executable, for metrics. A node in another program does not know it.
    package var commit = "unknown"
    /// The name of the process, if it runs several nodes; see `Member.process`.
    package var process = ""
    /// Whether `name` was derived from the host name because none was configured.
    package var isNamedByHost = false
    /// The node's share of the partitions, relative to the weights of the other nodes. Default:
    /// 100.
    public var weight: UInt16 = 100
    /// How the node handles Redis commands for keys that it does not own. Default: `proxy`.
    public var respMode = RESPMode.proxy
    /// Which peers receive compressed messages. Default: `zones`.
    public var compression = Compression.zones
    /// Whether to build trigram indexes for data that has stopped changing, so that a grep scans
    /// less. Default: true.
    public var indexesForGrep = true
    /// Size in bytes of the blocks into which a trigram index divides the data. A grep scans or
    /// skips whole blocks.
    package var indexBlockSize = 8 << 10
    /// Whether clients must present a password, a token or a certificate. The server sets it.
    package var requiresAuthentication = false
    /// Whether only the holder of a node's certificate may act as a member. The server sets it.
    package var requiresNodeCertificates = false
    /// Limits on sizes, memory and concurrency.
    public var limits = NodeLimits()
    /// Timeouts for reads, writes and greps.
    public var timeouts = NodeTimeouts()
    /// Settings for hinted handoff.
    public var hints = NodeHintSettings()
    /// Limits for ingest over HTTP.
    public var ingest = NodeIngestSettings()
    /// Settings for anti-entropy.
    public var repair = NodeRepairSettings()
    /// Settings for changes of the cluster's members.
    public var rebalance = NodeRebalanceSettings()
    /// Settings for the sampling of traces.
    public var tracing = NodeTracingSettings()
    package var gossip = GossipConfiguration.lan
    /// The gossip encryption mode. The server overwrites it with the mode from its own
    /// configuration.
    package var gossipEncryption = NodeGossipEncryption.off
    /// The IDs of the gossip keys at startup; nil if there are none.
    package var keyring: KeyringMetadata?
    /// Whether clients may inject faults into this node's peer traffic (`grepvine chaos`). Default:
    /// false.
    public var allowsChaos = false
    /// Whether the MCP server on the HTTP port offers the tools that change data. Default: false.
    public var allowsMCPWrites = false
    /// The engine that runs scripts. If nil (the default), scripts are rejected.
    /// `GrepvineScripting` provides `.lua`, which `grepvine serve` uses.
    public var scriptEngine: NodeScriptEngine?
    /// Returns the CPU time of the node's thread in nanoseconds. The server sets it; without it,
    /// the time of a script is derived from its steps.
    package var cpuClock: (@Sendable () -> Int64)?
    /// The files that the HTTP port serves below `/ui/`, by name. Empty in an embedded node.
    package var webConsoleFiles: [String: [UInt8]] = [:]
    /// A deliberate bug, used to verify that the simulator's checks detect it.
    package var plantedBugs = PlantedBugs()
    /// The settings that `config show` prints for a running node, in order.
    package var settings: [SettingReport] = []

    /// Creates a configuration with the default settings.
    public init() {}

    /// Selects the timing of failure detection.
    ///
    /// - Parameter name: `local`, `lan` (the default) or `wan`. Any other name selects `lan`.
    public mutating func use(gossipPreset name: String) {
        switch name {
        case "local": gossip = .local
        case "wan": gossip = .wan
        default: gossip = .lan
        }
    }

    /// Deliberate bugs that the simulator can enable. Each violates one guarantee.
    package enum PlantedBug: String, Sendable, CaseIterable {
        /// A replica that rejected a write as superseded is counted as an acknowledgement (violates
        /// W1).
        case countSupersededAsAck
        /// The coordinator stores different bytes than it sends to the other owners (violates V2).
        case equalVersionDifferentBytes
        /// Tombstones are purged after one second, even if an owner has not seen them (violates
        /// T1).
        case ageBasedPurge
        /// A write older than the purge horizon (the timestamp up to which tombstone GC blocks
        /// writes) is accepted, such as a hint replayed after the purge (violates T2).
        case replayAfterPurge
        /// An owner that has evicted a key does not say so when it replies to a read (violates E1).
        case forgottenEvictions
        /// A recovering owner's replies to reads count towards quorums (violates R5).
        case recoveringVotes
        /// A node does not tell the other owners which keys clients have read (violates E2).
        case unreportedReads
        /// An owner runs a search although it lacks a version that the client has seen (violates
        /// G4).
        case staleSearches
        /// An owner answers greps and listings at QUORUM without a read barrier (violates G5).
        case unvouchedQueries
        /// An owner accepts writes older than the ballot that it has promised (violates C2).
        case forgottenPromises
        /// An owner stores a copy of a conditional accept that it has refused (violates C14).
        case forgottenRefusals
        /// An atomic command whose proposer failed is run again, even if it was already applied
        /// (violates C6).
        case repeatedCommands
        /// A transaction writes its keys without a commit record (violates C13).
        case partialTransactions
        /// Replies are sent before the records that they depend on are written to disk (violates
        /// D1).
        case repliesBeforePersist
        /// A closed connection keeps its part of the `MemoryBudget` (violates W6).
        case unreleasedClientMemory
        /// A single node writes the keys of a transaction one by one (see docs/design/storage.md).
        case unbatchedTransactions
        /// MSET and DEL write their keys separately (violates atomicity).
        case separateWrites
        /// FLUSHDB and transactions list the keys on one owner of each partition (violates C8).
        case singleOwnerListings
        /// A node that stops after a failed sync still writes a checkpoint (violates D1).
        case checkpointAfterFailedSync
        /// The files of dictionaries are not synced, and a power failure loses them (violates D1).
        case unsyncedDictionaries
        /// A restart after a power failure keeps the records that follow a lost one (violates D2).
        case recordsAfterGaps
        /// A restart after a power failure keeps the roots that lack chunks, and the tombstones of
        /// chunks (violates D2).
        case rootsWithoutChunks
        /// Recovery from a power failure accepts such roots and tombstones from a peer (violates
        /// D2).
        case receivedRootsWithoutChunks
        /// A purge round ends before its participants have it on disk (violates T4).
        case unsyncedPurges
        /// The chunks of a deleted, overwritten or expired collection are never collected (violates
        /// docs/design/data-types.md).
        case leakedChunks
        /// A record that another owner lacks is treated as deleted, although no tombstone exists.
        case absenceDeletes
        /// A replica serves requests that were routed by an earlier topology (violates M1).
        case uncheckedEpochs
        /// A new owner catches up with only one of the old owners (violates M3).
        case singleSource
        /// An old owner serves a catch-up before its earlier promises have ended (violates M3).
        case undrainedPromises
        /// A new owner answers for versions from before it had caught up (violates M6).
        case nodeWideHistory
        /// An owner stops answering for older versions before the joint phase ends (violates M8).
        case earlyHistoryStart
        /// An old owner keeps the records of a partition that has moved away.
        case keptPartitions
        /// The owners that remain after a removal count as having caught up (violates M5).
        case forgottenRemovals
        /// Automatic removal counts the time in which the judging node was cut off.
        case countedIsolation
        /// Any member's answer renews a membership lease, and an expired one keeps its records
        /// (violates M7).
        case renewedLease
        /// A deadline passes although the link is still delivering the reply (violates A4).
        case fixedDeadlines
        /// Recovery gets no more memory than ordinary writes (violates R5).
        case unreservedRecovery
        /// A move whose receiver has run out of space is never tried again.
        case abandonedMoves
        /// No node is admitted while a plan is held up.
        case blockedJoins
        /// Invalidations are lost without a gap in the sequence numbers (violates N1).
        case lostInvalidations
        /// A near cache takes its keys as current when a batch arrives (violates N1).
        case confirmationsOnArrival
        /// A near cache keeps a key that its own client has written (violates N1).
        case cachedOwnWrites
        /// Every batch of invalidations drops all keys, so unchanged keys do not stay cached.
        case needlessInvalidations
        /// A stream of changes does not record what it has delivered (violates F2).
        case forgottenDeliveries
        /// A stream of changes drops the versions that are older than itself (violates F3).
        case droppedLateChanges
        /// A stream of changes passes a gap without reporting it (violates F4).
        case silentGaps
        /// A stream of changes reports a gap for a hole in any one journal.
        case needlessGaps
        /// A stream of changes takes a restarted journal for complete if the cluster time is
        /// earlier than its reader's last read (violates F4).
        case clockedCompleteness
    }

    /// Selects the peers to which message bodies above about 1 KiB are sent compressed.
    @nonexhaustive public enum Compression: String, Sendable, CaseIterable {
        /// Never compresses.
        case none
        /// Compresses for peers in another zone, where bandwidth costs more than CPU time. Both
        /// nodes must have a zone.
        case zones
        /// Compresses for all peers.
        case all
    }

    /// How a node handles a Redis command for a key that it does not own.
    @nonexhaustive public enum RESPMode: String, Sendable, CaseIterable {
        /// The node serves any key, contacting its owners on the client's behalf.
        case proxy
        /// The node redirects the client to an owner with MOVED, as Redis Cluster does.
        case cluster
    }
}

/// Limits on a node's sizes, memory and concurrency. At a limit the node rejects or drops work
/// instead of using more memory.
public struct NodeLimits: Sendable {
    /// Maximum size of one value in bytes. Default: 8 MiB.
    public var maxValueSize = Record.defaultMaxValueSize
    /// Size in bytes of the largest chunks of a list. A list is chunked once it exceeds
    /// 2.5 times this size.
    package var chunkSize = 32 << 10
    /// The size in bytes from which the result of an atomic command is sent as a delta.
    package var minDeltaSize = 512
    /// Maximum memory for records and indexes in bytes; nil for no limit. Default: 1 GiB.
    public var maxMemory: Int? = 1 << 30
    /// The memory in bytes for the store and the `MemoryAllowance` together; nil outside a
    /// container, where each use has only its own limit.
    package var maxTotalMemory: Int?
    /// The bytes of freed segments that searches may keep in memory; nil for `maxMemory`.
    package var maxRetainedBytes: Int?
    /// The policy applied when `maxMemory` is reached. Default: `noeviction`.
    public var eviction = NodeEviction.noeviction
    /// When this node compresses its values (`value-compression`). Members may differ in it.
    public var valueCompression = NodeValueCompression.auto
    /// Overrides `StoreConfiguration.minCompressionBytes`, for tests with little data.
    package var minCompressionBytes: Int?
    /// Number of evictions remembered per partition; nil for as many as memory allows.
    package var evictionHistorySize: Int?
    /// Whether a Paxos round may skip phase 1. The simulator forbids it in some runs.
    package var allowsOnePhaseRounds = true
    /// Maximum number of operations waiting for replies from other replicas. Default: 65,536.
    public var maxPendingOperations = 65_536
    /// Maximum bytes of records held by operations that wait for other replicas. Default: 256 MiB.
    public var maxPendingBytes = 256 << 20
    /// Maximum bytes queued for one peer; further messages are dropped. Default: 64 MiB.
    public var maxPeerOutputBytes = 64 << 20
    /// Maximum memory in bytes for the requests, replies, greps, feeds and messages of all clients.
    /// Default: nil, for a quarter of `maxMemory` and at least 64 MiB.
    public var maxClientMemory: Int?
    /// The size in bytes from which a reservation may always wait. The simulator lowers it.
    package var largeReservationSize = MemoryBudget.largeSize
    /// Maximum memory in bytes for each of the two tables of keys that clients cache. A full table
    /// invalidates its oldest keys. Default: 64 MiB.
    public var maxTrackingMemory = 64 << 20
    /// Maximum memory in bytes for the journal of changed keys, from which the change feed reads. A
    /// full journal drops its oldest entries. From 64 KiB to 4 GiB. Default: 64 MiB.
    public var maxJournalMemory = 64 << 20
    /// Maximum number of change feeds and followed greps that this node coordinates at once.
    package var maxChangeStreams = 512
    /// Maximum number of greps that this node coordinates at once. Default: 64.
    public var maxConcurrentGreps = 64
    /// Maximum number of running or queued searches of this node's own data. Default: 64.
    public var maxConcurrentSearches = 64
    /// Maximum bytes that one search may scan on this node, beyond which the result is marked
    /// incomplete. Default: nil, for no limit.
    public var maxSearchBytes: Int?
    /// Maximum documents in one batch from a replica. Batches to clients hold twice as many.
    package var searchBatchSize = 1024

    /// Creates the default limits.
    public init() {}
}

/// The policy that a node applies when it reaches its memory limit, like Redis's
/// `maxmemory-policy`.
@nonexhaustive public enum NodeEviction: String, Sendable, CaseIterable {
    /// Never evicts. With a data directory, values that were not read recently are kept on disk
    /// only; without one, writes are rejected as overloaded.
    case noeviction
    /// Evicts values that were not read recently, using S3-FIFO (Yang et al., SOSP 2023).
    case s3fifo
    /// Like `s3fifo`, but evicts only keys that have an expiry. Writes are rejected as overloaded
    /// when none is left.
    case volatileS3fifo = "volatile-s3fifo"
}

extension NodeConfiguration {
    /// The seeds by which nodes recognise their deployment (rule P5).
    var configuredSeeds: [GrepvineAddress] { seeds.filter { !addedSeeds.contains($0) } }

    /// Adds seeds beside the configured ones, such as the other nodes of the process.
    package mutating func addSeeds(_ addresses: [GrepvineAddress]) {
        let new = addresses.filter { !seeds.contains($0) }
        seeds += new
        addedSeeds += new
    }
}

/// A node's timeouts for reads, writes and greps.
public struct NodeTimeouts: Sendable {
    /// The time limit for a read or write, unless the client's deadline is shorter. Default: 4
    /// seconds, so that the error arrives before a Redis library gives up and repeats the command.
    public var operation = Duration.seconds(4)
    /// The interval after which a request to an unresponsive replica is retried. Default: 500 ms.
    public var retry = Duration.milliseconds(500)
    /// The time after which a grep whose client sets no deadline stops if it makes no progress.
    /// Capped at 10 minutes. Default: 30 seconds.
    public var grep = Duration.seconds(30)
    /// The minimum wait for a replica's grep results before other replicas are asked too. The wait
    /// is longer if all replicas are slow. Default: 1 second.
    public var grepHedge = Duration.seconds(1)
    /// The time after which a grep stream that its client does not read is closed. Default: 60
    /// seconds.
    public var idleStream = Duration.seconds(60)
    /// The time for which the journal of changed keys stays active after its last reader, so that
    /// the reader can resume from its cursor. From 1 second to 30 days. Default: 1 hour.
    public var journalRetention = Duration.seconds(3600)
    /// The CPU time after which a script or a MULTI block fails with nothing written. From 10 ms to
    /// 60 seconds. Default: 5 seconds.
    public var script = Duration.seconds(5)
    /// The CPU time after which a script or a MULTI block starts again on a worker thread.
    package var briefRun = Duration.milliseconds(10)

    /// Creates the default timeouts.
    public init() {}
}
