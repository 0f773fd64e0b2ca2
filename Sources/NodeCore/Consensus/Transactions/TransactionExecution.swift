package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// One run of a transaction on the values that have been read. It refers to no state of the node,
/// so a long one can be performed on another thread (docs/design/atomic-commands.md).
package struct TransactionTask: Sendable {
    package let id: TransactionID
    private let transaction: Transaction
    private let attempt: TransactionAttempt
    private let receivers: [[UInt8]: Int]
    private let bytesKept: Int
    private var commandContext: AtomicCommand.Context
    private let engine: NodeScriptEngine?
    private let time: Duration
    private let (maxGrowth, maxReads, maxInputCount, allowance): (Int, Int, Int, Int)
    /// The most bytes that the run may take from the local replica before it counts as long.
    private let maxLocalBytes: Int
    private let (maxKeys, maxReplyBytes): (Int, Int)
    /// The microseconds of the time at which each follower runs.
    private var followerTimes: [Int64] = []
    /// Whether eviction counts the reads of the transaction's client.
    private let countsReads: Bool
    /// Whether keys are locked and written in ascending order, as they are in a cluster.
    private let sortsKeys: Bool
    private let wantedEvents: KeyChangeBuffer.Filter

    /// - Parameter isBrief: Whether the run is on the node's thread, and must end soon.
    init(_ run: RunningTransaction, isBrief: Bool, _ context: NodeContext, _ replica: LocalReplica)
    {
        id = run.id
        transaction = run.transaction
        attempt = run.attempt
        receivers = run.history.receivers.byChannel
        bytesKept = run.bytesKept
        maxGrowth = run.maxGrowth(context)
        maxReads = context.limits.maxTransactionReads
        maxInputCount = context.limits.clientMemory / 128
        allowance = run.allowance(context)
        time = isBrief ? context.briefRunTime : run.timeLimit(context)
        maxLocalBytes = isBrief ? RunningTransaction.maxBriefBytes : .max
        maxKeys = context.limits.maxTransactionKeys
        maxReplyBytes = context.limits.maxUnencodedReplyBytes
        commandContext = context.commandContext()
        commandContext.microseconds = context.nextMicroseconds()
        commandContext.maxLoadSize = maxReads
        commandContext.isShortOfSpace = replica.store.isShortOfSpace
        engine = context.configuration.scriptEngine
        countsReads = context.countsReads(of: run.request.session)
        sortsKeys = !context.isSoleOwner
        wantedEvents = context.keyEventNames.wanted
        for _ in attempt.group.followers.indices {
            followerTimes.append(context.nextMicroseconds())
        }
    }

    /// Performs a long run, and also derives its records.
    ///
    /// - Parameters:
    ///   - clock: Returns the CPU time of the thread in nanoseconds. A jump cancels the run.
    ///   - localValue: Calls `LocalReplica.localValue` with exclusive access to the node.
    package func perform(
        clock: (@Sendable () -> Int64)?, localValue: (GrepvineKey) -> StoredValue?
    ) -> TransactionExecution {
        var execution = execute(engine?.makeEngine(), clock: clock, localValue: localValue)
        if execution.isComplete, !execution.changes.isEmpty, attempt.intents != nil {
            execution.writes = TransactionWrites(
                execution.changes, of: attempt, chunkSize: commandContext.chunkSize)
            execution.changes = []
        }
        return execution
    }

    func execute(
        _ engine: (any ScriptEngine)?, clock: (@Sendable () -> Int64)?,
        localValue: (GrepvineKey) -> StoredValue?
    ) -> TransactionExecution {
        let values = attempt.inputs
        if let earlier = attempt.provisional, earlier.holds(for: values) {
            return TransactionExecution(
                earlier, assumedKeys: [], values, of: attempt, countsReads: countsReads,
                sortsKeys: sortsKeys)
        }
        var followers = attempt.group.followers[...]
        while true {
            let result = perform(
                with: followers, on: values, engine, clock: clock, localValue: localValue)
            let working = result.context
            let count = result.replies.count
            guard count > 1, working.isIncomplete || working.meter.exceeded != nil else {
                return TransactionExecution(
                    result, assumedKeys: working.assumedKeys, values, of: attempt,
                    countsReads: countsReads, sortsKeys: sortsKeys)
            }
            // The last follower needs more than a group gives it, and will lead the next one.
            followers = followers.prefix(count - 2)
        }
    }

    /// Runs the transaction, and then followers until one of them or the group reaches a limit.
    private func perform(
        with followers: ArraySlice<TransactionGroup.Member>, on values: TransactionInputs,
        _ engine: (any ScriptEngine)?,
        clock: (@Sendable () -> Int64)?, localValue: (GrepvineKey) -> StoredValue?
    ) -> TransactionRunResult {
        var commandContext = commandContext
        commandContext.events = wantedEvents.makeLog()
        commandContext.events?.isMuted = transaction.isSilent
        var working = TransactionContext(
            values, listings: transaction.listings, database: transaction.database,
            isReadOnly: transaction.isReadOnly, commandContext)
        working.permissions = transaction.permissions
        working.usesStoredNames = transaction.usesStoredNames
        working.receivers = receivers
        working.meter = RunMeter(
            time: time, clock: clock, maxGrowth: maxGrowth, allowance: allowance)
        working.maxInputCount = maxInputCount
        var localBytes = 0
        var chunkBytes = 0
        var keyCount = values.count
        var replies: [CommandReply] = []
        _ = working.reading { key in
            if !InternalKey.contains(key.bytes) { keyCount += 1 }
            guard localBytes <= min(maxLocalBytes, min(maxReads, allowance) - bytesKept),
                keyCount <= maxKeys
            else { return nil }
            let value = localValue(key)
            localBytes += key.bytes.count + (value?.sizeBound ?? 0)
            if InternalKey.contains(key.bytes) { chunkBytes += value?.sizeBound ?? 0 }
            return value
        } during: { working in
            replies.append(transaction.run(in: &working, engine: engine))
            for (follower, microseconds) in zip(followers, followerTimes) {
                guard !working.isIncomplete, working.meter.exceeded == nil,
                    working.meter.time < TransactionGroup.maxTime,
                    working.meter.growth < TransactionGroup.maxBytes,
                    working.meter.replyBytes < maxReplyBytes
                else { break }
                working.begin(follower.transaction, microseconds: microseconds, time: time)
                replies.append(follower.transaction.run(in: &working, engine: engine))
            }
            return .null
        }
        if bytesKept + localBytes > maxReads { working.meter.exceed(.reads) }
        if bytesKept + localBytes > allowance { working.meter.exceed(.allowance) }
        if localBytes > maxLocalBytes, working.isIncomplete { working.meter.exceed(.time) }
        return TransactionRunResult(replies, working, chunkBytes: chunkBytes)
    }
}

