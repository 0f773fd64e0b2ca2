package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// The component that estimates the sizes of replies for the `MemoryBudget`.
package struct ReplySizeEstimator {
    /// Keys that this node does not own and has recently found to hold a large collection stored in
    /// chunks.
    private var remoteChunkedKeys: Set<KeyHash> = []

    /// The most bytes that the commands of one batch may copy or search.
    private static let maxBatchWork = 32 << 20
    /// The most bytes that the GETs of one batch may return.
    private static let maxBatchStrings = 1 << 20

    package init() {}

    /// Whether a read of the key may find a chunked collection (docs/design/data-types.md), as far
    /// as this node knows. Also true while the same connection has a request for the key in flight,
    /// which may grow the collection.
    package func mayBeChunked(
        _ key: UnsafeRawBufferPointer, readBy session: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        guard context.replies.order.isIdle(context.replies.order.queueID(of: session, key.bytes))
        else {
            return true
        }
        let partition = Slot(of: key.bytes).partition
        let hash = replica.store.hash(of: key, partition: partition)
        guard context.isOwner(of: partition) else { return remoteChunkedKeys.contains(hash) }
        return replica.store.find(key, hash)?.contentType.isChunked ?? false
    }

    /// Remembers that a read found a chunked collection under a key that this node does not own.
    package mutating func recordChunkedKey(
        _ key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard !context.isOwner(of: Partition(of: key)) else { return }
        if remoteChunkedKeys.count >= 10_000 { remoteChunkedKeys = [] }
        remoteChunkedKeys.insert(replica.store.hash(of: key))
    }

    /// Dequeues the pipelined commands that can run as one batch with `command`. On a full node,
    /// removals are not batched with commands that would have the whole batch rejected. A command
    /// that may have a large reply waits for its own turn in the `MemoryBudget`.
    package func takeCommands(
        toBatchWith command: AtomicCommand, _ key: GrepvineKey, _ id: RequestID,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> [(operation: AtomicCommand, id: RequestID)] {
        let growth = replica.store.isShortOfSpace ? command.growth : nil
        var count = 0
        var replySize = 0
        var work = replica.workSize(of: command, on: key)
        let isLarge = work >= MemoryBudget.largeSize
        if isLarge, replica.lacksSpace(for: command, on: key, context) { return [] }
        let waiting = context.replies.order.batchableCommands(
            id.keyOrderTicket, on: key, context.configuration)
        // The size of a string that is not stored here is unknown until the batch has replaced it.
        let partition = Partition(of: key)
        var length = context.isOwner(of: partition) ? replica.valueLength(of: key, partition) : nil
        var stringBytes = 0
        func fits(_ command: AtomicCommand) -> Bool {
            switch command.definition?.route {
            case .value: stringBytes += length ?? Self.maxBatchStrings / 2
            case .set, .setWithTTL: length = max(length ?? 0, command.size)
            default: length = length.map { $0 + command.size }
            }
            return stringBytes < Self.maxBatchStrings
        }
        guard fits(command) else { return [] }
        for next in waiting {
            guard fits(next) else { break }
            // Only the first command has reserved memory for a large value.
            let size = replica.workSize(of: next, on: key)
            work += size
            guard work <= Self.maxBatchWork, isLarge || size < MemoryBudget.largeSize else { break }
            replySize += expectedReplySize(of: next, on: key, context, replica)
            guard replySize < context.budget.minLargeSize, growth == nil || next.growth == growth
            else {
                break
            }
            count += 1
        }
        return Array(zip(waiting, context.replies.order.take(count, from: id.keyOrderTicket)))
    }

    /// Estimates the memory in bytes that the reply to a single-key command takes.
    package func expectedReplySize(
        of command: AtomicCommand, on key: GrepvineKey, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Int {
        var estimate = ReplyEstimate()
        add(command, on: key, to: &estimate, context, replica)
        return estimate.bytes
    }

    package func estimate(
        _ transaction: Transaction, _ context: NodeContext, _ replica: LocalReplica
    ) -> ReplyEstimate {
        var estimate = ReplyEstimate()
        for arguments in transaction.commands {
            let command = AtomicCommand(arguments.droppingKey())
            guard ReadExtent(of: command) != nil else { continue }
            for position in arguments.keyPositions {
                let key = GrepvineKey(Array(arguments[position]))
                add(command, on: key, to: &estimate, context, replica)
            }
        }
        return estimate
    }

    package func add(
        _ command: AtomicCommand, on key: GrepvineKey, to estimate: inout ReplyEstimate,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard
            replica.store.hasLargeRecords || replica.store.chunks > 0 || !remoteChunkedKeys.isEmpty,
            command.isBatch || ReadExtent(of: command) != nil
        else { return }
        for command in command.parts {
            guard let extent = ReadExtent(of: command) else { continue }
            let size = valueSize(of: key, context, replica)
            var bytes = size.map(extent.replySize) ?? context.limits.maxUnencodedReplyBytes
            if size == nil || extent == .unknown, bytes >= context.budget.minLargeSize {
                let read = ReplySizes.Read(key: key, command: command.name)
                bytes = context.replies.sizes.ofReads[read] ?? bytes
                estimate.guessed.append(read)
            }
            estimate.bytes += bytes
        }
    }

    /// Returns the size of the local copy of a value; nil for a chunked collection on other nodes.
    private func valueSize(of key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica)
        -> ValueSize?
    {
        if let size = context.replies.sizes.ofValues[key] { return size }
        let partition = Partition(of: key)
        let (hash, isChunked, length) = key.bytes.withUnsafeBytes { bytes in
            let hash = replica.store.hash(of: bytes, partition: partition)
            let record = replica.store.find(bytes, hash)
            return (hash, record?.contentType.isChunked ?? false, record?.valueLength ?? 0)
        }
        guard isChunked, let root = replica.localValue(of: key, context) else {
            return remoteChunkedKeys.contains(hash) ? nil : ValueSize(bytes: length)
        }
        let size = ValueSize(of: root)
        context.replies.sizes.ofValues[key] = size
        return size
    }
}

extension Transaction {
    /// The commands whose replies can be estimated.
    fileprivate var commands: [ArgumentVector] {
        switch body {
        case .commands(let commands): commands
        case .command(let command): [command]
        case .script: []
        }
    }
}
