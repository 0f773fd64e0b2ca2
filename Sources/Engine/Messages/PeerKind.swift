import GrepvineTransport

/// What a frame between nodes is. The numbers are the wire; they are never reused.
package enum PeerKind: UInt8, CaseIterable {
    case write = 32
    case writeReply = 33
    case read = 34
    case readReply = 35
    case topologyPull = 36
    case topology = 37
    /// Owners compare the digests of partitions that they share.
    case compare = 40
    case compareReply = 41
    /// One page of the records of a partition.
    case pull = 42
    case pullReply = 43
    /// What one side holds of partitions that differ, as coded symbols or a list.
    case sketch = 44
    case sketchReply = 45
    /// Records that one side lacks, and what it is told that it lacks.
    case fetch = 46
    case fetchReply = 47
    case grepOpen = 48
    case grepNext = 49
    case grepCancel = 50
    case grepBatch = 51
    /// Keys that a node serves: how many, or one page of their names.
    case keys = 52
    case keysReply = 53
    /// Which gossip keys a node holds, by name; and a ring of keys, sealed.
    case keyringState = 56
    case keyringOffer = 57
    /// What members say over the stream between them: `StreamMessage`.
    case membership = 58
    case offer = 59
    /// How far back writes of a coordinator may be under way.
    case watermark = 60
    case watermarkReply = 61
    /// A round of the stability fence.
    case prepare = 62
    case prepared = 63
    case settled = 64
    /// Versions that an owner let go of for room.
    case letGo = 65
    /// An owner seems to have missed writes.
    case behind = 66
    /// What the wall clock of a member says.
    case clock = 67
    case clockReply = 68
    /// A read by an operation, and the end of one that writes nothing.
    case promise = 69
    case promiseRefused = 70
    case promiseOver = 71
    /// An operation for the owner that leads those on its key, and the answer to its client.
    case operate = 72
    case operateReply = 73
    /// Forget everything up to a stamp.
    case flush = 74
    case flushReply = 75
    /// A message for the clients that listen, and how many do.
    case publish = 76
    case publishReply = 77
    /// Many writes, and those of them that an owner has simply taken.
    case writes = 78
    case written = 79
    /// Many questions for the version of a key, and the answers.
    case reads = 80
    case versions = 81
    /// Who listens to which channels and patterns.
    case subscribers = 82
    case subscribersReply = 83
    /// Many questions for the value of a key, and those that there are.
    case gets = 84
    case values = 85
    /// What became of an operation whose leader was lost.
    case reclaim = 86
    case reclaimReply = 87
}

extension PeerKind {
    /// The type that decodes and handles such a frame. A kind without one does not compile.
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

    /// Such a frame is part of a read or write, for which mostly a client waits.
    var servesClients: Bool {
        switch self {
        case .writes, .written, .reads, .gets, .versions, .values: true
        case .write, .writeReply, .read, .readReply: true
        default: false
        }
    }
}