/// The state in which a run has ended. It is a class to keep `TransactionAttempt` small.
final class TransactionRunResult: Sendable {
    let replies: [CommandReply]
    let context: TransactionContext
    let chunkBytes: Int

    init(_ replies: [CommandReply], _ context: TransactionContext, chunkBytes: Int) {
        self.replies = replies
        self.context = context
        self.chunkBytes = chunkBytes
    }

    /// Whether the run has seen these values, so that another one would only repeat it.
    func holds(for values: TransactionInputs) -> Bool {
        context.entries.allSatisfy { values[$0.key] == .some($0.original) }
    }
}

/// The result of one run of a transaction.
package struct TransactionExecution: Sendable {
    /// The replies of the transaction and of the followers that have run.
    let replies: [CommandReply]
    let events: KeyEventLog?
    let meter: RunMeter
    let messages: [(channel: [UInt8], payload: [UInt8])]
    let rewrittenCommand: ArgumentVector?
    let moves: [TransactionContext.Move]
    /// The size of the chunks that the run took from the local replica.
    let chunkBytes: Int
    /// The distinct keys and chunks to read before the next run. The chunks come last.
    private(set) var neededKeys: [GrepvineKey] = []
    private(set) var neededListing: KeySelection?
    /// The partitions of the keys with whose local copies the run has continued.
    private(set) var assumedPartitions: Set<Partition> = []
    /// The result of a run that has lacked nothing, but has relied on local copies.
    private(set) var provisional: TransactionRunResult?
    /// The keys to write, and their new values.
    fileprivate(set) var changes: [TransactionWrites.Change] = []
    /// Whether the run has had all of its inputs, and has stayed within its limits.
    private(set) var isComplete = true
    /// The records that a long run has derived, in place of `changes`.
    var writes: TransactionWrites?
    /// The existing keys that a complete run has read, if eviction counts them.
    private(set) var touchedKeys: [GrepvineKey] = []

    fileprivate init(
        _ ended: TransactionRunResult, assumedKeys: [GrepvineKey],
        _ values: TransactionInputs, of attempt: TransactionAttempt, countsReads: Bool,
        sortsKeys: Bool
    ) {
        replies = ended.replies
        events = ended.context.context.events
        meter = ended.context.meter
        messages = ended.context.messages
        rewrittenCommand = ended.context.rewrittenCommand
        moves = ended.context.moves
        chunkBytes = ended.chunkBytes
        neededKeys = assumedKeys
        for key in assumedKeys { assumedPartitions.insert(Partition(of: key)) }
        switch ended.context.missingInput {
        // Read-ahead can name chunks that an earlier run has requested.
        case .keys(let keys):
            neededKeys += Set(keys).subtracting(assumedKeys).filter { values[$0] == nil }.sorted()
        case .listing(let selection): neededListing = selection
        case nil: break
        }
        let isUsable = !ended.context.isIncomplete && meter.exceeded == nil
        guard isUsable, assumedKeys.isEmpty else {
            if isUsable { provisional = ended }
            isComplete = false
            return
        }
        let entries = ended.context.entries
        if countsReads {
            touchedKeys = entries.lazy.filter { $0.isTouched && $0.original != nil }.map(\.key)
        }
        let eventNames = events?.names
        var written = entries.indices.filter {
            // Events reach their subscribers only with a record.
            if eventNames?[entries[$0].key] != nil { return true }
            let effects = entries[$0].effects
            if effects.contains(.overwritten) { return true }
            if effects.contains(.updated), entries[$0].value != entries[$0].original { return true }
            // The delete of a missing key replaces its placeholder (rule C7).
            return effects.contains(.deleted) && entries[$0].value == nil
                && attempt[entries[$0].key]?.version?.watched(hasValue: false).mayBePlaceholder
                    == true
        }
        // Positions are cheaper to move than values.
        if sortsKeys { written.sort { entries[$0].key < entries[$1].key } }
        changes = written.map { (entries[$0].key, entries[$0].value) }
        // A collection of which a chunk was evicted is deleted.
        if !attempt.evicted.isEmpty {
            changes += Set(attempt.evicted).subtracting(changes.map(\.key)).map { ($0, nil) }
            changes.sort { $0.key < $1.key }
        }
    }
}

