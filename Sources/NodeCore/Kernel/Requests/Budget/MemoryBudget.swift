package import GrepvineDataTypes
package import GrepvineDistCore

/// The memory that a node holds for its clients outside the store, and the work that waits for a
/// part of it (docs/design/node.md).
///
/// Large reservations are granted while their user holds less than half of the limit, and all users
/// together less than three quarters. The holder that was granted memory last may keep growing, so
/// that holders which need more than they have cannot deadlock. Each holder must therefore have a
/// maximum size, and must finish without waiting under another name.
package struct MemoryBudget {
    /// The work that the node resumes when it grants a queued reservation.
    package enum Continuation {
        case request(Request, RequestID, as: AtomicCommand?, after: GrepvineVersion, until: Instant)
        case transaction(Transaction, RequestID)
        case effect(NodeEffect)
        case event(ComponentEvent)
    }

    package struct Waiter {
        package let holder: MemoryHolder
        package let bytes: Int
        package let continuation: Continuation
        package let since: Instant
    }

    /// The memory of one user, or of all users.
    private struct Pool {
        var bytes = 0
        /// The part of `bytes` whose holders wait for more.
        var waitingBytes = 0
        /// The holder that was granted memory last, until it is small again.
        var latest: MemoryHolder?

        func admits(_ holder: MemoryHolder, below limit: Int) -> Bool {
            guard bytes >= limit else { return true }
            // Many small holders can fill the pool and then all wait, so that one must go first.
            return latest == nil ? bytes - waitingBytes < limit / 4 : latest == holder
        }
    }

    private struct Holding {
        let user: String
        var bytes = 0
        var isWaiting = false
    }

    private struct Queue {
        var waiters: ArraySlice<Waiter> = []
        var lastGrant: Instant
    }

    /// The usual value of `minLargeSize`.
    package static let largeSize = 256 << 10
    /// The size below which a request or reply never waits.
    package static let smallSize = 16 << 10

    package let limit: Int
    package let shared = SharedPayloads()
    /// The total size of the connections' small buffers and requests, which have no holders.
    package var smallBufferBytes = 0
    /// The number of reservations that have had to wait.
    package private(set) var delays: UInt64 = 0
    /// The size from which a reservation may have to wait.
    package private(set) var minLargeSize: Int
    private let usualLargeSize: Int
    private var total = Pool()
    private var pools: [String: Pool] = [:]
    private var queues: [String: Queue] = [:]
    private var holdings: [UInt64: [MemoryHolder: Holding]] = [:]
    private var bytesByUse = MemoryHolder.Use.allCases.map { _ in 0 }
    private var users: [UInt64: String] = [:]

    package init(limit: Int, largeSize: Int = MemoryBudget.largeSize) {
        self.limit = limit
        usualLargeSize = largeSize
        minLargeSize = largeSize
    }

    package var bytes: Int { total.bytes }
    /// The sessions that hold memory or wait for it, in no particular order.
    package var sessions: [UInt64] { Array(holdings.keys) }
    package var hasWaiters: Bool { !queues.isEmpty }
    package var waiterCount: Int { queues.values.reduce(0) { $0 + $1.waiters.count } }

    /// Whether buffers should be kept as small as possible.
    package var isShort: Bool { total.bytes >= userLimit }
    /// Whether the small buffers have used up their part, so that a connection must free its own
    /// when they are empty, and is charged for the others.
    package var hasManyBuffers: Bool { smallBufferBytes > limit / 8 }
    /// Whether only the part for small requests is left.
    package var isNearlyFull: Bool { total.bytes >= largeLimit }

    private var userLimit: Int { limit / 2 }
    private var largeLimit: Int { limit / 4 * 3 }

    package func bytes(for use: MemoryHolder.Use) -> Int { bytesByUse[use.rawValue] }
    package func bytes(of holder: MemoryHolder) -> Int { self[holder]?.bytes ?? 0 }
    package func isWaiting(_ holder: MemoryHolder) -> Bool { self[holder]?.isWaiting == true }

    package func bytes(ofSession session: UInt64) -> Int {
        holdings[session]?.values.reduce(0) { $0 + $1.bytes } ?? 0
    }

    /// The user of a connection. The node's own components have the empty name.
    package func user(of session: UInt64) -> String { users[session] ?? "" }

    package mutating func setUser(_ name: String, of session: UInt64) { users[session] = name }

    /// Sets the size of a holder without waiting: for memory that has been freed, that exists
    /// already, or that another member needs. A waiting holder keeps waiting.
    package mutating func hold(_ bytes: Int, for holder: MemoryHolder) {
        update(holder) { $0.bytes = bytes }
    }

    /// Frees the memory of a holder and cancels its wait.
    @discardableResult
    package mutating func release(_ holder: MemoryHolder) -> Waiter? {
        guard let holding = self[holder] else { return nil }
        update(holder) {
            $0.bytes = 0
            $0.isWaiting = false
        }
        guard holding.isWaiting else { return nil }
        let index = queues[holding.user]?.waiters.firstIndex { $0.holder == holder }
        return index.flatMap { dequeue(at: $0, of: holding.user) }
    }

    /// Releases the holders of a closed connection, and returns those that were waiting.
    package mutating func releaseAll(of session: UInt64) -> [Waiter] {
        users[session] = nil
        guard let holders = holdings[session]?.keys else { return [] }
        return holders.sorted { ($0.use.rawValue, $0.number) < ($1.use.rawValue, $1.number) }
            .compactMap { release($0) }
    }

    package mutating func countSharedPayloads() {
        guard shared.size != bytes(for: .shared) else { return }
        hold(shared.size, for: MemoryHolder(.shared, session: 0))
    }

    private subscript(holder: MemoryHolder) -> Holding? { holdings[holder.session]?[holder] }

    private mutating func update(_ holder: MemoryHolder, _ change: (inout Holding) -> Void) {
        let old = self[holder] ?? Holding(user: user(of: holder.session))
        var new = old
        change(&new)
        func apply(to pool: inout Pool) {
            pool.bytes += new.bytes - old.bytes
            pool.waitingBytes += (new.isWaiting ? new.bytes : 0) - (old.isWaiting ? old.bytes : 0)
            if new.bytes < min(old.bytes, Self.largeSize), pool.latest == holder {
                pool.latest = nil
            }
        }
        apply(to: &total)
        apply(to: &pools[old.user, default: Pool()])
        if pools[old.user]?.bytes == 0 { pools[old.user] = nil }
        bytesByUse[holder.use.rawValue] += new.bytes - old.bytes
        holdings[holder.session, default: [:]][holder] = new.bytes > 0 || new.isWaiting ? new : nil
        if holdings[holder.session]?.isEmpty == true { holdings[holder.session] = nil }
        costlyInvariant(
            total.waitingBytes >= 0 && total.waitingBytes <= total.bytes
                && (total.bytes == 0 || !holdings.isEmpty), rule: "W6",
            "\(holdings.count) sessions hold \(total.bytes) bytes, of which \(total.waitingBytes) wait"
        )
        minLargeSize = isNearlyFull ? min(Self.smallSize, usualLargeSize) : usualLargeSize
    }
}

