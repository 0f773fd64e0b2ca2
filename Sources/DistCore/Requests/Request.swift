/// A client request, which any node can serve. A nil consistency level selects the node's default.
/// Rare cases are `indirect`, which keeps the enum small and cheap to copy.
package enum Request: Hashable, Sendable {
    /// Reads a key. With `atLeast`, the read never returns an older version than that (rule R4).
    case get(
        GrepvineKey, GrepvineConsistency?, atLeast: GrepvineVersion? = nil, mode: ReadMode = .value)
    /// Writes a key. `retrying` repeats an attempt with an unknown outcome under its original
    /// version (rule W4). A retry succeeds only while no newer version is stored, and cannot use
    /// the expiration `.keep`.
    case set(
        GrepvineKey, value: [UInt8], GrepvineContentType, GrepvineExpiration, GrepvineConsistency?,
        retrying: GrepvineVersion? = nil)
    /// Deletes a key. With `reportsExistence`, the receipt says whether the key had a value, which
    /// takes a Paxos round at QUORUM and ALL. Without it, the delete is a plain write (rule W7).
    case delete(
        GrepvineKey, GrepvineConsistency?, retrying: GrepvineVersion? = nil,
        reportsExistence: Bool = true)
    /// Changes a key's expiry time without changing its value.
    case expire(GrepvineKey, GrepvineExpiration, GrepvineConsistency?)
    /// Runs an atomic read-modify-write command on one key (rule C1).
    case atomic(GrepvineKey, AtomicCommand)
    /// Runs one Redis command, or several as a transaction whose reply is an array. A front end
    /// turns it into other requests.
    case commands([ArgumentVector], isTransaction: Bool)
    /// Opens, polls or closes a subscription of this connection. A front end passes it to
    /// `Node.submit` with its caller.
    indirect case subscription(SubscriptionRequest)
    /// Reads a key at QUORUM for a client that caches it. The response is `.tracked` if the
    /// connection now holds the key, and `.entry` if the result must not be cached. It takes
    /// its turn among the connection's other requests for the key. The mode is not encoded,
    /// because only a Redis connection sets it.
    case trackedGet(GrepvineKey, atLeast: GrepvineVersion? = nil)
    /// Waits for invalidations of the keys that this connection holds. `after` is the sequence
    /// number of the last `InvalidationBatch` received on the connection, or 0. `hits` are the keys
    /// that the client's cache has answered since, which count as reads for eviction (rule E2).
    case invalidations(after: UInt64, hits: [GrepvineKey] = [])
    /// Deletes every key in the cluster.
    case flush
    /// Starts a grep and opens a stream of hits. The response is the first batch.
    indirect case grep(GrepQuery)
    /// Fetches the next batch of a stream that this connection opened.
    case grepNext(stream: UInt64)
    /// Cancels a grep on all nodes.
    case grepCancel(stream: UInt64)
    /// Opens a stream of changes, which belongs to the connection. The response is the first batch,
    /// which is sent as soon as the start of the stream is fixed.
    indirect case changes(ChangeQuery)
    /// Waits for the next batch of a stream of changes. The response comes when there are events,
    /// when the stream first catches up or its missing partitions change, or else after a second.
    case changesNext(stream: UInt64)
    case changesCancel(stream: UInt64)
    /// Counts the keys with a prefix in the whole cluster.
    indirect case statistics(StatisticsQuery)
    case topology
    case members
    case explain(GrepvineKey)
    /// Returns the lifetime and the schema that the prefix rules give a key.
    case prefixRule(GrepvineKey)
    /// Lists the node's settings and the source of each value.
    case settings
    /// Lists or changes the cluster's gossip encryption keys.
    indirect case keyring(KeyringRequest)
    /// Reports the node's anti-entropy status and optionally starts a repair.
    indirect case repair(RepairRequest)
    /// Shows or changes fault injection for the node's traffic with its peers.
    indirect case chaos(ChaosRequest)
    case health
    /// Changes the cluster's members or settings. The response is the topology that starts the
    /// change.
    indirect case topologyChange(TopologyChange)
    /// Reports the members and the rebalance in progress. With a change, reports the topology that
    /// would start it, and changes nothing.
    indirect case topologyReport(after: TopologyChange?)
    /// Checks whether the cluster keeps its quorums if the named members are stopped.
    case stopCheck([String])
    /// Lists or changes jobs. A front end passes it to `Node.submit` with its caller.
    indirect case job(JobRequest)
    /// Lists or changes users and tokens. A front end passes it to `Node.submit` with its caller.
    indirect case access(AccessRequest)
    /// Validates and stores documents. After a failure some may be stored, and the batch can be
    /// repeated.
    indirect case ingest(IngestBatch)
    /// Reads or writes a system record. Only code inside a node sends this; it has no encoding.
    indirect case systemRecord(SystemRecordRequest)

    /// The size in bytes of the value or command that the request writes to a key.
    package var valueBytes: Int {
        switch self {
        case .set(_, let value, _, _, _, _): value.count
        case .atomic(_, let command): command.size
        default: 0
        }
    }

    /// Whether the request changes no key, job or setting, so that its failure is always definite.
    package var isReadOnly: Bool {
        switch self {
        case .set, .delete, .expire, .flush, .keyring(.change), .topologyChange, .ingest, .commands:
            false
        case .job(let request): request.isReadOnly
        case .access(let request): request == .list
        case .systemRecord(let request): request == .read(name: request.name)
        case .atomic(_, let command):
            command.operation == .page || command.operation == .inspect
        case .get, .grep, .grepNext, .grepCancel, .topology, .members, .explain, .settings,
            .keyring(.list), .repair, .chaos, .health, .topologyReport, .stopCheck, .trackedGet,
            .invalidations, .changes, .changesNext, .changesCancel, .statistics, .prefixRule,
            .subscription:
            true
        }
    }

    /// Whether the request may be sent again although it may have been applied. The requests that
    /// name a stream are valid only on the connection that opened it.
    package var isRepeatable: Bool {
        switch self {
        case .job(let request): request.isRepeatable
        case .atomic(_, let command) where command.operation.isCompute: true
        default: isReadOnly
        }
    }
}

