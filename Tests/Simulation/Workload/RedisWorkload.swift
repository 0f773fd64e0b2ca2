import GrepvineDistCore
import GrepvineReports
import GrepvineTransport

/// One command, or one MULTI block, of a Redis client.
struct RedisOperation {
    /// The history that the operation belongs to, which determines how its reply is checked.
    enum Purpose {
        /// A call on a register. The effect is nil for a read.
        case register(Int, call: Int, LinearizabilityChecker.Effect?)
        case add(collection: Int, Range<Int>)
        case remove(collection: Int, Int)
        case read(collection: Int, Int)
        case flush
        /// The write of a cold string, and a read of some, each with its `StaleStringChecker.floor`.
        case setString(Int, call: Int)
        case getStrings([(key: Int, floor: Int)])
        /// The write of a key in a numbered database, a read of it, and a flush of such a database.
        case create(key: Int)
        case find(key: Int, time: Int, flush: Int?)
        case flushDatabase(Int)
        /// An operation that is judged only by its effect on later reads and on the chunks.
        case other
    }

    let commands: [[String]]
    let purpose: Purpose

    init(_ command: [String], _ purpose: Purpose = .other) {
        commands = [command]
        self.purpose = purpose
    }

    init(multi commands: [[String]], _ purpose: Purpose) {
        self.commands = [["MULTI"]] + commands + [["EXEC"]]
        self.purpose = purpose
    }

    var name: String { commands[0][0] }
}

/// Generates the operations of Redis clients, and records their invocations in the histories.
struct RedisWorkload {
    static let prefix = "redis:"

    /// The keys of each register. The keys of one register are in different slots, and are always
    /// written together with one value.
    static let registerKeys = [["a"], ["b"], ["x", "y", "z"]].map { $0.map { prefix + $0 } }

    let allowsEviction: Bool
    var fillsMemory: Bool
    private let ballastRows: Range<Int>
    private let evictsBallast: Bool
    private let changesExpiries: Bool
    /// Whether a `DEL` of several keys is put into `MULTI`, which a cache needs to delete them
    /// together. In a cache that evicts, the keys of a register need not agree anyway.
    private let deletesInBlocks: Bool
    var registers = registerKeys.map { _ in LinearizabilityChecker() }
    var collections: [RedisCollection]
    var usesDatabases: Bool
    var databases = DatabaseFlushChecker()
    /// The history of the cold strings; nil unless the cache is full.
    private var strings: StaleStringChecker?
    /// Logical time of the registers, advanced by every invocation and completion.
    private var eventIndex = 0

    init(_ plan: SimulationPlan) {
        var random = SeededGenerator(seed: ~plan.seed)
        let evicts = plan.evictingMemory != nil
        allowsEviction = evicts
        fillsMemory = plan.fullMemory != nil
        // With more members, each holds a smaller part of the ballast.
        ballastRows = 0..<(plan.topologyScript == nil ? 8 : 32)
        evictsBallast = plan.evictsBallast
        strings = plan.isFullCache ? StaleStringChecker() : nil
        changesExpiries = plan.changesExpiries
        deletesInBlocks = plan.topologyScript?.scenario == .plannedInCache
        usesDatabases = plan.flushesDatabases
        collections = RedisCollection.Kind.allCases.shuffled(using: &random).prefix(3).map {
            RedisCollection($0, keyCount: random.oneIn(3) ? 1 : 2, allowsEviction: evicts)
        }
    }

    static func owns(_ key: GrepvineKey) -> Bool {
        key.bytes.starts(with: prefix.utf8) || DatabaseKeyPrefix.number(of: key.bytes) > 0
    }

    /// Advances the logical time by two, as `LinearizabilityChecker` requires, and returns it.
    private mutating func tick() -> Int {
        eventIndex += 2
        return eventIndex
    }

    /// Returns the operations of a random pipeline.
    mutating func pipeline(_ random: inout SeededGenerator) -> [RedisOperation] {
        if fillsMemory, random.oneIn(5) { return ballast(&random) }
        if changesExpiries, random.oneIn(5) { return changeExpiry(&random) }
        if usesDatabases, random.oneIn(4) { return useDatabase(&random) }
        if strings != nil, random.oneIn(3) { return [useStrings(&random)] }
        var previousCalls: [Int: Int] = [:]
        return (0..<(random.oneIn(4) ? 4 : 1)).map { _ in
            guard random.oneIn(2) else {
                return next(on: Int.random(in: collections.indices, using: &random), &random)
            }
            let register = Int.random(in: registers.indices, using: &random)
            defer { previousCalls[register] = eventIndex }
            return next(onRegister: register, after: previousCalls[register], &random)
        }
    }

