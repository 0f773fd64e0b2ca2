import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage
import GrepvineTransport

/// Starts the reads of all read-only commands on the node's fast path, which replies through
/// `FastPathReplies` (docs/design/replication.md).
extension RedisConnection {
    /// Starts read `index` of a command. Returns false, without side effects, if the read must be
    /// submitted as a `Request`.
    ///
    /// - Parameter hashed: The reads whose keys are in `readKeys`. It is advanced as needed.
    func beginRead(
        _ index: Int, of command: borrowing PendingCommand, _ arguments: RESPArguments,
        hashed: inout Range<Int>, node: inout Node
    ) -> Bool {
        if !hashed.contains(index) {
            hashed = index..<min(command.requestCount, index + CommandBatch.capacity)
            hashKeys(hashed, of: arguments, node)
        }
        let hash = readKeys[index - hashed.lowerBound].hash
        guard let size = beginRead(arguments[index + 1], hash, node: &node) else { return false }
        queue.append(
            command.format, state.version, isLast: index + 1 == command.requestCount, size: size)
        return true
    }

    /// Starts the read for the next entry of the reply queue, and returns the expected size of its
    /// value. Returns nil, without side effects, if the fast path does not take the read.
    @inline(__always)
    func beginRead(_ key: UnsafeRawBufferPointer, _ hash: KeyHash, node: inout Node) -> Int? {
        let size = node.expectedBytes(key, hash)
        guard size < node.context.budget.minLargeSize,
            node.begin(
                getting: key, hash, level: state.readLevel,
                RequestID(session: id, number: queue.nextNumber))
        else { return nil }
        return size
    }

    private func hashKeys(_ reads: Range<Int>, of arguments: RESPArguments, _ node: borrowing Node)
    {
        readKeys.removeAll(keepingCapacity: true)
        for index in reads {
            let key = arguments[index + 1]
            let hash = node.replica.store.hash(of: key, partition: Slot(of: key.bytes).partition)
            readKeys.append(RecordStore.Prefetch(hash, for: .value))
        }
        if reads.count > 1, node.accessesStoreImmediately(readingAt: state.readLevel) {
            readKeys.withUnsafeBufferPointer { node.replica.store.prefetch($0) }
        }
    }
}
