import GrepvineTransport

/// The type of a message between nodes. The raw values are part of the wire format and are never
/// reused.
package enum PeerKind: UInt8, CaseIterable {
    case write = 32
    case writeReply = 33
    case read = 34
    case readReply = 35
    case topologyPull = 36
    case topology = 37
    /// Anti-entropy: owners compare the Merkle trees of the partitions that they share.
    case compare = 40
    case compareReply = 41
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
    /// Key rotation: the IDs of a node's gossip keys (`keyringState`), or its encrypted keyring
    /// (`keyringOffer`).
    case keyringState = 56
    case keyringOffer = 57
    /// A `GossipStreamMessage`: membership traffic sent over TCP.
    case membership = 58
    case offer = 59
    /// Requests a coordinator's watermark, the timestamp below which none of its writes is in
    /// flight.
    case watermark = 60
    case watermarkReply = 61
    /// Tombstone GC: the three steps of a round that advances the purge horizon.
    case prepare = 62
    case prepared = 63
    case settled = 64
    /// Reports the versions that an owner has evicted.
    case letGo = 65
    /// Notifies an owner that it may have missed writes.
    case behind = 66
    /// Requests a member's wall-clock time.
    case clock = 67
    case clockReply = 68
    /// Paxos phase 1: the prepare request, its rejection, and the release of a promise when nothing
    /// is written.
    case promise = 69
    case promiseRefused = 70
    case promiseOver = 71
    /// Forwards an atomic command to the proposer for its key, which returns the client's reply.
    case operate = 72
    case operateReply = 73
    /// FLUSHALL: deletes all records up to a timestamp.
    case flush = 74
    case flushReply = 75
    /// A Pub/Sub message, and the number of subscribers that received it.
    case publish = 76
    case publishReply = 77
    /// A batch of fast-path writes, and the IDs of those that the replica accepted.
    case writes = 78
    case written = 79
    /// A batch of fast-path requests for the versions of keys, and the replies.
    case reads = 80
    case versions = 81
    /// PUBSUB: requests a node's subscriber counts for channels or patterns.
    case subscribers = 82
    case subscribersReply = 83
    /// A batch of fast-path requests for the values of keys, and the values found.
    case gets = 84
    case values = 85
    /// Outcome recovery: asks whether a forwarded command was applied before its proposer failed.
    case reclaim = 86
    case reclaimReply = 87
}

extension PeerKind {
    /// The type that decodes and handles messages of this kind. The exhaustive switch ensures that
    /// every kind has one.
    var message: any PeerMessage.Type {
        switch self {
        case .write: WriteMessage.self
        case .writeReply: WriteReplyMessage.self
        case .read: ReadMessage.self
        case .readReply: ReadReplyMessage.self
        case .topologyPull: TopologyPullMessage.self
        case .topology: TopologyMessage.self
        case .compare: CompareMessage.self
        case .compareReply: CompareReplyMessage.self
        case .pull: PullMessage.self
        case .pullReply: PullReplyMessage.self
        case .sketch: SketchMessage.self
        case .sketchReply: SketchReplyMessage.self
        case .fetch: FetchMessage.self
        case .fetchReply: FetchReplyMessage.self
        case .grepOpen: GrepOpenMessage.self
        case .grepNext: GrepNextMessage.self
        case .grepCancel: GrepCancelMessage.self
        case .grepBatch: GrepBatchMessage.self
        case .keys: KeysMessage.self
        case .keysReply: KeysPage.self
        case .keyringState: KeyringStateMessage.self
        case .keyringOffer: KeyringOfferMessage.self
        case .membership: MembershipMessage.self
        case .offer: OfferMessage.self
        case .watermark: WatermarkMessage.self
        case .watermarkReply: WatermarkReplyMessage.self
        case .prepare: PrepareMessage.self
        case .prepared: PreparedMessage.self
        case .settled: SettledMessage.self
        case .letGo: LetGoMessage.self
        case .behind: BehindMessage.self
        case .clock: ClockMessage.self
        case .clockReply: ClockReplyMessage.self
        case .promise: PromiseMessage.self
        case .promiseRefused: PromiseRefusedMessage.self
        case .promiseOver: PromiseOverMessage.self
        case .operate: OperateMessage.self
        case .operateReply: OperateReplyMessage.self
        case .flush: FlushMessage.self
        case .flushReply: FlushReplyMessage.self
        case .publish: PublishMessage.self
        case .publishReply: ListenersMessage.self
        case .writes: WritesMessage.self
        case .written: WrittenMessage.self
        case .reads: ReadsMessage.self
        case .versions: VersionsMessage.self
        case .subscribers: SubscribersMessage.self
        case .subscribersReply: SubscribersReply.self
        case .gets: GetsMessage.self
        case .values: ValuesMessage.self
        case .reclaim: ReclaimMessage.self
        case .reclaimReply: ReclaimReply.self
        }
    }

    /// Whether messages of this kind belong to a read or write, for which a client is usually
    /// waiting.
    var servesClients: Bool {
        switch self {
        case .writes, .written, .reads, .gets, .versions, .values: true
        case .write, .writeReply, .read, .readReply: true
        default: false
        }
    }
}