    private mutating func next(
        onRegister register: Int, after earlier: Int?, _ random: inout SeededGenerator
    ) -> RedisOperation {
        let choice = Int.random(in: 0..<10, using: &random)
        guard choice < 6 else { return read(register: register, after: earlier) }
        let keys = Self.registerKeys[register]
        let call = tick()
        let effect = LinearizabilityChecker.Effect.write(choice == 0 ? nil : call)
        registers[register].begin(call, effect, at: call, after: earlier)
        let purpose = RedisOperation.Purpose.register(register, call: call, effect)
        // Sizes vary, so that a full node has room for some keys of a write but not for all.
        let pairs = keys.map { key in
            let padding = Int.random(in: 0..<400, using: &random)
            return [key, "#\(call) " + String(repeating: ".", count: padding)]
        }
        switch (choice, keys.count) {
        case (0, 2...) where deletesInBlocks:
            return RedisOperation(multi: [["DEL"] + keys], purpose)
        case (0, _): return RedisOperation(["DEL"] + keys, purpose)
        case (_, 1): return RedisOperation(["SET"] + pairs[0], purpose)
        case (1...2, _): return RedisOperation(multi: pairs.map { ["SET"] + $0 }, purpose)
        default: return RedisOperation(["MSET"] + pairs.joined(), purpose)
        }
    }

    mutating func read(register: Int, after earlier: Int? = nil) -> RedisOperation {
        let call = tick()
        registers[register].begin(call, nil, at: call, after: earlier)
        let keys = Self.registerKeys[register]
        let purpose = RedisOperation.Purpose.register(register, call: call, nil)
        if keys.count > 1, !call.isMultiple(of: 6) {
            return RedisOperation(["MGET"] + keys, purpose)
        }
        if keys.count == 1, call.isMultiple(of: 6) {
            return RedisOperation(["MGET", keys[0], Self.prefix + "absent"], purpose)
        }
        return Self.read(keys.map { ["GET", $0] }, purpose)
    }

    mutating func read(collection index: Int) -> RedisOperation {
        let number = collections[index].history.beginRead()
        let commands = collections[index].keys.map(collections[index].read)
        return Self.read(commands, .read(collection: index, number))
    }

    private static func read(_ commands: [[String]], _ purpose: RedisOperation.Purpose)
        -> RedisOperation
    {
        commands.count == 1
            ? RedisOperation(commands[0], purpose) : RedisOperation(multi: commands, purpose)
    }

    private mutating func next(on index: Int, _ random: inout SeededGenerator) -> RedisOperation {
        switch Int.random(in: 0..<20, using: &random) {
        case 0..<9:
            let elements = collections[index].history.beginAdd(
                Int.random(in: 1...4, using: &random))
            return RedisOperation(
                collections[index].add(elements, &random), .add(collection: index, elements))
        case 9..<12 where collections[index].keys.count > 1:
            return RedisOperation(collections[index].move(&random))
        case 12..<14:
            let count = Int.random(in: 1...6, using: &random)
            guard let pop = collections[index].pop(count, &random) else { return drain(index) }
            let number = collections[index].history.beginRemoval(limit: count)
            return RedisOperation(pop, .remove(collection: index, number))
        case 14: return drain(index)
        case 15: return discardCopy(of: collections[index].keys[0], &random)
        default: return read(collection: index)
        }
    }

    /// Reads and deletes a key in a MULTI block that also writes a key in another slot.
    private mutating func drain(_ index: Int) -> RedisOperation {
        let number = collections[index].history.beginRemoval(limit: nil)
        let key = collections[index].lastKey
        return RedisOperation(
            multi: [
                collections[index].read(key), ["DEL", key], ["INCR", Self.prefix + "drains"],
            ],
            .remove(collection: index, number))
    }

