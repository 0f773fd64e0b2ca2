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
    /// This node's bit of `holders`; 0 unless it is an owner.
    private let own: UInt16
    /// A SET of a Redis client, which takes a plain reply.
    let isPlain: Bool
    /// The owners that have the record, one bit for each position in the owner list.
    private var holders: UInt16 = 0
    /// The client has its answer.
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

    /// This node is an owner, and takes the record last.
    var isOwn: Bool { own != 0 }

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

    /// This node has taken the record, if it is an owner, and has told the client.
    mutating func answered() {
        holders |= own
        isAnswered = true
    }
}
