import GrepvineDataTypes
import GrepvineDistCore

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

extension AtomicCommandCoordinator {
    /// Executes a transaction on a working copy of `values`.
    ///
    /// - Parameter receivers: The subscriber counts that PUBLISH returns.
    mutating func execute(
        _ transaction: Transaction, on values: [Key: StoredValue?], receivers: [[UInt8]: Int] = [:],
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> TransactionExecution {
        var working = TransactionContext(
            values, listings: transaction.listings, database: transaction.database,
            isReadOnly: transaction.isReadOnly,
            AtomicCommand.Context(
                now: context.now.wall, microseconds: microseconds(at: context.now.wall),
                maxValueSize: context.clusterMaxValueSize))
        working.permissions = transaction.permissions
        working.receivers = receivers
        var (assumed, chunkBytes): ([Key], Int) = ([], 0)
        let engine = context.scriptEngine
        let reply = transaction.run(in: &working, engine: engine) { keys in
            if let chunks = replica.localChunks(keys, &context) {
                chunkBytes += chunks.reduce(0) { $0 + ($1?.bytes.count ?? 0) }
                return chunks
            }
            assumed += keys
            return keys.map { replica.localValue(of: $0, &context) }
        }
        return TransactionExecution(
            reply: reply, result: working, assumedKeys: assumed, chunkBytes: chunkBytes)
    }
}
