import GrepvineDistCore

/// State of a client's QUORUM write on the fast path (decision 0040).
struct OrdinaryWrite {
    let request: RequestID
    let version: Version
    let hash: KeyHash
    let began: Instant
    let deadline: Instant
    /// Number of replicas of the key.
    let owners: Int
    /// This node's bit in `holders`; 0 if it does not own the key.
    private let own: UInt16
    /// Whether the write is a Redis SET, whose reply can go through `FastPathReplies`.
    let isPlain: Bool
    /// The replicas that have stored the record, one bit per position in the owner list.
    private var holders: UInt16 = 0
    /// Whether the reply has been sent to the client.
    private(set) var isAnswered = false

    init(
        _ request: RequestID, _ version: Version, _ hash: KeyHash, began: Instant,
        deadline: Instant, owners: Int, ownPlace: Int?, isPlain: Bool
    ) {
        self.request = request
        self.version = version
        self.hash = hash
        self.began = began
        self.deadline = deadline
        self.owners = owners
        own = ownPlace.map { 1 << UInt16($0) } ?? 0
        self.isPlain = isPlain
    }

    /// Whether this node owns the key. If so, it stores the record last.
    var isOwn: Bool { own != 0 }

    /// Number of replicas that must store the record before the client gets its reply.
    var needed: Int { Consistency.quorum.required(of: owners) }

    func isHeld(by place: Int) -> Bool { holders >> UInt16(place) & 1 == 1 }

    /// Whether every replica has the record and the client has its reply.
    var isOver: Bool { isAnswered && holders.nonzeroBitCount == owners }

    /// Records a replica's acknowledgement. Returns true if it completes the quorum, counting the
    /// local write that is still to come if this node is an owner.
    mutating func note(holder place: Int) -> Bool {
        guard !isHeld(by: place) else { return false }
        holders |= 1 << UInt16(place)
        return !isAnswered && holders.nonzeroBitCount == needed - (isOwn ? 1 : 0)
    }

    /// Records that the client has its reply and that this node, if it is an owner, has stored the
    /// record.
    mutating func answered() {
        holders |= own
        isAnswered = true
    }
}