/// The records that a transaction writes, and what follows from them.
struct TransactionWrites: Sendable {
    typealias Change = (key: GrepvineKey, value: StoredValue?)

    private(set) var chunks: [Record] = []
    /// The records of the keys themselves.
    private(set) var records: [Record] = []
    /// Whether each slot of the attempt has a record.
    private(set) var writtenSlots: [Bool]
    /// The values of `records` that are much shorter as differences from the ones that were read.
    private(set) var deltas: [GrepvineKey: ValueDelta] = [:]
    /// The key of the record from which each chunk was probably derived.
    private(set) var chunkBases: [GrepvineKey: GrepvineKey] = [:]
    /// The names of the chunks that the records drop, by collection.
    private(set) var droppedChunks: [(key: GrepvineKey, names: [[UInt8]])] = []
    /// The net growth of the data in each partition that is written, in bytes.
    private(set) var growth: [Partition: Int] = [:]
    private(set) var recordBytes = 0
    private(set) var chunkBytes = 0
    /// The size of all records and chunks as one batch in a store.
    private(set) var batchSize = 0
    var admission = WriteAdmission.ordinary

    /// Approximate bytes that a record's header and index entry take.
    private static let recordOverhead = 48

    init(_ changes: [Change], of attempt: TransactionAttempt, chunkSize: Int) {
        var dataGrowth = 0
        writtenSlots = Array(repeating: false, count: attempt.slots.count)
        records.reserveCapacity(changes.count)
        growth.reserveCapacity(min(changes.count, Partition.count))
        for (key, var value) in changes {
            guard let position = attempt.keys.position(of: key),
                let ballot = attempt.slots[position].ballot
            else {
                invariantFailure(
                    rule: "C1", "'\(key)' was read under an intent before it is written")
            }
            let old = attempt.slots[position].value
            let skippedSize = attempt.slots[position].skippedSize
            let split = value.flatMap { ChunkedWrite($0, of: key, under: ballot, size: chunkSize) }
            if split == nil { value?.cacheEncoding() }
            let record = Record(key, split?.value ?? value, ballot)
            records.append(record)
            writtenSlots[position] = true
            recordBytes += Self.size(of: key, record.value.count)
            // A base that expires by itself could be gone when the delta is needed.
            if let base = attempt.slots[position].base,
                base.expiry == nil || base.expiry == record.expiry
            {
                deltas[key] = ValueDelta(
                    record.value.span.bytes, against: base.value.span.bytes, version: base.version,
                    overhead: key.bytes.count)
            }
            let dropped = record.chunksDropped(from: old)
            for chunk in split?.chunks ?? [] {
                chunks.append(Record(chunk, ballot))
                chunkBytes += Self.size(of: chunk.key, chunk.text.count)
                chunkBases[chunk.key] = chunk.base(in: key, dropping: dropped)
            }
            if !dropped.isEmpty { droppedChunks.append((key, dropped)) }
            let size = value.map { Self.size(of: key, $0.dataSize) } ?? 0
            let oldSize = old.map { Self.size(of: key, skippedSize ?? $0.dataSize) } ?? 0
            growth[Partition(of: key), default: 0] += size - oldSize
            dataGrowth += size - oldSize
        }
        batchSize = RecordStore.size(ofBatch: chunks) + RecordStore.size(ofBatch: records)
        admission = dataGrowth <= 0 ? .removal : .ordinary
    }

    var count: Int { chunks.count + records.count }

    /// Corrects the growth for old values that are compressed, and so free only their stored size.
    mutating func countCompression(in store: borrowing RecordStore) {
        guard admission != .removal, store.savedBytes > 0 else { return }
        for record in records {
            guard let stored = store.find(record.key), stored.isCompressed else { continue }
            let saved = Self.size(of: record.key, stored.valueLength) - stored.size
            growth[Partition(of: record.key), default: 0] += max(0, saved)
        }
    }

    private static func size(of key: GrepvineKey, _ valueBytes: Int) -> Int {
        recordOverhead + key.bytes.count + valueBytes
    }
}
