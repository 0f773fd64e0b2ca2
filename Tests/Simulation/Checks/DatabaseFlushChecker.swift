/// Checks FLUSHDB (rule C8) on keys that are each written once: a flush removes the keys of its
/// database that were acknowledged before it, and no others. Times are logical.
struct DatabaseFlushChecker {
    private struct Call {
        let database: Int
        let invokedAt: Int
        /// Nil without a reply, in which case the call may take effect at any later time.
        var repliedAt: Int?
        var hasSucceeded = false
    }

    /// The write of each key, by the key's number.
    private var writes: [Call] = []
    private var flushes: [Call] = []
    private(set) var violations: [String] = []

    /// Returns the numbers of a database's keys, oldest first.
    func keys(in database: Int) -> [Int] {
        writes.indices.filter { writes[$0].database == database }
    }

    /// Records the invocation of a write, and returns the number of its key.
    mutating func beginWrite(in database: Int, at time: Int) -> Int {
        writes.append(Call(database: database, invokedAt: time))
        return writes.count - 1
    }

    mutating func acknowledgeWrite(of key: Int, at time: Int) {
        writes[key].repliedAt = time
        writes[key].hasSucceeded = true
    }

    mutating func beginFlush(of database: Int, at time: Int) -> Int {
        flushes.append(Call(database: database, invokedAt: time))
        return flushes.count - 1
    }

    mutating func endFlush(_ flush: Int, hasSucceeded: Bool, at time: Int) {
        flushes[flush].repliedAt = time
        flushes[flush].hasSucceeded = hasSucceeded
    }

    /// Checks the result of a read that was invoked at `time`.
    ///
    /// - Parameter pipelined: A flush that preceded the read in its pipeline.
    mutating func checkRead(of key: Int, exists: Bool, invokedAt time: Int, after pipelined: Int?) {
        let write = writes[key]
        guard let acknowledgedAt = write.repliedAt, acknowledgedAt < time else { return }
        let own = flushes.enumerated().filter { $1.database == write.database }
        if exists {
            let earlier = own.first { number, flush in
                flush.hasSucceeded && flush.invokedAt > acknowledgedAt
                    && (number == pipelined || flush.repliedAt ?? .max < time)
            }
            guard let earlier else { return }
            violations.append(
                "key \(key) of database \(write.database) survived FLUSHDB \(earlier.offset) (C8)")
        } else if !own.contains(where: { $1.repliedAt ?? .max > write.invokedAt }) {
            violations.append(
                "key \(key) of database \(write.database) is missing without a FLUSHDB (C8)")
        }
    }
}
