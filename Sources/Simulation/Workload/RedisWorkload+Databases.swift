import GrepvineDistCore

/// Writes to numbered databases, and FLUSHDB. Database 0 has the keys of the other workloads, whose
/// checks show if a flush removes them.
extension RedisWorkload {
    private static let databaseNumbers = [1, 2]

    /// Returns a pipeline that writes new keys to a database, reads its newest keys, or flushes it
    /// and then reads them.
    mutating func useDatabase(_ random: inout SeededGenerator) -> [RedisOperation] {
        let database = random.pick(Self.databaseNumbers)
        let newest = databases.keys(in: database).suffix(9)
        switch Int.random(in: 0..<6, using: &random) {
        case 0: return Self.select(database, read(newest))
        case 1...2:
            let flush = databases.beginFlush(of: database, at: tick())
            let operation =
                random.oneIn(3)
                ? RedisOperation(multi: [["FLUSHDB"]], .flushDatabase(flush))
                : RedisOperation(["FLUSHDB"], .flushDatabase(flush))
            return Self.select(database, [operation] + read(newest, after: flush))
        default:
            let keys = (0..<3).map { _ in databases.beginWrite(in: database, at: tick()) }
            let writes = keys.map { RedisOperation(["SET", Self.name($0), "v"], .create(key: $0)) }
            return Self.select(database, writes)
        }
    }

    /// Returns a pipeline that reads all keys that were ever written to the databases.
    mutating func readDatabases() -> [RedisOperation] {
        Self.databaseNumbers.flatMap { Self.select($0, read(databases.keys(in: $0)[...])) }
    }

    private mutating func read(_ keys: ArraySlice<Int>, after flush: Int? = nil) -> [RedisOperation]
    {
        let time = tick()
        return keys.map {
            RedisOperation(["GET", Self.name($0)], .find(key: $0, time: time, flush: flush))
        }
    }

    private static func name(_ key: Int) -> String { "\(prefix)key:\(key)" }

    private static func select(_ database: Int, _ operations: [RedisOperation]) -> [RedisOperation]
    {
        [RedisOperation(["SELECT", "\(database)"])] + operations + [
            RedisOperation(["SELECT", "0"])
        ]
    }
}