    /// Copies a collection, or gets rid of the copy in one of the ways that must free its chunks.
    private func discardCopy(of key: String, _ random: inout SeededGenerator) -> RedisOperation {
        let copy = Self.prefix + "copy"
        guard random.oneIn(2) else { return RedisOperation(["COPY", key, copy, "REPLACE"]) }
        let commands = [["DEL", copy], ["SET", copy, "a string"], ["PEXPIRE", copy, "50"]]
        return RedisOperation(random.pick(commands))
    }

    /// Returns a pipeline that sets or removes a distant expiry of a collection. At level ONE the
    /// coordinator rewrites the value that it has read, which must not undo another write.
    private func changeExpiry(_ random: inout SeededGenerator) -> [RedisOperation] {
        let key = random.pick(collections.flatMap(\.keys))
        let change = random.oneIn(3) ? ["PERSIST", key] : ["EXPIRE", key, "100000000"]
        return [["CONSISTENCY", "ONE"], change, ["CONSISTENCY", "QUORUM"]].map {
            RedisOperation($0)
        }
    }

    mutating func flush() -> RedisOperation {
        for index in collections.indices { collections[index].history.beginFlush() }
        return RedisOperation(["FLUSHALL"], .flush)
    }
}

/// Ballast: values that exist only to fill the memory. Their sizes are powers of two, so that a few
/// writes in descending order use almost all free space.
extension RedisWorkload {
    private static let ballastExponents = 5...14

    private static func ballastKey(_ row: Int, _ exponent: Int) -> String {
        "\(prefix)ballast:\(row):\(exponent)"
    }

    /// Returns a pipeline that fills the memory or, sometimes, frees part of it.
    private func ballast(_ random: inout SeededGenerator) -> [RedisOperation] {
        let row = Int.random(in: ballastRows, using: &random)
        guard !random.oneIn(3) else {
            let key = Self.ballastKey(row, Int.random(in: Self.ballastExponents, using: &random))
            return [RedisOperation(["DEL", key])]
        }
        let expiry: [String] = evictsBallast && row % 2 == 0 ? ["EX", "100000000"] : []
        return Self.ballastExponents.reversed().map { exponent in
            let value = String(repeating: ".", count: 1 << exponent)
            return RedisOperation(["SET", Self.ballastKey(row, exponent), value] + expiry)
        }
    }

    /// The deletes of all ballast, largest values first.
    var ballastDeletes: [RedisOperation] {
        Self.ballastExponents.reversed().flatMap { exponent in
            ballastRows.map { RedisOperation(["DEL", Self.ballastKey($0, exponent)]) }
        }
    }
}

/// Cold strings, which are read so rarely that commands meet their evictions.
extension RedisWorkload {
    private static func stringKey(_ number: Int) -> String { "\(prefix)string:\(number)" }

    private mutating func useStrings(_ random: inout SeededGenerator) -> RedisOperation {
        let numbers = (0..<2).map { _ in Int.random(in: 0..<32, using: &random) }
        let keys = numbers.map(Self.stringKey)
        switch Int.random(in: 0..<8, using: &random) {
        case 0..<3:
            let call = tick()
            strings?.beginWrite(call, of: numbers[0])
            let padding = String(repeating: ".", count: Int.random(in: 0..<3000, using: &random))
            return RedisOperation(
                ["SET", keys[0], "#\(call) \(padding)"], .setString(numbers[0], call: call))
        case 3: return RedisOperation(["APPEND", keys[0], "."])
        case 4: return RedisOperation(multi: keys.map { ["APPEND", $0, "."] }, .other)
        case let choice:
            let read = numbers.prefix(choice == 5 ? 2 : 1)
            let floors = read.map { (key: $0, floor: strings?.floor(of: $0) ?? 0) }
            return Self.read(read.map { ["GET", Self.stringKey($0)] }, .getStrings(floors))
        }
    }
}

/// Writes to numbered databases, and FLUSHDB. Database 0 has the keys of the other workloads, whose
/// checks show if a flush removes them.
extension RedisWorkload {
    private static let databaseNumbers = [1, 2]

