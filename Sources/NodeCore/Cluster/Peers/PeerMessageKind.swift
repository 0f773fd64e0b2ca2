/// The type of a message between nodes. The raw values are part of the wire format and are never
/// reused. Each item of a batch starts with its 8-byte request ID (docs/design/replication.md).
package enum PeerMessageKind: UInt8, CaseIterable {
    case topologyPull = 36
    case topology = 37
    /// Reports that the sender is in the middle of receiving a frame.
    case partialFrame = 39
    /// Anti-entropy: owners compare the Merkle trees of the partitions that they share.
    case merkleCompare = 40
    case merkleCompareReply = 41
    /// Recovery: requests one page of a partition's records.
    case pull = 42
    case pullReply = 43
    /// Anti-entropy: summarises the entries of differing partitions, as coded symbols or a list.
    case sketch = 44
    case sketchReply = 45
    /// Anti-entropy: requests records that the sender lacks. (`offer` lists records that the
    /// receiver lacks.)
    case fetch = 46
    case fetchReply = 47
    case grepOpen = 48
    case grepNext = 49
    case grepCancel = 50
    case grepBatch = 51
    /// DBSIZE and SCAN: requests a key count or one page of keys.
    case keys = 52
    case keysReply = 53
    /// Names the partitions of a `keys` request for which the owner has found no quorum.
    case keysDeclined = 142
    /// The read barrier of a query: compares digests, lists versions or fetches records.
    case barrier = 140
    case barrierReply = 141
    /// Key rotation: the IDs of a node's gossip keys (`keyringState`), or its encrypted keyring
    /// (`keyringOffer`), a `KeyringEnvelope` that only the runtime can decrypt.
    case keyringState = 56
    case keyringOffer = 57
    /// A `GossipStreamMessage`: membership traffic sent over TCP.
    case membership = 58
    case offer = 59
    /// Requests a coordinator's watermark, the timestamp below which none of its writes is in
    /// flight.
    case watermark = 60
    case watermarkReply = 61
    /// Tombstone GC: the steps in which owners agree on a timestamp up to which tombstones
    /// may be purged.
    case horizonPropose = 62
    case horizonAck = 63
    case horizonSynced = 124
    case horizonStable = 64
    /// Reports the versions that an owner has evicted, as a sequence of `PeerEvictionNotice`s.
    case evict = 65
    /// Lists keys that clients have read, in the format of `versionBatch`.
    case readReport = 126
    /// Asks an owner to evict for the sender.
    case roomRequest = 127
    /// Notifies an owner that it may have missed writes.
    case behind = 66
    /// Requests a member's wall-clock time and cluster time, and an extension of the
    /// `MembershipLease`.
    case clock = 67
    case clockReply = 68
    /// A batch of releases of promises under which nothing is written.
    case promiseRelease = 71
    case forwardReply = 73
    /// FLUSHALL: deletes all records up to a timestamp.
    case flush = 74
    case flushReply = 75
    /// A Pub/Sub message, and the number of subscribers that received it.
    case publish = 76
    case publishReply = 77
    /// The number of messages that a node has published, and the keyspace events that it wants.
    case pubSubStatus = 129
    /// The keyspace events of the records that a round or transaction is about to write.
    case keyEvents = 130
    /// A batch of writes, each with its terms and its record in the storage encoding.
    case writeBatch = 143
    /// The replies to writes of any kind, each with a status.
    case writeBatchReply = 144
    /// A batch of requests for the versions of length-prefixed keys.
    case versionBatch = 80
    /// PUBSUB: requests a node's subscriber counts for channels or patterns.
    case subscribers = 82
    case subscribersReply = 83
    /// A batch of requests for the records of length-prefixed keys.
    case readBatch = 84
    /// A `readBatch` whose items name a result that may stand for a large value.
    case projectionBatch = 145
    /// The replies to reads of any kind, each with a status, a version and any record.
    case readBatchReply = 146
    /// Outcome recovery: asks whether a forwarded command was applied before its proposer failed.
    case outcomeQuery = 86
    case outcomeReply = 87
    /// A node's settings, state and progress marker.
    case memberReport = 95
    /// Requests the memory that a node has left for the writes of transactions.
    case spaceQuery = 96
    case spaceReply = 97
    /// Reports that a large transaction is making progress and needs no recovery yet.
    case transactionProgress = 98
    /// Announces that a client is reading a collection, whose dropped chunks must be kept.
    case chunksPinned = 99
    /// A node's progress in a rebalance, and its use of memory or disk.
    case rebalanceReport = 100
    /// The topology register: a read, or phase 1 or 2 of Paxos on the next topology.
    case registerRequest = 101
    case registerReply = 102
    /// The change feed: a subscription to an owner's journal, its flow control and its entries.
    case journalSubscribe = 103
    case journalCredit = 104
    /// Closes a subscription. There is no reply.
    case journalCancel = 105
    case journalBatch = 106
    /// Requests an owner's state of some keys, and whether a reader has seen their entries.
    case journalInspect = 107
    case journalInspectReply = 108
    /// Keeps a peer's journal active.
    case journalActivation = 109
    /// Requests the end of an owner's journal, and the evidence that can make it complete.
    case journalProbe = 118
    case journalProbeReply = 119
    /// The moves between keys that a transaction is about to write, for the receiver's journal.
    case journalMoves = 135
    /// Requests one of the reports that make up the status of a member.
    case statusQuery = 110
    case statusReply = 111
    /// Announces an unfinished job.
    case jobNotice = 112
    /// Paxos phase 1: a batch of reads, each with a ballot.
    case prepareBatch = 147
    /// Paxos phase 2: a `writeBatch` of records whose versions are ballots.
    case acceptBatch = 148
    /// A batch of forwarded atomic commands, and their replies. Each reply has a 4-byte length, and
    /// is a `CompactReply` or encoded as in `forwardReply`.
    case forwardBatch = 115
    case forwardBatchReply = 116
    /// An `acceptBatch` whose values are differences from earlier records.
    case deltaBatch = 149
    /// Client-side caching: a node registers its clients' keys with an owner, which invalidates
    /// them.
    case track = 122
    case invalidate = 123
}

extension PeerMessageKind {
    /// Whether messages of this kind belong to a read or write, for which a client is usually
    /// waiting.
    package var isClientTraffic: Bool {
        switch self {
        case .writeBatch, .acceptBatch, .deltaBatch, .writeBatchReply: true
        case .versionBatch, .readBatch, .projectionBatch, .prepareBatch, .readBatchReply: true
        default: false
        }
    }
}
