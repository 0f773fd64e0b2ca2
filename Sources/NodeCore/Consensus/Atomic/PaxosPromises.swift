package import GrepvineDistCore

/// Paxos acceptor state of one replica: the ballot that it promised for each key in phase 1
/// (rule C2). The replica rejects writes with a version below the ballot until the proposer has
/// written (phase 2) or a higher ballot takes over, so the value that the proposer read stays
/// current.
///
/// A promise never expires while its proposer may still write. If the proposer appears to have
/// failed (see `overdue`), an owner rewrites the key with its current value, which ends the promise
/// like any other write. A promise held by a multi-key transaction is an intent: the transaction
/// may have committed, so its commit record is consulted first.
///
/// A write at ONE or LOCAL_QUORUM waits only for a retry, which all owners know of. If it waited
/// for a promise, the third owner would acknowledge it alone, and the next round would overwrite
/// it.
package struct PaxosPromises: ~Copyable, Sendable {
    private let inPlace = InPlace()
    /// The promise on one key.
    private struct Promise {
        var key: GrepvineKey
        let hash: KeyHash
        var ballot: GrepvineVersion
        let grantedAt: Instant
        /// Since when the key has been promised without being written or reported by `overdue`. A
        /// takeover keeps this time, so that later proposers cannot hide an abandoned ballot.
        var openSince: Instant
        /// The multi-key transaction that holds this promise, if any. No higher ballot can preempt
        /// the promise while the transaction's outcome is unknown.
        var transaction: CommitRecord.ID?
        /// Lower ballots that held the promise earlier. Their proposers may still write if the
        /// current one does not, so the values that they read must be protected too.
        var preempted: [GrepvineVersion] = []
        var isOpen = true
        var reports = 0
        var checkpointBytes = 0

        /// The value of `preempted` after a higher ballot takes over: at most 16 ballots, rarely
        /// more than two.
        var preemptedAfterTakeover: [GrepvineVersion] { preempted.suffix(15) + [ballot] }
    }

    /// Limit on the keys that `overdue` reports at once. Each of them costs a Paxos round.
    package static let maxOverdueKeys = 1024
    /// `overdue` leaves 100 ms between two scans for each multiple of this number of promises.
    private static let promisesPerScanPause = 10_000

    private var index = SlotIndex()
    /// The promises, by their slot in `index`. An optional would be copied to read one field, so a
    /// slot that is not in use holds a promise that is not open.
    private var slots: [Promise] = []
    private var skipped = SkippedVersions()
    /// The keys whose promise has ended, for the reads and prepares that wait.
    private var freed: [KeyHash] = []
    /// When a proposer first released each key in order to try again.
    private var retries: [KeyHash: Instant] = [:]
    /// The keys whose record must be rewritten before it is read: recovery has stored it below the
    /// promise, or the promise was the intent of a transaction that may still write.
    private var provisional: Set<KeyHash> = []
    /// Recovery has never stored a version at or above this one below a promise.
    package private(set) var provisionalLimit = GrepvineVersion.zero
    private var nextScan = Instant.start
    /// An upper bound on the bytes that `all` and the marks of recovered intents take in a
    /// checkpoint.
    package private(set) var checkpointBytes = 0

    /// The limit on open promises, and on retries.
    var maxCount = NodeLimits().maxPromises

    package init() {}

    package var isEmpty: Bool { index.count == 0 }

    package var count: Int { index.count }
    /// Whether no promise and no retry can affect a write.
    package var isIdle: Bool { isEmpty && retries.isEmpty }

    package var hasFreedKeys: Bool { !freed.isEmpty }
    package mutating func takeFreedKey() -> KeyHash? { freed.popLast() }

    private var promises: some Sequence<Promise> { slots.lazy.filter(\.isOpen) }

    /// All open promises, ordered by key and then by ascending ballot.
    package var all: [(key: GrepvineKey, ballot: GrepvineVersion, transaction: CommitRecord.ID?)] {
        promises.sorted { $0.key < $1.key }.flatMap { promise in
            promise.preempted.map { (promise.key, $0, nil) }
                + [(promise.key, promise.ballot, promise.transaction)]
        }
    }

    /// The ballot promised for the key, if any. Writes with a lower version are rejected.
    package func ballot(of hash: KeyHash) -> GrepvineVersion? {
        index.slot(of: hash.bits).map { slots[$0].ballot }
    }

    /// The transaction that holds the key's promise, if any.
    package func transaction(of hash: KeyHash) -> CommitRecord.ID? {
        index.slot(of: hash.bits).flatMap { slots[$0].transaction }
    }

    /// Whether the key's promise was granted at or before `time`.
    package func isHeld(_ hash: KeyHash, since time: Instant) -> Bool {
        index.slot(of: hash.bits).map { slots[$0].grantedAt <= time } ?? false
    }

    /// Whether plain writes wait for a promise or a retry that began after `time` (rule C3).
    ///
    /// - Parameter isWeak: Whether the write needs no majority. An owner without the promise could
    ///   acknowledge it, and the next round would then overwrite it unseen. It therefore waits only
    ///   for a retry, which all owners know of.
    @inline(__always)  // A call would copy the whole table.
    package func holdsBackWrites(to hash: KeyHash, isWeak: Bool = false, after time: Instant)
        -> Bool
    {
        let granted = isWeak ? nil : index.slot(of: hash.bits).map { slots[$0].grantedAt }
        return granted.map { $0 > time } == true || retries[hash].map { $0 > time } == true
    }

    /// How often `overdue` has reported the key since it was last free.
    package func reports(of hash: KeyHash) -> Int {
        index.slot(of: hash.bits).map { slots[$0].reports } ?? 0
    }

    /// Notes that a proposer will prepare the key again. A further retry does not prolong this.
    package mutating func beginRetry(on hash: KeyHash, now: Instant) {
        if retries[hash] == nil, retries.count < maxCount { retries[hash] = now }
    }

    package mutating func endRetry(on hash: KeyHash) { if !retries.isEmpty { retries[hash] = nil } }

    /// Whether a plain read of the key must wait, for a transaction or a rewrite.
    package func isLocked(_ hash: KeyHash) -> Bool {
        !isEmpty && (transaction(of: hash) != nil || provisional.contains(hash))
    }

    /// Whether an unfinished transaction is ordered before this version of the key.
    package func hasIntent(below version: GrepvineVersion, of hash: KeyHash) -> Bool {
        guard let slot = index.slot(of: hash.bits) else { return false }
        return slots[slot].transaction != nil && slots[slot].ballot < version
    }

    package var hasProvisionalKeys: Bool { !provisional.isEmpty }

    /// Whether recovery may have stored a record below an open promise in the partition.
    package func hasProvisionalKeys(in partition: Partition) -> Bool {
        hasProvisionalKeys && provisionalLimit > .zero
            && hasPromise(in: partition, upTo: provisionalLimit.clock)
    }

    package var provisionalKeys: [GrepvineKey] {
        provisional.compactMap { index.slot(of: $0.bits) }.map { slots[$0].key }.sorted()
    }

    /// Makes the versions below the key's promise provisional, until that promise ends.
    package mutating func markProvisional(_ hash: KeyHash) {
        guard let ballot = ballot(of: hash) else { return }
        provisional.insert(hash)
        provisionalLimit = max(provisionalLimit, ballot)
    }

    /// Whether a proposer that has not read this version may still overwrite it.
    package func isProvisional(_ version: GrepvineVersion, of hash: KeyHash) -> Bool {
        hasProvisionalKeys && provisional.contains(hash) && version < ballot(of: hash) ?? .zero
    }

    /// Notes that the record of a promised key is about to be replaced.
    package mutating func recordStore(
        of version: GrepvineVersion, replacing stored: GrepvineVersion, _ hash: KeyHash
    ) {
        guard let slot = index.slot(of: hash.bits) else { return }
        let end = min(version, slots[slot].ballot)
        guard stored < end, slots[slot].preempted.first ?? slots[slot].ballot <= version else {
            return
        }
        skipped.insert(stored..<end, of: hash)
    }

    /// Notes that a conditional accept, which needs no promise, replaces the record of a key.
    mutating func recordSkip(of range: Range<GrepvineVersion>, _ hash: KeyHash) {
        skipped.insert(range, of: hash)
    }

    /// For a version below the stored one: whether a round may have read an older record here, and
    /// written above the version.
    package func mayHaveSkipped(_ version: GrepvineVersion, of hash: KeyHash) -> Bool {
        version < provisionalLimit || skipped.mayContain(version, of: hash)
    }

    /// Handles a Paxos prepare by promising `ballot` for the key. Returns false if a higher ballot
    /// is already promised, another transaction holds the key's promise, or too many are open.
    package mutating func grant(
        _ ballot: GrepvineVersion, _ key: GrepvineKey, _ hash: KeyHash,
        for transaction: CommitRecord.ID? = nil,
        now: Instant
    ) -> Bool {
        if let slot = index.slot(of: hash.bits) {
            let held = slots[slot].ballot
            guard held < ballot else { return held == ballot }
            guard slots[slot].transaction == nil else { return false }
        } else if count >= maxCount {
            return false
        }
        restore(ballot, key, hash, for: transaction, now: now)
        return true
    }

    /// Restores a promise persisted by a previous boot. Restore each key's promises oldest first.
    package mutating func restore(
        _ ballot: GrepvineVersion, _ key: GrepvineKey, _ hash: KeyHash,
        for transaction: CommitRecord.ID?,
        now: Instant
    ) {
        let held = index.slot(of: hash.bits)
        if let held, slots[held].ballot == ballot { return }
        if let held, slots[held].transaction != nil { provisional.insert(hash) }
        var promise = Promise(
            key: key, hash: hash, ballot: ballot, grantedAt: now,
            openSince: held.map { slots[$0].openSince } ?? now, transaction: transaction,
            preempted: held.map { slots[$0].preemptedAfterTakeover } ?? [])
        promise.reports = held.map { slots[$0].reports } ?? 0
        promise.checkpointBytes =
            (key.bytes.count + 48) * (promise.preempted.count + 1)
            + (transaction == nil && held == nil ? 0 : key.bytes.count + 5)
        checkpointBytes += promise.checkpointBytes - (held.map { slots[$0].checkpointBytes } ?? 0)
        let slot = held ?? index.insert(hash.bits)
        // Moving more would stall the node. The reserved pages take no memory until they are used.
        if slot == 1 << 14 { slots.reserveCapacity(maxCount) }
        if slot == slots.count { slots.append(promise) } else { slots[slot] = promise }
    }

    /// Detaches a transaction that can no longer commit from its promises. Higher ballots can then
    /// preempt them, and `overdue` reports them for cleanup at once.
    package mutating func clearIntents(of transaction: CommitRecord.ID) {
        for slot in slots.indices where slots[slot].isOpen && slots[slot].transaction == transaction
        {
            slots[slot].transaction = nil
            slots[slot].openSince = .start
            provisional.insert(slots[slot].hash)
        }
    }

    /// Whether a transaction obtained a promise in the partition between the two times and still
    /// holds it. Such a transaction may have committed writes that the owners do not have yet.
    package func hasUnresolvedTransaction(
        _ partition: Partition, after earliest: Instant, before latest: Instant
    ) -> Bool {
        !isEmpty
            && promises.contains {
                $0.transaction != nil && $0.grantedAt > earliest && $0.grantedAt < latest
                    && Partition(of: $0.key) == partition
            }
    }

    /// Whether a proposer with a ballot up to `limit` may still write in the partition.
    package func hasPromise(in partition: Partition, upTo limit: HybridTimestamp) -> Bool {
        !isEmpty
            && promises.contains {
                $0.hash.partition == partition && ($0.preempted.first ?? $0.ballot).clock <= limit
            }
    }

    /// Ends all promises in partitions that the replica no longer owns.
    package mutating func endAll(in partitions: PartitionSet) {
        for hash in promises.map(\.hash).filter({ partitions.contains($0.partition) }).sorted() {
            remove(hash)
        }
    }

    /// The lowest ballot held by a transaction: a lower bound on the versions that open
    /// transactions may still write.
    package var lowestTransactionBallot: HybridTimestamp? {
        promises.lazy.filter { $0.transaction != nil }.map(\.ballot.clock).min()
    }

    /// Ends the key's promises for `ballot` and all lower ballots, after that ballot's proposer has
    /// written.
    package mutating func end(upTo ballot: GrepvineVersion, of hash: KeyHash) {
        guard let slot = index.slot(of: hash.bits) else { return }
        if slots[slot].ballot <= ballot {
            remove(hash)
        } else {
            slots[slot].preempted.removeAll { $0 <= ballot }
            if slots[slot].preempted.isEmpty {
                slots[slot].openSince = max(slots[slot].openSince, slots[slot].grantedAt)
            }
        }
    }

    /// Whether a proposer that has lost the key's promise may still write above `version`.
    package func hasPreemptedBallot(above version: GrepvineVersion, of hash: KeyHash) -> Bool {
        index.slot(of: hash.bits).flatMap { slots[$0].preempted.last } ?? .zero > version
    }

    /// Releases the promise of a proposer that will never write. The promise returns to the ballot
    /// that it last preempted, if any. Returns false if the ballot had no promise.
    @discardableResult
    package mutating func release(_ ballot: GrepvineVersion, of hash: KeyHash) -> Bool {
        guard let slot = index.slot(of: hash.bits) else { return false }
        if slots[slot].ballot != ballot {
            guard let position = slots[slot].preempted.firstIndex(of: ballot) else { return false }
            slots[slot].preempted.remove(at: position)
        } else if let earlier = slots[slot].preempted.popLast() {
            slots[slot].ballot = earlier
            slots[slot].transaction = nil
            freed.append(hash)
        } else {
            remove(hash)
        }
        return true
    }

    /// Ends all promises up to the limit of a FLUSHALL. The flush rejects those writes anyway.
    package mutating func endAll(upTo limit: HybridTimestamp) {
        let ended = promises.filter { $0.ballot.clock <= limit }
        for promise in ended.sorted(by: { $0.key < $1.key }) { remove(promise.hash) }
    }

    private mutating func remove(_ hash: KeyHash) {
        guard let slot = index.slot(of: hash.bits) else {
            invariantFailure(rule: "C4", "a promise ends once")
        }
        index.remove(hash.bits, slot: slot)
        checkpointBytes -= slots[slot].checkpointBytes
        if hasProvisionalKeys { provisional.remove(hash) }
        slots[slot].isOpen = false
        slots[slot].key = GrepvineKey([])
        freed.append(hash)
        invariant(
            !isEmpty || provisional.isEmpty && checkpointBytes == 0, rule: "C2",
            "a key is provisional, and takes space in a checkpoint, only while it is promised")
        if index.hasSpareCapacity {
            index = SlotIndex()
            slots = []
        }
    }

    /// Returns the keys (ascending) and the transactions whose promises have been open, and not
    /// reported, since `time`. Retries that are as old are forgotten.
    ///
    /// One call reports a bounded number of keys, the oldest first. A large table is not scanned
    /// on every call, because the scans would slow down the transaction that has filled it.
    package mutating func overdue(
        since time: Instant, now: Instant
    ) -> (keys: [GrepvineKey], transactions: [CommitRecord.ID]) {
        if !retries.isEmpty { retries = retries.filter { $0.value > time } }
        guard count < Self.promisesPerScanPause || nextScan <= now else { return ([], []) }
        nextScan = now + .milliseconds(100) * (count / Self.promisesPerScanPause)
        var abandoned: [(since: Instant, hash: KeyHash, slot: Int)] = []
        var transactions: Set<CommitRecord.ID> = []
        for slot in slots.indices where slots[slot].isOpen && slots[slot].openSince <= time {
            let promise = slots[slot]
            if let transaction = promise.transaction, promise.grantedAt <= time {
                transactions.insert(transaction)
                slots[slot].openSince = now
            } else if promise.transaction == nil || !promise.preempted.isEmpty {
                abandoned.append((promise.openSince, promise.hash, slot))
            }
        }
        abandoned.sort { ($0.since, $0.hash) < ($1.since, $1.hash) }
        var keys: [GrepvineKey] = []
        for (_, _, slot) in abandoned.prefix(Self.maxOverdueKeys) {
            slots[slot].openSince = now
            slots[slot].reports += 1
            keys.append(slots[slot].key)
        }
        return (keys.sorted(), transactions.sorted { $0.ballot < $1.ballot })
    }
}
