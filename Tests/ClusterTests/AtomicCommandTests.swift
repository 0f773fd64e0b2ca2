import Foundation
import Grepvine
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Atomic commands in a cluster", .long)
    struct AtomicCommands {
        @Test("each INCR applies once through any node, also after a node is killed (C1, C5)")
        func counters() async throws {
            try await ProcessCluster.run { cluster in
                let clients = try (0..<3).map { try cluster.redis($0) }
                var sum = 0
                for round in 0..<100 {
                    for redis in clients {
                        sum += 1
                        try #require(try redis.call("INCR", "hits").integer == Int64(sum))
                    }
                    let loser = round % 3
                    let token = "\(round)"
                    let lock = "lock:\(round)"
                    let first = try clients[loser].call("SET", lock, token, "NX", "PX", "30000")
                    try #require(first == .ok)
                    let second = try clients[(loser + 1) % 3].call("SET", lock, "other", "NX")
                    try #require(second == .null)
                }
                cluster.kill9(2)
                var attempts = sum
                try await eventually("INCR succeeds after the kill") {
                    attempts += 1
                    guard let value = try clients[0].call("INCR", "hits").integer else {
                        return false
                    }
                    try #require(value > sum && value <= attempts)
                    sum = Int(value)
                    return true
                }
                for _ in 0..<100 {
                    sum += 1
                    try #require(try clients[sum % 2].call("INCR", "hits").integer == Int64(sum))
                }
            }
        }

        @Test("a client may send a long pipeline before it reads anything", arguments: [1, 3])
        func unreadPipeline(nodes: Int) async throws {
            try await ProcessCluster.run(nodes) { cluster in
                let socket = try TCPSocket(
                    port: cluster.plans[0].respPort, receiveBuffer: 64 << 10)
                let value = String(repeating: "v", count: 10_000)
                var commands: [UInt8] = []
                for number in 0..<2000 {
                    commands += RedisTestClient.command(["SET", "key:\(number)", value])
                    commands += RedisTestClient.command(["GET", "key:\(number)"])
                }
                try socket.write(commands)
                let pair = Array("+OK\r\n$10000\r\n\(value)\r\n".utf8)
                var received = 0
                while received < 2000 * pair.count {
                    let bytes = try #require(try socket.read())
                    let start = received % pair.count
                    let isRight = bytes.prefix(pair.count - start).elementsEqual(
                        pair[start...].prefix(bytes.count))
                    try #require(isRight, "at \(received)")
                    received += bytes.count
                }
                try #require(received == 2000 * pair.count)
            }
        }

        @Test("blocking commands do not block inside MULTI, whichever nodes own their keys")
        func transactionsDoNotWait() async throws {
            try await ProcessCluster.run { cluster in
                let redis = try cluster.redis(0)
                for blocking in [
                    ["BLPOP", "q", "0"], ["BRPOPLPUSH", "a", "b", "0"],
                    ["XREAD", "BLOCK", "0", "STREAMS", "s", "$"],
                ] {
                    try #require(try redis.call("MULTI") == .ok)
                    _ = try redis.call(blocking)
                    _ = try redis.call("SET", "x", "1")
                    let elements = try redis.call("EXEC").elements
                    try #require(elements?.count == 2 && elements?[1] == .ok, "\(blocking)")
                }
            }
        }

        @Test("concurrent RPOPLPUSH commands neither lose nor duplicate elements (C1)")
        func concurrentMoves() async throws {
            try await ProcessCluster.run { cluster in
                let clients = try (0..<3).map { try cluster.redis($0) }
                let all = (0..<30).map { "\($0)" }
                for element in all { _ = try clients[0].call("RPUSH", "queue:0", element) }
                try await withThrowingTaskGroup { group in
                    for worker in 0..<3 {
                        let port = cluster.plans[worker].respPort
                        group.addTask {
                            let redis = try RedisTestClient(port: port)
                            for round in 0..<40 {
                                let from = (round + worker) % 3
                                let to = (round + worker + 1) % 3
                                _ = try redis.call("RPOPLPUSH", "queue:\(from)", "queue:\(to)")
                            }
                        }
                    }
                    try await group.waitForAll()
                }
                var found: [String] = []
                for queue in 0..<3 {
                    let elements = try clients[queue].call("LRANGE", "queue:\(queue)", "0", "-1")
                    found += elements.elements?.compactMap(\.text) ?? []
                }
                try #require(found.sorted() == all.sorted())
            }
        }

        @Test("concurrent increments, updates and leases of Swift clients are atomic (C1)")
        func swift() async throws {
            try await ProcessCluster.run { cluster in
                let held = LeaseTracker()
                try await withThrowingTaskGroup { group in
                    for worker in 0..<4 {
                        let configuration = worker == 0 ? cluster.direct : cluster.proxy(worker % 3)
                        group.addTask {
                            try await withGrepvineClient(configuration) { client in
                                for round in 0..<10 {
                                    try await client.strings.increment("count", by: 2)
                                    try await client.strings.update("list") {
                                        ($0 ?? "") + "\(worker).\(round) "
                                    }
                                    try await client.withLease("one", ttl: .seconds(600)) {
                                        held.enter($0.token)
                                        try await Task.sleep(for: .milliseconds(2))
                                        held.leave()
                                    }
                                }
                            }
                        }
                    }
                    try await group.waitForAll()
                }
                try #require(held.violations == 0 && held.count == 40)
                let redis = try cluster.redis(1)
                try #require(try redis.call("GET", "count").text == "80")
                let entries = try redis.call("GET", "list").text?.split(separator: " ") ?? []
                try #require(Set(entries).count == 40 && entries.count == 40)
            }
        }

        @Test("pipelined commands of one connection take effect in order, across keys and types")
        func order() async throws {
            try await ProcessCluster.run { cluster in
                let redis = try cluster.redis(0)
                let other = try cluster.redis(1)
                func replies(_ commands: String) throws -> [String] {
                    let commands = commands.split(separator: ";").map {
                        $0.split(separator: " ").map(String.init)
                    }
                    try redis.socket.write(commands.flatMap(RedisTestClient.command))
                    return try commands.map { _ in Self.text(try redis.reply()) }
                }
                for _ in 0..<20 {
                    try #require(
                        try replies("SET a 1;RENAME a b;GET b;EXISTS a") == ["OK", "OK", "1", "0"])
                    try #require(
                        try replies("RPUSH l x;RPOPLPUSH l m;LRANGE m 0 -1") == ["1", "x", "[x]"])
                    try #require(try replies("MSETNX p 1 q 2;DEL p q") == ["1", "2"])
                    try #require(try replies("FLUSHALL;SET a 2;GET a") == ["OK", "OK", "2"])
                    try #require(
                        try replies("MULTI;FLUSHDB;SET c 1;EXEC;KEYS *")
                            == ["OK", "QUEUED", "QUEUED", "[OK OK]", "[c]"])
                    try #require(
                        try replies("SET n 1;WATCH n;MULTI;INCR n;EXEC")
                            == ["OK", "OK", "OK", "QUEUED", "[2]"])
                    try #require(
                        try replies("BLPOP e 0.01;RPUSH e x;LRANGE e 0 -1;DEL e")
                            == ["-", "1", "[x]", "1"])
                }
                _ = try replies("WATCH k k;DEL k")
                _ = try other.call("SET", "k", "1")
                _ = try other.call("DEL", "k")
                try #require(try replies("MULTI;SET k 2;EXEC").last == "-")
            }
        }

        @Test("pipelined pushes to a list are batched into a few writes")
        func filledList() async throws {
            try await ProcessCluster.run { cluster in
                let redis = try cluster.redis(0)
                let commands = (0..<3000).map { number in
                    ["RPUSH", "list", "\(number)" + String(repeating: "x", count: 200)]
                }
                for start in stride(from: 0, to: commands.count, by: 1000) {
                    try redis.socket.write(
                        commands[start..<start + 1000].flatMap(RedisTestClient.command))
                }
                for number in 1...3000 { try #require(try redis.reply().integer == Int64(number)) }
                var steps = 0
                for node in 0..<3 {
                    let metrics = try cluster.http(node, "/metrics").body.split(separator: "\n")
                    let line = metrics.first { $0.hasPrefix("grepvine_atomic_commands_total ") }
                    steps += line.flatMap { Int($0.split(separator: " ")[1]) } ?? 0
                }
                // Charging each push the size of the entire list would give about 200 writes.
                #expect((1...100).contains(steps), "\(steps) steps")
            }
        }

        @Test("a list larger than the value size limit pops its elements in FIFO order")
        func longQueue() async throws {
            try await ProcessCluster.run { cluster in
                let first = try cluster.redis(0)
                let second = try cluster.redis(1)
                let filler = String(repeating: "j", count: 1_000)
                var added = 0
                while added < 12_000 {
                    let jobs = (added..<added + 200).map { "\($0) \(filler)" }
                    added += jobs.count
                    try #require(try first.call(["LPUSH", "queue"] + jobs).integer == Int64(added))
                }
                #expect(try second.call("LINDEX", "queue", "-6000").text == "5999 \(filler)")
                #expect(try second.call("DBSIZE").integer == 1)
                for number in 0..<100 {
                    let reply = try second.call("RPOPLPUSH", "queue", "taken")
                    try #require(reply.text == "\(number) \(filler)")
                }
                cluster.kill9(2)
                var next = 100
                while next < added {
                    guard case .array(let jobs) = try second.call("RPOP", "queue", "300") else {
                        throw HarnessError("no jobs after \(next)")
                    }
                    for job in jobs {
                        try #require(job.text == "\(next) \(filler)")
                        next += 1
                    }
                }
                #expect(try first.call("EXISTS", "queue").integer == 0)
            }
        }

        @Test("pipelined scripts are not much slower than scripts sent one at a time")
        func pipelinedScripts() async throws {
            try await ProcessCluster.run { cluster in
                let redis = try cluster.redis(0)
                let script = "return redis.call('SET', KEYS[1], ARGV[1])"
                let commands = (0..<100).map { ["EVAL", script, "1", "k", "\($0)"] }
                for command in commands { _ = try redis.call(command) }
                let clock = ContinuousClock()
                // If each script waited for a timer, the pipeline would take five to ten times as
                // long in every round. Other processes can disturb a single round.
                let keepsUp = try (0..<3).contains { _ in
                    let oneByOne = try clock.measure {
                        for command in commands { _ = try redis.call(command) }
                    }
                    let pipelined = try clock.measure {
                        try redis.socket.write(commands.flatMap(RedisTestClient.command))
                        for _ in commands { _ = try redis.reply() }
                    }
                    return pipelined < oneByOne * 3
                }
                #expect(keepsUp)
            }
        }

        private static func text(_ reply: RESPValue) -> String {
            if let elements = reply.elements {
                return "[" + elements.map(text).joined(separator: " ") + "]"
            }
            return reply.text ?? reply.integer.map { "\($0)" } ?? "-"
        }

        @Test("PUBLISH reaches subscribers on other nodes, and a push wakes a blocked client")
        func pubSub() async throws {
            try await ProcessCluster.run { cluster in
                let listener = try cluster.redis(0)
                _ = try listener.call("SUBSCRIBE", "news")
                let other = try cluster.redis(2)
                try #require(try other.call("PUBLISH", "news", "hello").integer == 1)
                let message = try listener.reply().elements?.map(\.text)
                try #require(message == ["message", "news", "hello"])
                _ = try listener.call("PSUBSCRIBE", "n*")
                let second = try cluster.redis(1)
                _ = try second.call("PSUBSCRIBE", "n*")
                func asked(_ arguments: String...) throws -> String {
                    Self.text(try other.call(["PUBSUB"] + arguments))
                }
                try #require(try asked("NUMSUB", "news", "none") == "[news 1 none 0]")
                try #require(try asked("CHANNELS") == "[news]")
                try #require(try asked("CHANNELS", "x*") == "[]")
                try #require(
                    try asked("NUMPAT") == "1", "two clients subscribe to the same pattern")
                let waiting = try cluster.redis(1)
                try waiting.socket.write(RedisTestClient.command(["BLPOP", "jobs", "10"]))
                _ = try other.call("RPUSH", "jobs", "1")
                try #require(try waiting.reply().elements?.map(\.text) == ["jobs", "1"])
                try #require(try waiting.call("BLPOP", "jobs", "0.1") == .null)
            }
        }

        @Test("concurrent RPUSH and LMOVE on one list succeed with one of three nodes dead")
        func oneNodeDead() async throws {
            try await ProcessCluster.run { cluster in
                cluster.kill9(2)
                let pushing = try cluster.redis(0)
                let moving = try cluster.redis(1)
                try await eventually("the surviving nodes accept commands") {
                    try pushing.call("RPUSH", "warm", "1").integer != nil
                }
                for round in 0..<20 {
                    let jobs = (0..<20).map { "\(round * 20 + $0)" }
                    for job in jobs {
                        try pushing.socket.write(RedisTestClient.command(["RPUSH", "jobs", job]))
                        try moving.socket.write(
                            RedisTestClient.command(["LMOVE", "jobs", "done", "LEFT", "RIGHT"]))
                    }
                    for _ in jobs {
                        let length = try pushing.reply()
                        try #require(length.integer != nil, "\(length)")
                        let moved = try moving.reply()
                        try #require(moved.text != nil || moved == .null, "\(moved)")
                    }
                }
                let lengths = try ["jobs", "done"].map { try moving.call("LLEN", $0).integer ?? 0 }
                try #require(lengths.reduce(0, +) == 400, "each element is in exactly one list")
            }
        }

        @Test("a client that has seen one write of a transaction sees the others")
        func transactionOrder() async throws {
            try await ProcessCluster.run { cluster in
                let writer = try cluster.redis(0)
                let reader = try cluster.redis(1)
                for round in 0..<200 {
                    let job = "job:\(round)"
                    _ = try writer.call("SET", job, "data")
                    _ = try writer.call("ZADD", "queue", "1", job)
                    for arguments in [["MULTI"], ["ZREM", "queue", job], ["DEL", job], ["EXEC"]] {
                        try writer.socket.write(RedisTestClient.command(arguments))
                    }
                    while try reader.call("EXISTS", job).integer == 1 {}
                    try #require(try reader.call("ZSCORE", "queue", job) == .null, "\(round)")
                    for _ in 0..<3 { _ = try writer.reply() }
                    try #require(try writer.reply().elements?.map(\.integer) == [1, 1])
                }
            }
        }

        @Test("each subscriber gets one notification per deleted or expired key")
        func keyspaceNotifications() async throws {
            try await ProcessCluster.run { cluster in
                let listeners = try (0..<3).map { try cluster.redis($0) }
                for listener in listeners {
                    _ = try listener.call("PSUBSCRIBE", "__keyevent@0__:[de]*")
                }
                let other = try cluster.redis(1)
                for key in 0..<9 { _ = try other.call("SET", "key:\(key)", "v") }
                for key in 0..<8 { _ = try other.call("DEL", "key:\(key)") }
                _ = try other.call("PEXPIRE", "key:8", "300")
                for listener in listeners {
                    var heard: [String] = []
                    while heard.last != "expired key:8" {
                        let message = try listener.reply().elements?.compactMap(\.text) ?? []
                        let event = message[2].split(separator: ":").last ?? ""
                        heard.append("\(event) \(message[3...].joined(separator: ":"))")
                    }
                    try #require(
                        heard.sorted() == (0..<8).map { "del key:\($0)" } + [
                            "expire key:8", "expired key:8",
                        ])
                }
            }
        }

        @Test("an owner that missed FLUSHALL does not resurrect the flushed keys (T5)")
        func flush() async throws {
            try await ProcessCluster.run { cluster in
                let clients = try (0..<3).map { try cluster.redis($0) }
                for key in 0..<200 { _ = try clients[0].call("SET", "key:\(key)", "old") }
                cluster.pause(2)
                try #require(try clients[0].call("FLUSHALL") == .ok)
                try #require(try clients[1].call("SET", "new", "1") == .ok)
                try #require(try clients[1].call("DBSIZE").integer == 1)
                cluster.resume(2)
                try await eventually("the third owner has applied the flush") {
                    let page = try clients[2].call("KEYS", "*").elements ?? []
                    return page.compactMap(\.text) == ["new"]
                }
                for key in 0..<200 {
                    try #require(try clients[key % 3].call("GET", "key:\(key)") == .null)
                }
                try #require(try clients[2].call("INCR", "new").integer == 2)
            }
        }
    }
}

/// Checks that a lease has one holder at a time and that its fencing tokens increase.
private final class LeaseTracker: @unchecked Sendable {
    // Sendable: all mutations happen under the lock.
    private let lock = Lock()
    private var isHeld = false
    private var latest = GrepvineVersion.zero
    private(set) var count = 0
    private(set) var violations = 0

    func enter(_ token: GrepvineVersion) {
        lock.withLock {
            if isHeld || token.clock <= latest.clock { violations += 1 }
            isHeld = true
            latest = token
            count += 1
        }
    }

    func leave() { lock.withLock { isHeld = false } }
}