/// Reservations.
extension MemoryBudget {
    /// Returns whether a large reservation of the holder would be granted at once.
    package func hasRoom(for holder: MemoryHolder) -> Bool {
        let user = self[holder]?.user ?? user(of: holder.session)
        return (queues[user] == nil || pools[user]?.latest == holder) && admits(holder, of: user)
    }

    /// Raises the size of a holder to `bytes` and returns true, unless it would have to wait.
    package mutating func reserveIfPossible(_ bytes: Int, for holder: MemoryHolder) -> Bool {
        guard bytes > self.bytes(of: holder) else { return true }
        guard !isWaiting(holder) else { return false }
        if bytes < minLargeSize {
            hold(bytes, for: holder)
        } else {
            guard hasRoom(for: holder) else { return false }
            grant(bytes, to: holder)
        }
        return true
    }

    /// Queues a reservation, unless its holder is waiting already.
    mutating func enqueue(_ waiter: Waiter) {
        guard !isWaiting(waiter.holder) else { return }
        update(waiter.holder) { $0.isWaiting = true }
        guard let holding = self[waiter.holder] else {
            invariantFailure(rule: "W6", "a waiter has no share of the budget")
        }
        var queue = queues.removeValue(forKey: holding.user) ?? Queue(lastGrant: waiter.since)
        // Work that has begun goes first, because finishing it frees memory.
        let index =
            holding.bytes >= Self.largeSize ? queue.waiters.startIndex : queue.waiters.endIndex
        queue.waiters.insert(waiter, at: index)
        queues[holding.user] = queue
        delays += 1
    }

    /// Whether `grantNext` would grant a reservation.
    package var canGrant: Bool { hasWaiters && queues.keys.contains { nextIndex(of: $0) != nil } }

