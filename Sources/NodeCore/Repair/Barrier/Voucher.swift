import GrepvineDistCore
import GrepvineStorage

/// The exchange with one other owner in a `BarrierRun`. The owner votes for a partition once this
/// replica reflects everything that the owner had at some moment of the run.
///
/// They compare digests first, and again while writes in flight arrive. In the partitions that still
/// differ, the owner lists its versions, and this replica fetches the records that it lacks.
final class Voucher {
    /// A request that has not been answered.
    private struct Question {
        let id: UInt64
        let message: BarrierMessage
        let askedAt: Instant
        /// The time after which it is repeated.
        var timeout: Duration
    }

    /// A key in which the owner may be ahead.
    private struct WantedKey {
        let key: GrepvineKey
        /// The version that this replica must reach; nil if the owner has not listed the key.
        var version: GrepvineVersion?
    }

    let node: NodeID
    /// The partitions for which the owner has not voted, and still can.
    private(set) var candidates: PartitionSet
    /// The candidates about which it is being asked.
    private(set) var assigned = PartitionSet()
    private(set) var isListing = false
    /// When the next request is due, or the open one is repeated.
    private(set) var due = Instant.start
    /// When an answer last brought a vote nearer.
    private(set) var progressedAt = Instant.start
    /// The number of answers in a row that have not.
    private(set) var fruitlessAnswers = 0

    private var question: Question?
    /// The timestamp above which writes are left out of the digests. They began after the run.
    private var cut: HybridTimestamp?
    /// Where the listing continues within a partition, or 0, and that partition's keys so far.
    private var cursor: UInt64 = 0
    private var listed: Set<GrepvineKey> = []
    private var wanted: [WantedKey] = []
    /// The partitions that get the vote once no key is wanted.
    private var finished = PartitionSet()

    /// Comparisons without a vote before the listing. Their pauses add up to 31 ms.
    private static let maxFruitlessComparisons = 5
    /// A listing of this many records is cheaper than another comparison.
    private static let fewRecords = 64

    init(_ node: NodeID, candidates: PartitionSet) {
        self.node = node
        self.candidates = candidates
    }

    /// Since when a request has been open.
    var silentSince: Instant? { question?.askedAt }

    func assign(_ partitions: PartitionSet) { assigned.formUnion(partitions) }

    func withdraw(_ partitions: PartitionSet) {
        candidates.subtract(partitions)
        assigned.subtract(partitions)
    }

    func keep(only partitions: PartitionSet) {
        candidates.formIntersection(partitions)
        assigned.formIntersection(partitions)
        guard assigned.isEmpty else { return }
        question = nil
        due = .start
    }

    func awaits(_ id: UInt64) -> Bool { question?.id == id }

    /// Sends the request that is due, if any. Returns false if the owner cannot be reached.
    ///
    /// - Parameter mayList: Whether a listing may begin.
    func ask(mayList: Bool, _ context: NodeContext, _ replica: LocalReplica) -> Bool {
        let now = context.now.instant
        guard !assigned.isEmpty, due <= now else { return true }
        var next =
            question
            ?? Question(
                id: context.nextID(), message: nextMessage(mayList: mayList, replica), askedAt: now,
                timeout: context.timeouts.retry)
        due = now + next.timeout
        next.timeout *= 2
        question = next
        return context.send(next.message, next.id, to: node)
    }

    private func nextMessage(mayList: Bool, _ replica: LocalReplica) -> BarrierMessage {
        let partitions = assigned.elements
        if mayList, cut != nil, !isListing {
            isListing =
                fruitlessAnswers >= Self.maxFruitlessComparisons || isFew(partitions, replica)
        }
        guard isListing else {
            let digests = replica.store.shortDigests(of: partitions, upTo: .init(rawValue: .max))
            return BarrierMessage(
                partitions: assigned, step: .compare(sum: digests.reduce(0, &+), cut: cut))
        }
        wanted.removeAll { !assigned.contains(Partition(of: $0.key)) }
        if !wanted.isEmpty { return fetchMessage(replica) }
        let current = KeyHash(bits: cursor).partition
        if cursor != 0, assigned.contains(current) {
            return BarrierMessage(partitions: PartitionSet([current]), step: .list(cursor: cursor))
        }
        cursor = 0
        listed = []
        return BarrierMessage(partitions: assigned, step: .list(cursor: 0))
    }

    private func isFew(_ partitions: [Partition], _ replica: LocalReplica) -> Bool {
        partitions.reduce(0) { $0 + replica.store.keys(in: $1) } <= Self.fewRecords
    }

    private func fetchMessage(_ replica: LocalReplica) -> BarrierMessage {
        var entries: [BarrierEntry] = []
        var bytes = 0
        for key in wanted.prefix(LocalReplica.maxBarrierKeys).map(\.key)
        where bytes < LocalReplica.maxBarrierBytes {
            entries.append(BarrierEntry(key: key, version: replica.barrierState(of: key).version))
            bytes += key.bytes.count
        }
        let partitions = PartitionSet(entries.map { Partition(of: $0.key) })
        return BarrierMessage(partitions: partitions, step: .fetch(entries))
    }

