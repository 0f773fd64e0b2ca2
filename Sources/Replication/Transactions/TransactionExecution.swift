import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch

/// The result of executing a transaction once on values that have been read.
struct TransactionExecution {
    let reply: CommandReply
    /// The working copy after the execution.
    let result: TransactionContext
    /// The unread keys with whose local copies a script continued.
    let assumedKeys: [Key]
    /// The size of the chunks that a script took from the local replica.
    let chunkBytes: Int

    /// Whether the transaction needs neither more keys nor the subscriber counts of its messages.
    var isFinal: Bool {
        assumedKeys.isEmpty && result.missingInput == nil && result.messages.isEmpty
            && result.meter.exceeded == nil
    }

    /// The approximate size in bytes of the values of `keys` afterwards, and of the chunks read.
    func size(of keys: [Key]) -> Int {
        keys.reduce(chunkBytes) { $0 + (result.values[$1]??.sizeBound ?? 0) }
    }

    /// Returns the keys to write and their values, given the values before the execution.
    ///
    /// - Parameter versions: The versions that were read, in the form that WATCH compares.
    func changes(from old: [Key: StoredValue?], _ versions: [Key: Version]) -> [Key: StoredValue?] {
        result.values.filter { key, value in
            guard !InternalKey.contains(key.bytes) else { return false }
            if result.overwrittenKeys.contains(key) || old[key] != .some(value) { return true }
            // The delete of a missing key replaces its fence (rule C7).
            return value == nil && result.deletedKeys.contains(key)
                && versions[key]?.watched(hasValue: false).mayBeFence == true
        }
    }
}

extension TransactionCoordinator {
    /// Executes a transaction on a working copy of `values`.
    mutating func execute(
        _ run: RunningTransaction, on values: [Key: StoredValue?], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> TransactionExecution {
        let (transaction, allowance) = (run.transaction, run.allowance(&context))
        var working = TransactionContext(
            values, listings: transaction.listings, database: transaction.database,
            isReadOnly: transaction.isReadOnly,
            AtomicCommand.Context(
                now: context.now.wall, microseconds: context.nextMicroseconds(),
                maxValueSize: context.clusterMaxValueSize,
                maxReplySize: context.limits.maxReplySize, rules: context.prefixRules,
                pathType: JSONQuery.self))
        working.permissions = transaction.permissions
        working.receivers = run.receivers.byChannel
        working.meter = RunMeter(
            time: run.timeLimit(context), clock: context.configuration.cpuClock,
            maxGrowth: run.maxGrowth(context), allowance: allowance)
        working.maxInputCount *= max(1, Int(context.timeouts.script.wholeMilliseconds / 500))
        working.maxInputCount = min(working.maxInputCount, context.limits.clientMemory / 128)
        let maxReads = context.limits.maxTransactionReads
        var bytesRead = run.bytesKept
        var (assumed, chunkBytes): ([Key], Int) = ([], 0)
        let engine = context.scriptEngine
        let reply = transaction.run(in: &working, engine: engine) { keys in
            for key in keys {
                bytesRead += key.bytes.count + replica.valueLength(of: key, Partition(of: key))
            }
            guard bytesRead <= min(maxReads, allowance) else { return nil }
            if let chunks = replica.localChunks(keys, &context) {
                chunkBytes += chunks.reduce(0) { $0 + ($1?.bytes.count ?? 0) }
                return chunks
            }
            assumed += keys
            return keys.map { replica.localValue(of: $0, &context) }
        }
        if bytesRead > maxReads { working.meter.exceed(.reads) }
        if bytesRead > allowance { working.meter.exceed(.allowance) }
        return TransactionExecution(
            reply: reply, result: working, assumedKeys: assumed, chunkBytes: chunkBytes)
    }
}