    /// Grants a reservation of the waiting user who holds least.
    package mutating func grantNext(at now: Instant) -> Waiter? {
        let candidates = queues.keys.compactMap { user in
            nextIndex(of: user).map { (pools[user]?.bytes ?? 0, user, $0) }
        }
        guard let (_, user, index) = candidates.min(by: <) else { return nil }
        if index == queues[user]?.waiters.startIndex { queues[user]?.lastGrant = now }
        guard let waiter = dequeue(at: index, of: user) else {
            invariantFailure(rule: "W6", "the next waiter is not in its queue")
        }
        grant(waiter.bytes, to: waiter.holder)
        return waiter
    }

    /// Returns for how long the session's memory has kept a queue of reservations from advancing.
    package func starvation(causedBy session: UInt64, at now: Instant) -> Duration {
        let owner = user(of: session)
        let starved = queues.filter { user, _ in
            pools[user]?.bytes ?? 0 >= userLimit ? user == owner : isNearlyFull
        }
        return starved.values.map { now - $0.lastGrant }.max() ?? .zero
    }

    /// Moves one connection to the front of each queue: the newest of those that wait for the least
    /// common use. After an eviction, the clients that resemble the stalled ones will stall too.
    package mutating func promoteNewest() {
        for (user, queue) in queues {
            var counts = bytesByUse.map { _ in 0 }
            for waiter in queue.waiters { counts[waiter.holder.use.rawValue] += 1 }
            let newest = queue.waiters.reversed().map(\.holder)
                .min { counts[$0.use.rawValue] < counts[$1.use.rawValue] }?.session
            queues[user]?.waiters =
                queue.waiters.filter { $0.holder.session == newest }
                + queue.waiters.filter { $0.holder.session != newest }
        }
    }

    /// Returns whether the holder fits into the part that requests have, however much else is held.
    private func isGuaranteedRequest(_ holder: MemoryHolder) -> Bool {
        guard holder.use == .requests else { return false }
        let requests = bytes(for: .requests)
        return requests < limit / 4 && requests - bytes(of: holder) < limit / 16
    }

    private func admits(_ holder: MemoryHolder, of user: String) -> Bool {
        // A reply takes several times its size until it is encoded.
        guard holder.use != .reads || bytes(for: .reads) < limit / 4 else { return false }
        // A pipeline that fills the budget is freed only by answering it.
        if holder.use != .requests, bytes - bytes(for: .requests) < limit / 8 { return true }
        if isGuaranteedRequest(holder) { return true }
        // The last reservation of another user may have gone far beyond that user's half.
        if !user.isEmpty, pools[user]?.bytes ?? 0 < limit / 16, bytes < limit { return true }
        let input = MemoryHolder(.requests, session: holder.session)
        func fits(_ pool: Pool, below threshold: Int) -> Bool {
            if pool.admits(holder, below: threshold) { return true }
            // The latest input is freed only by answering it, with one large result at a time.
            guard pool.latest == input else { return false }
            let results = bytes(ofSession: holder.session) - bytes(of: input)
            return results - bytes(of: holder) < limit / 16
        }
        return fits(total, below: largeLimit) && fits(pools[user] ?? Pool(), below: userLimit)
    }

    private func nextIndex(of user: String) -> Int? {
        guard let waiters = queues[user]?.waiters else { return nil }
        let latest = pools[user]?.latest.flatMap { isWaiting($0) ? $0 : nil }
        let first = waiters.firstIndex { latest == nil || $0.holder == latest }
        let request = waiters.firstIndex { $0.holder.use == .requests }
        let other = waiters.firstIndex { $0.holder.use != .requests }
        let session = pools[user]?.latest?.session
        let answer = waiters.firstIndex { $0.holder.session == session }
        return [first, request, other, answer].compactMap(\.self)
            .first { admits(waiters[$0].holder, of: user) }
    }

    private mutating func dequeue(at index: Int, of user: String) -> Waiter? {
        defer { if queues[user]?.waiters.isEmpty == true { queues[user] = nil } }
        return index == queues[user]?.waiters.startIndex
            ? queues[user]?.waiters.popFirst() : queues[user]?.waiters.remove(at: index)
    }

    private mutating func grant(_ bytes: Int, to holder: MemoryHolder) {
        func latest(of pool: Pool) -> MemoryHolder {
            // Input keeps its turn during its own work, and during the reads that bypass the pool.
            guard pool.bytes >= userLimit, let input = pool.latest, input.use == .requests,
                holder.use == .reads || holder.session == input.session
            else { return holder }
            return input
        }
        if !isShort || !isGuaranteedRequest(holder) {
            let user = self[holder]?.user ?? user(of: holder.session)
            let pool = pools[user] ?? Pool()
            total.latest = latest(of: total)
            pools[user, default: pool].latest = latest(of: pool)
        }
        update(holder) {
            $0.bytes = max($0.bytes, bytes)
            $0.isWaiting = false
        }
    }
}
