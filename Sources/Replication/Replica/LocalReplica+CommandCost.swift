import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// Estimates of the work of atomic commands, from the local copy of their key.
extension LocalReplica {
    /// The bytes that a command with a `cost` copies or searches; 0 for any other command.
    package func workSize(of command: AtomicCommand, on key: Key) -> Int {
        guard let cost = command.cost else { return 0 }
        let size = store.hasLargeRecords || store.chunks > 0 ? roughSize(of: key) : 0
        guard case .rewrite(let minSize) = cost else { return size }
        return min(max(size, minSize), Record.maxValueSize)
    }

    /// The memory that a command takes if it writes a large string: the value, its record and the
    /// frames for two peers.
    package func writeMemory(of command: AtomicCommand, on key: Key) -> Int {
        guard case .rewrite? = command.cost else { return 0 }
        let size = workSize(of: command, on: key)
        return size < MemoryBudget.largeSize ? 0 : 4 * size
    }

    /// Returns whether a command should wait for a `TimeSlice` that is not over.
    package func mayBeSlow(_ command: AtomicCommand, on key: Key) -> Bool {
        var size = max(command.size, roughSize(of: key))
        for part in command.batchedCommands ?? [command] {
            size = max(size, workSize(of: part, on: key))
        }
        return command.isScript || command.hasComplexPath || size > TimeSlice.quickSize
    }

    /// Returns whether a command would pad its string by more than this replica can store.
    func lacksSpace(for command: AtomicCommand, on key: Key, _ context: borrowing NodeContext)
        -> Bool
    {
        guard case .rewrite(let size)? = command.cost, size >= MemoryBudget.largeSize,
            size < context.clusterMaxValueSize, context.isOwner(of: Partition(of: key))
        else { return false }
        let growth = size - roughSize(of: key)
        return growth >= MemoryBudget.largeSize && store.refuses(growth: growth)
    }

    /// The size of a value. That of a chunked collection is guessed from the length of its root.
    private func roughSize(of key: Key) -> Int {
        key.bytes.withUnsafeBytes { bytes in
            let hash = store.hash(of: bytes, partition: Partition(of: key))
            guard let record = store.find(bytes, hash) else { return 0 }
            return record.valueLength * (record.contentType.isChunked ? 256 : 1)
        }
    }
}
