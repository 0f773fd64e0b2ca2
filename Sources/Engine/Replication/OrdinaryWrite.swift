import GrepvineDistCore

/// A write of a client at QUORUM that goes its ordinary way (docs/decisions/0040).
struct OrdinaryWrite {
    let request: RequestID
    let version: Version
    let hash: KeyHash
    let began: Instant
    let deadline: Instant
    /// How many nodes own the key.
    let owners: Int
    /// This node is one of them, and takes the record last.
    let isOwn: Bool
    /// A SET of a Redis client, which takes a plain reply.
    let isPlain: Bool
    /// The owners that have the record, one bit for each position in the owner list.
    private var holders: UInt16 = 0
    /// The client has its answer.
    private(set) var isAnswered = false

    init(
        _ request: RequestID, _ version: Version, _ hash: KeyHash, began: Instant,
        deadline: Instant, owners: Int, isOwn: Bool, isPlain: Bool
    ) {
        self.request = request
        self.version = version
        self.hash = hash
        self.began = began
        self.deadline = deadline
        self.owners = owners
        self.isOwn = isOwn
        self.isPlain = isPlain
    }

    /// Owners that must have it before the client is answered.
    var needed: Int { Consistency.quorum.required(of: owners) }

    func isHeld(by place: Int) -> Bool { holders >> UInt16(place) & 1 == 1 }

    /// Every owner has the record, and the client knows.
    var isOver: Bool { isAnswered && holders.nonzeroBitCount == owners }

    /// An owner has the record. True when the client can be answered now, but for what this node
    /// itself has to say.
    mutating func note(holder place: Int) -> Bool {
        guard !isHeld(by: place) else { return false }
        holders |= 1 << UInt16(place)
        return !isAnswered && holders.nonzeroBitCount == needed - (isOwn ? 1 : 0)
    }

    mutating func answered() { isAnswered = true }
}
