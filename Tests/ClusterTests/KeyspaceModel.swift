/// The rules of tags and lifetimes as the manual states them, for one keyspace. It shares no code
/// with the client, and knows nothing of generations, headers or placeholders.
struct KeyspaceModel {
    struct Policy {
        var tags: Set<String> = []
        var lifetime: Duration?
        var staleIfError: Duration?
    }

    /// The lifetime that a call names.
    enum Lifetime {
        case unnamed, never, keep
        case after(Duration)
    }

    struct Entry {
        var number: Int
        var tags: Set<String>
        var expiry: Duration?
        /// Changes with each write.
        var revision: Int
    }

    /// The time since the start, as far as the test has let it pass on purpose.
    var now = Duration.zero
    /// The values that have been neither deleted nor invalidated. Some may have expired.
    private var entries: [Int: Entry] = [:]
    private var lastRevision = 0

    /// The valid value of an ID.
    subscript(id: Int) -> Entry? {
        entries[id].flatMap { entry in entry.expiry.map { $0 > now } ?? true ? entry : nil }
    }

    /// The numbers of all valid values.
    var numbers: [Int: Int] { entries.filter { self[$0.key] != nil }.mapValues(\.number) }

    func timeToLive(of id: Int) -> Duration? { self[id]?.expiry.map { $0 - now } }

    /// The expired value that a failed computation may return.
    func fallback(for id: Int, _ policy: Policy) -> Int? {
        guard let entry = entries[id], let expiry = entry.expiry, let limit = policy.staleIfError,
            expiry <= now, now < expiry + limit
        else { return nil }
        return entry.number
    }

    mutating func delete(_ id: Int) { entries[id] = nil }

    mutating func invalidate(_ tag: String) {
        entries = entries.filter { !$0.value.tags.contains(tag) }
    }

    /// Writes a new value, which has only the writer's tags unless it keeps the old expiry.
    mutating func replace(_ id: Int, with number: Int, _ lifetime: Lifetime, _ policy: Policy) {
        let usual = policy.lifetime.map { now + $0 }
        let expiry: Duration? =
            switch lifetime {
            case .unnamed: usual
            case .never: nil
            case .keep: self[id].map(\.expiry) ?? usual
            case .after(let time): now + time
            }
        var tags = policy.tags
        if case .keep = lifetime { tags.formUnion(self[id]?.tags ?? []) }
        lastRevision += 1
        entries[id] = Entry(
            number: number, tags: tags, expiry: expiry, revision: lastRevision)
    }

    /// Changes a value, which keeps its tags and gains the writer's.
    mutating func change(_ id: Int, to number: Int, _ lifetime: Lifetime, _ policy: Policy) {
        var policy = policy
        policy.tags.formUnion(self[id]?.tags ?? [])
        replace(id, with: number, lifetime, policy)
    }

    mutating func setExpiration(of id: Int, to lifetime: Lifetime) {
        if let entry = self[id] { change(id, to: entry.number, lifetime, Policy()) }
    }

    mutating func slide(_ id: Int, to lifetime: Duration) {
        guard timeToLive(of: id).map({ $0 < lifetime * 3 / 4 }) ?? true else { return }
        setExpiration(of: id, to: .after(lifetime))
    }
}