/// The part of a string that a read needs. The raw values are part of the protocol.
package enum ReadMode: UInt8, Sendable {
    case value = 0
    /// The version, type, expiry and length. The entry may omit the bytes of a string, and eviction
    /// does not count the read.
    case header = 2
}

/// The expiry to set when a key is written, like the expiry options of Redis's SET command.
@nonexhaustive public enum GrepvineExpiration: Hashable, Sendable {
    /// The key does not expire. Any existing expiry is removed.
    case never
    /// The key keeps the expiry of the value that the write replaces (`KEEPTTL`).
    case keep
    /// The key expires at an absolute time (`PXAT`).
    case at(GrepvineTime)
    /// The key expires after this time to live (`PX`). It is measured from the write's timestamp,
    /// so it does not depend on the client's clock being correct.
    case after(Duration)

    /// Returns the expiry of a write at `now`, given the one that `.keep` would keep.
    package func expiry(at now: GrepvineTime, keeping old: GrepvineTime? = nil) -> GrepvineTime? {
        switch self {
        case .never: nil
        case .keep: old
        case .at(let time): time
        case .after(let ttl): now + ttl
        }
    }
}

/// A node's response to a `Request`. Each request has one success case, and any request can fail.
/// Rare cases are `indirect`, which keeps the enum small and cheap to copy.
package enum Response: Hashable, Sendable {
    case entry(StoredEntry?)
    /// The result of a read whose key the connection now holds, whether it exists or not.
    case tracked(StoredEntry?)
    indirect case invalidations(InvalidationBatch)
    case written(GrepvineWriteReceipt)
    /// The reply of an atomic command and the version that it wrote or read; `.zero` if the key was
    /// absent.
    case atomic(CommandReply, GrepvineVersion)
    indirect case hits(GrepBatch)
    indirect case changes(ChangeBatch)
    indirect case statistics(PrefixStatistics)
    indirect case topology(Topology)
    case members([MemberStatus])
    indirect case explanation(KeyPlacement)
    indirect case prefixRule(PrefixRule)
    case settings([SettingReport])
    indirect case keyring(KeyringReport)
    indirect case repair(RepairReport)
    indirect case chaos(ChaosReport)
    indirect case health(NodeHealth)
    indirect case topologyReport(TopologyReport)
    /// The reasons why the members must not be stopped; empty if it is safe.
    case stopCheck(reasons: [String])
    indirect case job(JobReport)
    indirect case access(AccessReport)
    indirect case ingested(IngestResult)
    case failure(GrepvineError)

    /// The response as a client may see it: its topology has no users and tokens.
    package var withoutAccounts: Response {
        switch self {
        case .topology(let topology): return .topology(topology.withoutAccountsAndRules)
        case .topologyReport(var report):
            report.topology = report.topology.withoutAccounts
            return .topologyReport(report)
        default: return self
        }
    }

    /// Total size in bytes of the values in the response.
    package var valueBytes: Int {
        switch self {
        case .entry(let entry?), .tracked(let entry?): entry.value.count
        case .atomic(let reply, _): reply.size
        default: 0
        }
    }
}