    /// Handles the answer to the open request, and returns the partitions that get the owner's vote.
    ///
    /// - Parameter epoch: The owner's epoch.
    func receive(
        _ reply: BarrierReplyMessage, epoch: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> PartitionSet {
        guard let message = question.take()?.message else {
            invariantFailure(rule: "G5", "an answer without a question is accepted")
        }
        adopt(reply.horizons, context, replica)
        var votes = PartitionSet()
        var hasProgressed = true
        switch (message.step, reply.answer) {
        case (_, .declined) where epoch != context.epoch:
            // The answer says nothing about the owner's data (rule M1).
            if epoch < context.epoch { context.sendTopology(to: node) }
            hasProgressed = false
        case (_, .declined(let partitions)) where !partitions.intersection(assigned).isEmpty:
            withdraw(partitions)
        case (_, .declined): hasProgressed = false
        case (.compare, .digests(let digests, let ownersCut)):
            cut = ownersCut
            votes = matching(digests, of: message.partitions, upTo: ownersCut, replica)
            hasProgressed = !votes.isEmpty
        case (.list, .page(let page)): add(page, context, replica)
        case (.fetch(let entries), .records(let states, let records))
        where states.count <= entries.count:
            hasProgressed = merge(records, states, from: reply.horizons, context, replica)
        default:
            context.metrics.invalidFrames += 1
            withdraw(candidates)
        }
        if wanted.allSatisfy({ !assigned.contains(Partition(of: $0.key)) }) {
            votes.formUnion(exchange(&finished, with: PartitionSet()))
        }
        votes.formIntersection(assigned)
        withdraw(votes)
        scheduleNext(hasProgressed: hasProgressed, context, replica)
        return votes
    }

    /// Leaves time for writes in flight before another comparison, and before a request is repeated.
    private func scheduleNext(hasProgressed: Bool, _ context: NodeContext, _ replica: LocalReplica)
    {
        let now = context.now.instant
        let pause = Duration.milliseconds(1 << min(fruitlessAnswers, Self.maxFruitlessComparisons))
        fruitlessAnswers = hasProgressed ? 0 : fruitlessAnswers + 1
        if hasProgressed { progressedAt = now }
        let continues =
            isListing || cut == nil
            ? hasProgressed : fruitlessAnswers <= 1 && isFew(assigned.elements, replica)
        due = continues ? now : now + pause
    }

    /// Follows the owner's purges and flushes, which leave no record that it could list.
    private func adopt(_ horizons: HorizonList, _ context: NodeContext, _ replica: LocalReplica) {
        for entry in horizons.entries where assigned.contains(entry.partition) {
            replica.adoptHorizon(entry.horizon, of: entry.partition, context)
            if replica.horizons[entry.partition].stable < entry.horizon.stable {
                withdraw(PartitionSet([entry.partition]))
            }
        }
    }

    private func matching(
        _ digests: [UInt64], of partitions: PartitionSet, upTo cut: HybridTimestamp,
        _ replica: LocalReplica
    ) -> PartitionSet {
        guard !digests.isEmpty else { return partitions }
        let asked = partitions.elements
        let own = replica.store.shortDigests(of: asked, upTo: cut)
        guard digests.count == own.count else { return PartitionSet() }
        return PartitionSet(asked.indices.filter { digests[$0] == own[$0] }.map { asked[$0] })
    }

    private func add(
        _ page: BarrierReplyMessage.Page, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let before = wanted.count
        for entry in page.entries where !replica.reflects(entry.version, of: entry.key) {
            wanted.append(WantedKey(key: entry.key, version: entry.version))
        }
        // The owner may have evicted a newer version of a key that it does not list.
        if page.hasEvicted {
            listed.formUnion(page.entries.lazy.map(\.key))
            var unlisted: [GrepvineKey] = []
            for partition in page.finished.elements {
                replica.store.forEachRecord(in: partition) { record in
                    guard !record.isTombstone else { return }
                    let key = GrepvineKey(Array(record.key))
                    if !listed.contains(key) { unlisted.append(key) }
                }
            }
            wanted += unlisted.sorted().map { WantedKey(key: $0) }
        }
        cursor = page.cursor
        if !page.finished.isEmpty {
            let current = KeyHash(bits: cursor).partition
            listed = cursor == 0 ? [] : listed.filter { Partition(of: $0) == current }
        }
        finished.formUnion(page.finished)
        context.metrics.grep.listedPartitions += UInt64(page.finished.count)
        context.metrics.grep.disputedKeys += UInt64(wanted.count - before)
    }

    /// Applies the owner's states of the first wanted keys. A key whose record cannot be stored yet,
    /// because of a promise for example, stays wanted. Returns whether any key was settled.
    private func merge(
        _ records: [UInt8], _ states: [BarrierReplyMessage.State], from horizons: HorizonList,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        let admission = replica.admission(ofRepairs: records.count)
        let merged = records.withUnsafeBytes { bytes in
            // A former owner may hold a write that was reported as not applied since (rule C6).
            replica.mergeCopies(
                bytes, from: horizons, admission: admission,
                accepts: { context.topology?.isOwner(node, of: $0) == true }, context)
        }
        var unsettled: [WantedKey] = []
        for (entry, state) in zip(wanted, states) {
            let key = entry.key
            if state.isEvicted {
                guard let own = replica.store.find(key)?.version, own <= state.version,
                    assigned.contains(Partition(of: key))
                else { continue }
                let hash = replica.store.hash(of: key)
                key.bytes.withUnsafeBytes { replica.evict($0, hash, upTo: own) }
                continue
            }
            let version = min(entry.version ?? state.version, state.version)
            guard !replica.reflects(version, of: key) else { continue }
            unsettled.append(WantedKey(key: key, version: version))
        }
        wanted.removeFirst(states.count)
        wanted += unsettled
        if merged?.isFull == true {
            withdraw(PartitionSet(unsettled.map { Partition(of: $0.key) }))
        }
        return unsettled.count < states.count
    }
}
