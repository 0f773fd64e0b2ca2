package import GrepvineDataTypes
package import GrepvineDistCore

/// An interpreter for EVAL scripts (docs/design/data-types.md). It must be deterministic: a node
/// runs a script again whenever the script needs a key that has not been read yet. No run may
/// affect another.
package protocol ScriptEngine: AnyObject {
    /// Runs a script with `KEYS` and `ARGV`. A script that raises an error leaves `transaction`
    /// unchanged; one that returns an error reply does not.
    func run(
        _ script: ArraySlice<UInt8>, keys: Slice<ArgumentVector>, arguments: Slice<ArgumentVector>,
        in transaction: inout TransactionContext
    ) -> CommandReply

    /// The error reply for a script that does not compile; nil if it does.
    func compileError(in script: [UInt8]) -> String?
}

/// Error replies about scripts that do not depend on the interpreter.
package enum ScriptError {
    package static let noEngine =
        "ERR scripting is not enabled on this node: start it with --scripting on or, if it is"
        + " embedded, import GrepvineScripting and set configuration.node.scriptEngine = .lua"
}

extension AtomicCommand {
    /// Runs a script on the one key that the proposer has read. If the script needs more, or the
    /// proposer has no engine, the reply makes the node that received it run it as a transaction.
    ///
    /// - Parameter isDelete: Set if the script has deleted the key, even if it was missing.
    func runScript(
        on key: GrepvineKey, value: inout StoredValue?, isDelete: inout Bool,
        _ commandContext: Context,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> CommandReply {
        let declined = CommandReply.error("ERR the script needs a transaction", .needsTransaction)
        guard let engine = context.scriptEngine else { return declined }
        var transaction = TransactionContext(key, value, commandContext)
        // Only a transaction may run for long, and can wait for memory.
        transaction.meter = RunMeter(
            time: context.briefRunTime, clock: context.configuration.cpuClock,
            allowance: MemoryBudget.largeSize + size)
        let keys: ArgumentVector = [key.bytes]
        let eventCount = commandContext.events?.count ?? 0
        var chunkBytes = 0
        let reply = transaction.reading { chunk in
            guard InternalKey.contains(chunk.bytes) else { return nil }
            // A transaction keeps its locks for as long as it needs to read many chunks.
            chunkBytes += replica.valueLength(of: chunk, Partition(of: chunk))
            guard chunkBytes <= CommandQueue.largeRoundSize else { return nil }
            return replica.localValue(of: chunk, context)
        } during: {
            engine.run(arguments[1], keys: keys[...], arguments: arguments[2...], in: &$0)
        }
        _ = transaction.keep(reply)
        guard !transaction.isIncomplete, transaction.messages.isEmpty,
            transaction.assumedKeys.isEmpty,
            transaction.meter.exceeded == nil
        else {
            commandContext.events?.truncate(to: eventCount)
            return declined
        }
        if value != nil, transaction.entries[0].isTouched { replica.countRead(of: key, context) }
        value = transaction.entries[0].value
        isDelete = transaction.entries[0].effects.contains(.deleted)
        return reply
    }
}