/// The result of reading a key: its value and metadata.
package struct StoredEntry: Hashable, Sendable {
    package var value: [UInt8]
    /// The version of the write that produced the value.
    package var version: GrepvineVersion
    /// The record's stamp, or 0 if it has none.
    package var stamp: UInt64
    /// The time at which the key expires, or nil if it does not expire.
    package var expiry: GrepvineTime?
    package var contentType: GrepvineContentType
    /// Whether a newer version may exist, because the read used consistency level ONE on a key with
    /// several replicas.
    package var mayBeStale: Bool
    /// The length of a string whose bytes a read with `ReadMode.header` has omitted. It is not
    /// encoded, so only the front ends of a node have it.
    package var omittedLength: Int?

    /// The length of the value in bytes.
    package var length: Int { omittedLength ?? value.count }

    package init(
        value: [UInt8], contentType: GrepvineContentType, version: GrepvineVersion,
        expiry: GrepvineTime?, mayBeStale: Bool, stamp: UInt64 = 0
    ) {
        self.value = value
        self.contentType = contentType
        self.version = version
        self.expiry = expiry
        self.mayBeStale = mayBeStale
        self.stamp = stamp
    }

    package init(_ record: Record, mayBeStale: Bool) {
        self.init(
            value: record.value, contentType: record.contentType,
            version: record.version, expiry: record.expiry, mayBeStale: mayBeStale,
            stamp: record.stamp)
    }
}

/// The result of a write that reached its consistency level.
public struct GrepvineWriteReceipt: Hashable, Sendable {
    /// The version assigned to the write.
    public var version: GrepvineVersion
    /// The number of replicas that had acknowledged the write when it completed. Hints are not
    /// counted. This and `owners` are 0 for a conditional write, whose reply has neither.
    package var acks: Int
    /// The total number of replicas of the key.
    package var owners: Int
    /// Whether the key had a value before an expiry change, or before a delete that reports it.
    /// True for any other write.
    package var existed: Bool

    package init(version: GrepvineVersion, acks: Int, owners: Int, existed: Bool = true) {
        self.version = version
        self.acks = acks
        self.owners = owners
        self.existed = existed
    }

    /// Creates a receipt, for example in a fake. Nil stands for a version below that of any write.
    public init(version: GrepvineVersion? = nil) {
        self.init(version: version ?? .zero, acks: 0, owners: 0)
    }
}

/// One batch of a grep's stream of hits.
package struct GrepBatch: Hashable, Sendable {
    package var stream: UInt64
    package var hits: HitList
    /// The final status of the grep; present only in the last batch.
    package var summary: GrepSummary?

    package init(stream: UInt64, hits: HitList, summary: GrepSummary? = nil) {
        self.stream = stream
        self.hits = hits
        self.summary = summary
    }
}

