import Foundation
import GrepvineReports
import GrepvineTransport
import Testing

/// A cluster of real processes and a model of its keys, for one column of the crossing table.
///
/// Each write changes both. A failed check is recorded with its cell and does not end the test, so
/// one run reports every cell that fails.
final class ModelCluster {
    let cluster: ProcessCluster
    /// Every key that has been written, including those that must no longer exist.
    var model: [String: ModelValue] = [:]
    /// The memory that the records of jobs and idempotency keys may take on a node.
    var systemRecordBytes = 0
    private let feature: String
    private var connections: [Int: RedisTestClient] = [:]
    private var nextElement = 0

    init(_ cluster: ProcessCluster, feature: String) {
        self.cluster = cluster
        self.feature = feature
    }

    var nodes: Range<Int> { cluster.plans.indices }

    /// The values of the model, in key order.
    var values: [ModelValue] { model.values.sorted { $0.key < $1.key } }

    /// Records a failure of the cell that `key` belongs to, or of the whole column if it is nil.
    func fail(_ key: String?, _ problem: String) {
        let row = key.flatMap { model[$0] }.map { "\($0.kind), key \($0.key)" } ?? "any type"
        Issue.record("[\(feature), \(nodes.count) node(s), \(row)] \(problem.prefix(400))")
    }

    func connection(_ node: Int) throws -> RedisTestClient {
        if let open = connections[node] { return open }
        let opened = try cluster.redis(node)
        connections[node] = opened
        return opened
    }

    /// Sends commands in one pipeline and returns their replies.
    func send(_ commands: [[String]], to node: Int = 0) throws -> [RESPValue] {
        let redis = try connection(node)
        try redis.socket.write(commands.flatMap(RedisTestClient.command))
        return try commands.map { _ in try redis.reply() }
    }

    /// Sends commands that must succeed, and returns whether they did.
    @discardableResult
    func perform(_ commands: [[String]], on key: String?) throws -> Bool {
        guard let error = try send(commands).firstError else { return true }
        fail(key, "\(commands[0][0]) failed: \(error)")
        return false
    }

    /// Runs `grepvine` against the first node, and returns its output without diagnostics.
    @discardableResult
    func tool(_ arguments: [String], exitCodes: Set<Int32> = [0]) async throws -> [String] {
        let server = ["--server", "\(cluster.plans[0].address)", "--timeout", "120s"]
        let (code, output) = try await ServerProcess.run(
            ServerProcess.binary, arguments + (arguments.contains("verify") ? [] : server),
            within: .seconds(300))
        if !exitCodes.contains(code) { fail(nil, "\(arguments) exited with \(code): \(output)") }
        return output.utf8.split(separator: 0x0a).map { String(decoding: $0, as: UTF8.self) }
            .filter { !$0.hasPrefix("grepvine: ") }
    }

    /// Waits until all replicas are equal.
    func awaitSync() async throws {
        if nodes.count > 1 { try await tool(["await-sync"]) }
    }

    /// Kills nodes with SIGKILL, runs `whileDown` and starts the nodes again.
    func restart(_ killed: [Int], whileDown: () throws -> Void = {}) async throws {
        for node in killed {
            cluster.kill9(node)
            connections[node] = nil
        }
        try whileDown()
        for node in killed { try cluster.start(node) }
        try await cluster.waitReady()
    }

    /// Writes a new value of each kind and returns their keys.
    @discardableResult
    func createGroup(_ group: String, expiring: Bool = false) throws -> [String] {
        try ValueKind.all.map { try create($0, in: group, expiring: expiring) }
    }

    /// Writes a value to a key that does not exist, and returns the key.
    func create(_ kind: ValueKind, in group: String, expiring: Bool = false) throws -> String {
        let value = ModelValue(kind: kind, key: kind.key(in: group), hasExpiry: expiring)
        model[value.key] = value
        try append(value.initialCount, to: value.key)
        if expiring { try perform([["EXPIRE", value.key, "86400"]], on: value.key) }
        return value.key
    }

    /// Appends new elements. Returns the error if the write is refused.
    func tryAppend(_ count: Int, to key: String) throws -> String? {
        let numbers = newElements(count)
        let value = try #require(model[key])
        let error = try send(value.commands(adding: numbers)).firstError
        if try error.map({ try isApplied(despite: $0, to: value) }) ?? true {
            model[key]?.elements += numbers
        }
        return error
    }

    /// Returns whether a failed write changed a value, which only some errors allow.
    private func isApplied(despite error: String, to value: ModelValue) throws -> Bool {
        try error.contains("may have been applied") && count(of: value) != value.elements.count
    }

    /// Returns the number of elements that the cluster reports for a key.
    func count(of value: ModelValue) throws -> Int {
        let reply = try send([value.lengthCommand])[0]
        return Int(try #require(reply.integer, "\(value.key): \(reply)")) / value.elementLength
    }

    func append(_ count: Int, to key: String) throws {
        if let error = try tryAppend(count, to: key) { fail(key, "a write failed: \(error)") }
    }

    /// Returns the numbers of elements that no key has had before.
    func newElements(_ count: Int) -> [Int] {
        nextElement += count
        return Array(nextElement - count..<nextElement)
    }

    /// Removes the first elements of a collection, one command each. Leaves a string unchanged.
    func removeFirst(_ count: Int, from key: String) throws {
        for _ in 0..<count {
            guard let command = model[key]?.removeFirstCommand, try perform([command], on: key)
            else { return }
            model[key]?.elements.removeFirst()
        }
    }

    /// Changes both ends of each value.
    func modify(_ keys: [String]) throws {
        for key in keys {
            try append(1, to: key)
            try removeFirst(1, from: key)
        }
    }

    func delete(_ keys: [String]) throws {
        for key in keys where try perform([["DEL", key]], on: key) { expectAbsent([key]) }
    }

    /// Lets keys expire, and waits until they have.
    func expire(_ keys: [String]) async throws {
        for key in keys { try perform([["PEXPIRE", key, "50"]], on: key) }
        try await awaitExpiry(of: keys)
    }

    func awaitExpiry(of keys: [String]) async throws {
        for key in keys {
            let isGone = try await poll { try send([["EXISTS", key]]) == [.integer(0)] }
            if !isGone { fail(key, "the key did not expire") }
        }
        expectAbsent(keys)
    }

    /// Removes keys from the model only.
    func expectAbsent(_ keys: [String]) {
        for key in keys {
            model[key]?.elements = []
            model[key]?.hasExpiry = false
        }
    }

    /// Polls `condition` for at least ten seconds, and returns whether it held.
    ///
    /// The limit is a number of attempts, so it grows when the machine is busy. On an idle machine
    /// it is shorter than the delay of the orphan collector, which would hide leaked chunks.
    func poll(until condition: () throws -> Bool) async throws -> Bool {
        for _ in 0..<500 {
            if try condition() { return true }
            try await Task.sleep(for: .milliseconds(20))
        }
        return false
    }
}

extension [RESPValue] {
    /// The first error among the replies, including those inside the reply to `EXEC`.
    var firstError: String? {
        for reply in self {
            if case .error(let message) = reply { return message }
            if case .array(let items) = reply, let message = items.firstError { return message }
        }
        return nil
    }
}
