import GrepvineDataTypes
import GrepvineDistCore

/// The keys that one attempt of a transaction has locked and read, and what its runs have produced.
/// It is a value, so that a run on the worker thread can have a copy.
struct TransactionAttempt: Sendable {
    /// The state of one key.
    struct KeySlot {
        let key: GrepvineKey
        /// The ballot of the key's intent; nil if the attempt takes no locks.
        let ballot: GrepvineVersion?
        /// The version in the form that WATCH compares; nil until the read has finished.
        var version: GrepvineVersion?
        var value: StoredValue?
        /// The size of a value that a blind transaction has not kept.
        var skippedSize: Int?
        /// The record that was read, if the next one may be sent as its difference from it.
        var base: Record?

        /// Applying the encoding of WATCH again restores the version of a tombstone.
        var storedVersion: GrepvineVersion { version?.watched(hasValue: value != nil) ?? .zero }
    }

    /// The keys in the order in which their reads began.
    private(set) var slots: [KeySlot] = []
    /// The keys of `slots`.
    private(set) var keys = OrderedKeySet()
    private var deltaBases = 0
    /// The chunks that were read (docs/design/data-types.md). They are immutable, so a transaction
    /// locks only their collection.
    private var chunks: [GrepvineKey: StoredValue?] = [:]
    /// The chunks that a quorum does not have, and whether each was evicted.
    private var unavailableChunks: [GrepvineKey: Bool] = [:]
    /// The collections of which a chunk was evicted.
    private(set) var evicted: [GrepvineKey] = []
    private(set) var bytesRead = 0
    private(set) var chunkBytes = 0
    /// The commit record that the intents name, and when the first of them was requested.
    var intents: (commit: CommitRecord.ID, since: Instant)?
    /// The bound for the keys that an attempt without locks has found absent (rule C9).
    var removalBound = HybridTimestamp(rawValue: 0)
    /// The transactions that commit together with this attempt.
    var group = TransactionGroup()
    /// The result of the latest run, which stands if the keys that it assumed prove to be current.
    var provisional: TransactionRunResult?
    /// The replies of the transaction and of the followers in its group.
    var replies: [CommandReply] = []
    private(set) var rewrittenCommand: ArgumentVector?
    private(set) var events: KeyEventLog?
    private(set) var messages: [(channel: [UInt8], payload: [UInt8])] = []

    /// The most deltas in a commit record. Its recovery reads all of their bases at once.
    private static let maxDeltas = 128

    /// The number of keys and chunks.
    var inputCount: Int { slots.count + chunks.count }

    /// The values for a run: those that were read, without the evicted collections.
    var inputs: TransactionInputs {
        var inputs = TransactionInputs(chunks, keys: keys, values: slots.map(\.value))
        for key in evicted { inputs.set(key, to: nil) }
        return inputs
    }

    subscript(key: GrepvineKey) -> KeySlot? { keys.position(of: key).map { slots[$0] } }

    /// Prepares to read more keys and chunks. Takes the chunks that the local replica has, and
    /// returns the rest.
    mutating func prepareToRead(
        _ keys: [GrepvineKey], _ context: NodeContext, _ replica: LocalReplica
    ) -> [GrepvineKey] {
        // Growing a large table would stall the node.
        let count = slots.count + keys.count
        slots.reserveCapacity(count)
        self.keys.reserveCapacity(count)
        guard keys.last.map({ InternalKey.contains($0.bytes) }) == true else { return keys }
        return keys.filter { key in
            guard InternalKey.contains(key.bytes), let chunk = replica.localValue(of: key, context)
            else { return true }
            chunks[key] = chunk
            bytesRead += chunk.sizeBound
            chunkBytes += chunk.sizeBound
            return false
        }
    }

    /// Gives a slot to a key whose read begins.
    mutating func add(_ key: GrepvineKey, under ballot: GrepvineVersion?) {
        let isNew = keys.insert(key)
        invariant(isNew, "an attempt reads each key once")
        slots.append(KeySlot(key: key, ballot: ballot))
    }

    mutating func record(
        _ outcome: ReadCoordinator.Outcome, of key: GrepvineKey, isBlind: Bool,
        _ context: NodeContext
    ) {
        var value: StoredValue? = nil
        var size: Int = 0
        var isKept: Bool = true
        if case .value(let record) = outcome {
            size = record.value.count
            isKept = !isBlind || record.contentType.isChunked
            value = isKept ? StoredValue(record) : StoredValue([])
        }
        bytesRead += size
        guard !InternalKey.contains(key.bytes) else {
            chunks[key] = .some(value)
            chunkBytes += value?.sizeBound ?? 0
            let wasEvicted = if case .evicted = outcome { true } else { false }
            if value == nil { unavailableChunks[key] = wasEvicted }
            return
        }
        guard let index = keys.position(of: key), slots[index].version == nil else {
            invariantFailure("the read of '\(key)' belongs to this attempt, and finishes once")
        }
        slots[index].value = value
        slots[index].version = outcome.comparedVersion
        if !isKept { slots[index].skippedSize = size }
        if case .value(let record) = outcome, size >= context.limits.minDeltaSize,
            deltaBases < Self.maxDeltas,
            intents != nil, !isBlind, !context.isSoleOwner
        {
            slots[index].base = record
            deltaBases += 1
        }
    }

    /// Keeps the result of a complete run.
    mutating func record(_ execution: TransactionExecution) {
        replies = execution.replies
        messages = execution.messages
        rewrittenCommand = execution.rewrittenCommand
        events = execution.events
        bytesRead += execution.chunkBytes
    }

    /// Notes the collections that were evicted. Returns one that lacks a chunk for another reason.
    mutating func findIncompleteCollection() -> KeySlot? {
        guard !unavailableChunks.isEmpty else { return nil }
        let unavailable = unavailableChunks.sorted { $0.key < $1.key }
        for (chunk, wasEvicted) in unavailable.filter(\.value) + unavailable.filter({ !$0.value }) {
            guard let (key, name) = InternalKey.parseChunk(chunk.bytes), !evicted.contains(key),
                let root = self[key]?.value, RootRecord.chunkNames(in: root.bytes).contains(name)
            else { continue }
            guard wasEvicted else { return self[key] }
            evicted.append(key)
        }
        return nil
    }

    /// Forgets the attempt. The storage of a few slots is kept for the next one.
    mutating func removeAll() {
        var storage = slots.capacity <= 32 ? slots : []
        self = TransactionAttempt()
        storage.removeAll(keepingCapacity: true)
        slots = storage
    }
}

extension ReadCoordinator.Outcome {
    /// The version in the form that WATCH compares.
    var comparedVersion: GrepvineVersion {
        if let liveRecord { return liveRecord.version }
        return storedVersion.watched(hasValue: false)
    }
}