/// The status of a cluster member, as seen by the node that handled the request. Membership spreads
/// by gossip, so nodes may briefly disagree.
package struct MemberStatus: Hashable, Sendable, Codable, Validated {
    /// A member's state in the SWIM failure detector (Das, Gupta and Motivala, 2002).
    package enum Liveness: String, Sendable, Codable {
        /// The member answers probes.
        case alive
        /// The member has failed a probe, and becomes `dead` unless it refutes the suspicion.
        case suspect
        /// The member has not refuted a suspicion in time.
        case dead
        /// The member has announced its departure.
        case left
    }

    package var id: NodeID
    /// The member's node name (`--name`).
    package var name: String
    /// The address for RPC (TCP) and gossip (UDP).
    package var address: GrepvineAddress
    /// The member's port for the Redis protocol (RESP).
    package var respPort: UInt16
    package var httpPort: UInt16
    /// The member's availability zone label. Replicas are spread over zones where possible.
    package var zone: String
    package var liveness: Liveness
    /// The SWIM incarnation number, which the member increments to refute a suspicion.
    package var incarnation: UInt64
    /// A number that increases with every start of the member, usually its start time in
    /// milliseconds since the Unix epoch.
    package var bootEpoch: UInt64
    /// The number of partitions, out of 1,024, of which the member holds a replica.
    package var ownedPartitions: Int
    /// The number of owned partitions that the member is still recovering after data loss. Those
    /// replicas do not count towards quorums.
    package var recoveringPartitions: Int
    /// The number of nodes that report failing to reach the member; 0 unless it is `suspect`.
    package var accusers = 0
    /// The smoothed round-trip time of gossip pings to the member, with microsecond resolution; nil
    /// before the first measurement.
    package var roundTripTime: Duration?
    /// The smoothed latency of data requests to the member, with microsecond resolution; nil before
    /// the first measurement.
    package var requestLatency: Duration?
    /// Whether the reporting node routes requests to other replicas where possible, because too
    /// many requests to this member got no reply.
    package var isAvoided = false
    /// How far the member's wall clock is ahead of cluster time (negative if behind), with
    /// microsecond resolution; nil if there is no recent reading.
    package var clockOffset: Duration?
    package var protocolVersions: ClosedRange<UInt16> = 1...1

    package init(
        id: NodeID, name: String, address: GrepvineAddress, respPort: UInt16, httpPort: UInt16,
        zone: String, liveness: Liveness, incarnation: UInt64, bootEpoch: UInt64,
        ownedPartitions: Int, recoveringPartitions: Int
    ) {
        self.id = id
        self.name = name
        self.address = address
        self.respPort = respPort
        self.httpPort = httpPort
        self.zone = zone
        self.liveness = liveness
        self.incarnation = incarnation
        self.bootEpoch = bootEpoch
        self.ownedPartitions = ownedPartitions
        self.recoveringPartitions = recoveringPartitions
    }

    package var isValid: Bool {
        min(roundTripTime ?? .zero, requestLatency ?? .zero) >= .zero
    }

    private enum CodingKeys: String, CodingKey {
        case name, id
        case liveness = "state"
        case address, respPort, httpPort, zone, incarnation, bootEpoch
        case ownedPartitions = "partitions"
        case recoveringPartitions = "recovering"
        case accusers = "suspectedBy"
        case roundTripTime = "roundTripMicros"
        case requestLatency = "callMicros"
        case isAvoided = "avoided"
        case clockOffset = "clockOffsetMillis"
        case protocolVersions = "protocols"
    }
}

/// The slot, partition and owners of a key, and how this node would route requests for it.
package struct KeyPlacement: Hashable, Sendable, Validated {
    package var key: GrepvineKey
    package var slot: Slot
    package var partition: Partition
    package var epoch: UInt64
    /// A human-readable description of how this node serves reads and writes of the key.
    package var route: String
    /// The key's owners in order of preference, with this node's view of their status.
    package var owners: [MemberStatus]

    package init(
        key: GrepvineKey, slot: Slot, partition: Partition, epoch: UInt64, owners: [MemberStatus],
        route: String
    ) {
        self.key = key
        self.slot = slot
        self.partition = partition
        self.epoch = epoch
        self.owners = owners
        self.route = route
    }

    package var isValid: Bool { (1...GrepvineKey.maxLength).contains(key.bytes.count) }
}

/// The name, value and source of one setting of a running node.
package struct SettingReport: Hashable, Sendable, Codable {
    package var name: String
    package var value: String
    /// The source of the value: `default`, `file PATH`, `environment NAME`, `flag --name` or
    /// `cluster`.
    package var origin: String

    /// The name of the report that holds the version of the cluster settings that a node applies.
    package static let versionName = "settings.version"
    /// The name of the report of the whole days until a node's certificate expires; -1 afterwards.
    package static let daysLeftName = "tls.days_left"
    /// The name of the report that is `false` while a node cannot load its changed certificates.
    package static let filesUsableName = "tls.files_usable"
    /// Marks a report of a node's own value, which the cluster's value overrides.
    package static let ignoredSuffix = ".ignored"

    /// Tells an operator that the cluster's value overrides a flag.
    package static func warning(flag: String, _ value: String, clusterValue: String) -> String {
        "--\(flag) \(value) is ignored, because the cluster's value is \(clusterValue); remove the"
            + " flag, or run: grepvine config set \(flag) \(value)"
    }

    package init(name: String, value: String, origin: String) {
        self.name = name
        self.value = value
        self.origin = origin
    }
}
