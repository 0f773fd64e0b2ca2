import GrepvineDistCore

/// State of a client's read on the fast path (decision 0040).
struct OrdinaryRead {
    let request: RequestID
    let hash: KeyHash
    let level: Consistency
    let began: Instant
    let deadline: Instant
    /// When to send a hedged request to one more replica; `distantFuture` if no hedge is pending.
    var late = Instant.distantFuture
    /// Number of replies required from other replicas.
    let needed: Int
    /// Whether this node owns the key. If so, it reads the value locally, and the other replicas
    /// return only versions.
    let isOwn: Bool
    /// Whether the read is a Redis GET, whose reply can go through `FastPathReplies`.
    let isPlain: Bool
    /// The version on which all replies so far agree.
    private(set) var version: Version?
    /// The index of the value in `ReadPath.bufferedValues`, while the read waits for enough
    /// matching versions.
    var value: FoundValues.Index?
    /// Bit sets indexed by position in the key's owner list: the replicas that were queried, those
    /// queried for the value, and those that have replied.
    private(set) var asked: UInt16 = 0
    private var askedForValue: UInt16 = 0
    private var answered: UInt16 = 0

    init(
        _ request: RequestID, _ hash: KeyHash, _ level: Consistency, began: Instant,
        deadline: Instant, needed: Int, isOwn: Bool, isPlain: Bool
    ) {
        self.request = request
        self.hash = hash
        self.level = level
        self.began = began
        self.deadline = deadline
        self.needed = needed
        self.isOwn = isOwn
        self.isPlain = isPlain
    }

    func isAsked(_ place: Int) -> Bool { asked >> UInt16(place) & 1 == 1 }

    func awaits(_ place: Int) -> Bool { (asked & ~answered) >> UInt16(place) & 1 == 1 }

    /// Whether the read needs the value from another replica, and none that was asked for it has
    /// replied.
    var awaitsValue: Bool { !isOwn && askedForValue & answered == 0 }

    mutating func ask(_ place: Int, forValue: Bool) {
        asked |= 1 << UInt16(place)
        if forValue { askedForValue |= 1 << UInt16(place) }
    }

    /// Records a replica's reply. Returns false if its version differs from that of earlier
    /// replies.
    mutating func note(_ version: Version, by place: Int) -> Bool {
        guard self.version ?? version == version else { return false }
        self.version = version
        answered |= 1 << UInt16(place)
        return true
    }

    /// Whether enough replicas have replied, and the value is either local or has been returned by
    /// one of them.
    var isComplete: Bool {
        answered.nonzeroBitCount >= needed && (isOwn || askedForValue & answered != 0)
    }
}

/// Values returned by other replicas, held until enough replicas confirm their version. They are
/// stored outside `FastRead`, so that it stays cheap to copy.
struct FoundValues {
    typealias Index = Int32

    private var entries: [Entry?] = []
    private var free: [Index] = []

    mutating func keep(_ entry: Entry) -> Index {
        guard let index = free.popLast() else {
            entries.append(entry)
            return Index(entries.count - 1)
        }
        entries[Int(index)] = entry
        return index
    }

    mutating func take(_ index: Index) -> Entry? {
        free.append(index)
        return entries[Int(index)].take()
    }
}