    /// Returns a pipeline that writes new keys to a database, reads its newest keys, or flushes it
    /// and then reads them.
    private mutating func useDatabase(_ random: inout SeededGenerator) -> [RedisOperation] {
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

/// Records the replies to Redis clients in the histories.
extension RedisWorkload {
    /// Records the reply to an operation's last command. Returns a violation that shows in this
    /// reply alone, if there is one.
    mutating func record(_ reply: RESPValue, to operation: RedisOperation) -> String? {
        if case .error(let text) = reply {
            // A client knows only the prefix. Any but this one promises that nothing was applied.
            if !text.hasPrefix("INDETERMINATE ") { recordFailure(of: operation) }
            if case .flushDatabase(let flush) = operation.purpose {
                databases.endFlush(flush, hasSucceeded: false, at: tick())
            }
            let isExpected = ["NOREPLICAS", "OOM", "CLUSTERDOWN", "ERR", "INDETERMINATE"].contains {
                text.hasPrefix($0)
            }
            return isExpected ? nil : "unexpected error \(text)"
        }
        if operation.commands.count > 1 {
            guard let replies = reply.elements, replies.count == operation.commands.count - 2,
                !replies.contains(where: \.isError)
            else { return "unexpected reply to EXEC: \(reply)" }
        }
        return recordSuccess(reply, of: operation)
    }

    private mutating func recordSuccess(_ reply: RESPValue, of operation: RedisOperation) -> String?
    {
        switch operation.purpose {
        case .register(let register, let call, let effect?):
            let now = tick()
            registers[register].end(call, effect, at: now)
        case .register(let register, let call, nil):
            let writers = (reply.elements ?? [reply]).prefix(Self.registerKeys[register].count).map
            {
                $0 == .null ? nil : $0.numbers.first ?? -1
            }
            guard allowsEviction || Set(writers).count == 1 else {
                return "keys that are written together hold the values of calls \(writers)"
            }
            let now = tick()
            registers[register].end(call, .read(writers[0]), at: now)
        case .add(let index, let elements):
            collections[index].history.endAdd(elements, wasApplied: true)
        case .remove(let index, let number):
            collections[index].history.endRemoval(number, found: reply.numbers)
        case .read(let index, let number):
            collections[index].history.endRead(number, found: reply.numbers)
        case .flush: for index in collections.indices { collections[index].history.endFlush() }
        case .setString(let key, let call):
            let now = tick()
            strings?.acknowledgeWrite(call, of: key, at: now)
        case .getStrings(let reads):
            for (read, value) in zip(reads, reply.elements ?? [reply]) {
                guard let writer = value.numbers.first,
                    let fault = strings?.fault(ofReading: writer, of: read.key, floor: read.floor)
                else { continue }
                return "\(Self.stringKey(read.key)) \(fault)"
            }
        case .create(let key): databases.acknowledgeWrite(of: key, at: tick())
        case .find(let key, let time, let flush):
            databases.checkRead(of: key, exists: reply != .null, invokedAt: time, after: flush)
        case .flushDatabase(let flush): databases.endFlush(flush, hasSucceeded: true, at: tick())
        case .other: break
        }
        return nil
    }

    private mutating func recordFailure(of operation: RedisOperation) {
        switch operation.purpose {
        case .register(let register, let call, _): registers[register].forget(call)
        case .add(let index, let elements):
            collections[index].history.endAdd(elements, wasApplied: false)
        case .remove(let index, let number):
            collections[index].history.endRemoval(number, found: [])
        case .read, .flush, .setString, .getStrings, .create, .find, .flushDatabase, .other: break
        }
    }

    /// Returns the registers' violations of linearizability. With eviction there are none, because
    /// a read may then miss at any time.
    func registerViolations() -> [String] {
        guard !allowsEviction else { return [] }
        return zip(Self.registerKeys, registers).compactMap { keys, register in
            guard let call = register.firstNonlinearizableCall() else { return nil }
            return "the history of \(keys) is not linearizable:\n    "
                + register.describeCalls(until: call).joined(separator: "\n    ")
        }
    }

    func collectionViolations() -> [String] {
        collections.flatMap { collection in
            collection.history.violations().map { "\(collection.keys): \($0)" }
        }
    }
}

extension RESPValue {
    var isError: Bool { if case .error = self { true } else { false } }

    /// The numbers of all elements and register values in the reply, at any depth.
    var numbers: [Int] {
        guard case .bulk(let text) = self else { return (elements ?? []).flatMap(\.numbers) }
        return RedisCollection.element(text).map { [$0] } ?? []
    }
}
