import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// The component that removes the expired fields of large hashes (docs/design/data-types.md).
///
/// The record of a small hash expires with its last field, but a root does not know the expiries
/// in its chunks. The key's proposer therefore indexes them, and issues atomic commands. It ignores
/// their replies, and looks again until its replica shows their effect.
package struct FieldExpirySweep {
    private struct Hash {
        var index = FieldExpiryIndex()
        /// When a field expires or a change must be looked at; nil if neither is the case.
        var due: GrepvineTime?
        var lastInspection = Instant.start
    }

    private var hashes: [GrepvineKey: Hash] = [:]
    /// The `CollectionRegistry.lastChange` up to which `hashes` is current.
    private var lastChange: UInt64 = 0
    private var nextReview = Instant.start

    /// The least time between two inspections of a hash, unless the first was incomplete.
    private static let interval = Duration.milliseconds(500)
    /// The bytes that one tick reads, apart from the last chunk.
    private static let bytesPerTick = 1 << 20
    /// The shares of that which an inspection takes at least, and a read from disk in addition.
    private static let minCost = 4 << 10
    private static let diskReadCost = 32 << 10

    package init() {}

    /// Called every 100 ms.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        let now = context.now.instant
        noteChanges(context, replica)
        guard !hashes.isEmpty, context.isSoleOwner || context.time.isKnown else { return }
        if nextReview <= now {
            nextReview = now + .seconds(10)
            hashes = hashes.filter { replica.store.collections.hasRoot($0.key) }
        }
        let time = context.now.wall
        let latest = now - Self.interval
        var due: [(since: Instant, key: GrepvineKey)] = []
        for (key, hash) in hashes where hash.due.map({ $0 <= time }) == true {
            if hash.lastInspection <= latest { due.append((hash.lastInspection, key)) }
        }
        var budget = Self.bytesPerTick
        for (_, key) in due.sorted(by: { ($0.since, $0.key) < ($1.since, $1.key) }) where budget > 0
        {
            inspect(key, &budget, context, replica)
        }
    }

    private mutating func noteChanges(_ context: NodeContext, _ replica: LocalReplica) {
        for key in replica.store.collections.roots(changedAfter: lastChange)
        where replica.store.find(key)?.contentType == .chunkedHash {
            hashes[key, default: Hash()].due = context.now.wall
        }
        lastChange = replica.store.collections.lastChange
    }

    private mutating func inspect(
        _ key: GrepvineKey, _ budget: inout Int, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var hash = hashes.removeValue(forKey: key), let stored = replica.store.find(key),
            stored.contentType == .chunkedHash, stored.isLive(at: context.now.wall)
        else { return }
        defer { hashes[key] = hash }
        hash.lastInspection = context.now.instant
        // Another owner stays due, because it becomes the proposer if that fails.
        guard ProposerChoice(context, replica).proposer(of: Partition(of: key)) == context.id,
            let root = replica.store.original(of: stored).map({ StoredValue($0.record) })
        else { return }
        // Even the largest root leaves something for its chunks.
        var rest = max(budget - stored.originalSize, Self.bytesPerTick / 4)
        let finding = hash.index.inspect(root, at: context.now.wall) { name in
            guard rest > 0, let chunk = replica.store.find(InternalKey.chunk(name, of: key)),
                !chunk.isTombstone, chunk.contentType.isChunk
            else { return nil }
            let cost = chunk.originalSize + (chunk.isStub ? Self.diskReadCost : 0)
            rest -= cost
            budget -= cost
            return replica.store.original(of: chunk).map { Array($0.value) }
        }
        budget -= max(stored.originalSize, Self.minCost)
        for command in finding.commands { context.execute(command, on: key) }
        hash.due = finding.isComplete && finding.commands.isEmpty ? finding.next : context.now.wall
        if rest <= 0 { hash.lastInspection = context.now.instant - Self.interval }
    }
}
