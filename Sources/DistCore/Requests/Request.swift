/// What a client may ask of any node. A level of nil means the node's own default.
package enum Request: Hashable, Sendable {
    /// With `atLeast` nothing older than this version, which the reader has seen (R4).
    case get(Key, Consistency?, atLeast: Version? = nil)
    /// With `retrying` once more under the version of an attempt that may have happened (W4): it
    /// holds only while nothing newer is stored, and never for `.keep`.
    case set(
        Key, value: [UInt8], ContentType, Expiration, Consistency?, retrying: Version? = nil)
    case delete(Key, Consistency?, retrying: Version? = nil)
    /// Changes when a key expires and nothing else.
    case expire(Key, Expiration, Consistency?)
    /// Reads and writes a key in one step, in which nobody else writes it (C1).
    case operate(Key, Operation)
    /// Deletes every key of the cluster.
    case flush
    /// Opens a stream of hits; the response is its first batch.
    case grep(GrepQuery)
    /// The next batch of a stream that this connection opened.
    case grepNext(stream: UInt64)
    /// Stops a stream everywhere.
    case grepCancel(stream: UInt64)
    case topology
    case members
    case explain(Key)
    /// Every setting of the running node with its origin.
    case settings
    /// The gossip keys of the cluster.
    case keyring(KeyringRequest)
    /// How the asked node's replicas compare with those of others.
    case repair(RepairRequest)
    /// Faults on purpose in the asked node's traffic with its peers.
    case chaos(ChaosRequest)
    /// How the asked node is doing.
    case condition
}

extension Request {
    /// Whether doing it twice is the same as doing it once, so that a lost answer does no harm.
    /// Streams are tied to their connection, except for the request that opens one.
    package var isRead: Bool {
        switch self {
        case .set, .delete, .expire, .flush, .keyring(.change): false
        case .operate(_, let command): command.isCollectionRead
        case .get, .grep, .grepNext, .grepCancel, .topology, .members, .explain, .settings,
            .keyring(.list), .repair, .chaos, .condition:
            true
        }
    }
}

/// When a written record expires.
public enum GrepvineExpiration: Hashable, Sendable {
    case never
    /// As the record that it replaces.
    case keep
    case at(GrepvineTime)
    /// So long after the write is stamped: what the clock of whoever asks says does not matter.
    case after(Duration)
}

/// What a node answers. Each request has one success case; anything may fail. What is asked for
/// rarely lies elsewhere, for the rest is copied on its way.
package enum Response: Hashable, Sendable {
    case entry(Entry?)
    case written(WriteReceipt)
    /// What an operation answered, and the version that it wrote or that it found: `.zero` when
    /// there was nothing.
    case operated(OperationReply, Version)
    indirect case hits(GrepBatch)
    indirect case topology(Topology)
    case members([MemberStatus])
    indirect case explanation(Explanation)
    case settings([SettingValue])
    indirect case keyring(KeyringReport)
    indirect case repair(RepairReport)
    indirect case chaos(ChaosReport)
    indirect case condition(NodeCondition)
    case failure(Failure)
}

extension Response {
    /// Bytes of the values that it carries.
    package var valueBytes: Int {
        switch self {
        case .entry(let entry?): entry.value.count
        case .operated(let reply, _): reply.size
        default: 0
        }
    }
}

/// A live value as a reader sees it.
public struct GrepvineEntry: Hashable, Sendable {
    public var value: [UInt8]
    public var contentType: GrepvineContentType
    public var version: GrepvineVersion
    public var expiry: GrepvineTime?
    /// The level was ONE, so a newer version may exist (R4).
    public var mayBeStale: Bool

    public init(
        value: [UInt8], contentType: GrepvineContentType, version: GrepvineVersion,
        expiry: GrepvineTime?,
        mayBeStale: Bool
    ) {
        self.value = value
        self.contentType = contentType
        self.version = version
        self.expiry = expiry
        self.mayBeStale = mayBeStale
    }
}

/// Proof of a write that reached its level.
public struct GrepvineReceipt: Hashable, Sendable {
    public var version: GrepvineVersion
    /// Owners that hold the version for certain, of `owners` in all (W1).
    public var acks: Int
    public var owners: Int
    /// A live value was there before: what DEL and EXPIRE answer. Always true for a set.
    public var existed: Bool

    public init(version: GrepvineVersion, acks: Int, owners: Int, existed: Bool = true) {
        self.version = version
        self.acks = acks
        self.owners = owners
        self.existed = existed
    }
}

/// Part of a stream of hits.
package struct GrepBatch: Hashable, Sendable {
    package var stream: UInt64
    package var hits: [DocumentHit]
    /// Set in the last batch and only there.
    package var summary: GrepSummary?

    package init(stream: UInt64, hits: [DocumentHit], summary: GrepSummary? = nil) {
        self.stream = stream
        self.hits = hits
        self.summary = summary
    }
}

/// What one node believes about one member.
public struct GrepvineMember: Hashable, Sendable {
    public enum Liveness: String, Sendable {
        case alive, suspect, dead, left
    }

    package var id: NodeID
    public var name: String
    public var address: GrepvineAddress
    public var respPort: UInt16
    public var httpPort: UInt16
    public var zone: String
    public var liveness: Liveness
    public var incarnation: UInt64
    public var bootEpoch: UInt64
    /// Partitions that it owns, and of those how many it is still recovering (R5).
    public var partitions: Int
    public var recovering: Int
    /// Nodes that failed to reach it, 0 unless suspect.
    public var accusers = 0
    /// Smoothed times from a ping to its ack, and from a data call to its answer, in whole
    /// microseconds; nil before the first.
    public var roundTrip: Duration?
    public var callTime: Duration?
    /// The asked node sends its calls elsewhere while it can, because too many went unanswered.
    public var isAvoided = false
    /// How far its wall clock is ahead of the time that the cluster goes by, in whole
    /// milliseconds; nil when the asked node has not heard it lately.
    public var clockOffset: Duration?
    /// Versions of the protocol that it speaks.
    public var protocols: ClosedRange<UInt16> = 1...1

    package init(
        id: NodeID, name: String, address: GrepvineAddress, respPort: UInt16, httpPort: UInt16,
        zone: String, liveness: Liveness, incarnation: UInt64, bootEpoch: UInt64,
        partitions: Int, recovering: Int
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
        self.partitions = partitions
        self.recovering = recovering
    }
}

/// Where a key lives and how this node would serve it.
package struct Explanation: Hashable, Sendable {
    package var key: Key
    package var slot: Slot
    package var partition: Partition
    package var epoch: UInt64
    /// Owners in order of preference, with what the node believes about each.
    package var owners: [MemberStatus]
    /// In words: what the node does with a read and with a write of this key.
    package var route: String

    package init(
        key: Key, slot: Slot, partition: Partition, epoch: UInt64, owners: [MemberStatus],
        route: String
    ) {
        self.key = key
        self.slot = slot
        self.partition = partition
        self.epoch = epoch
        self.owners = owners
        self.route = route
    }
}

/// One setting of a running node.
package struct SettingValue: Hashable, Sendable {
    package var name: String
    package var value: String
    /// `default`, `file PATH`, `environment NAME` or `flag --name`.
    package var origin: String

    package init(name: String, value: String, origin: String) {
        self.name = name
        self.value = value
        self.origin = origin
    }
}
