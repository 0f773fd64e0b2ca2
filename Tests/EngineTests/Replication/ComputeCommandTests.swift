import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Placeholders, leases, stamps and tags of get-or-compute")
struct ComputeCommandTests {
    private typealias Step = (reply: CommandReply, version: GrepvineVersion)

    private static let value = ComputeCommand.Value(Array("computed".utf8), .text, .never)
    private static let acquire = ComputeCommand.acquire(holder: 1, ttl: .seconds(5), replacing: nil)

    private static func cluster(_ configure: (inout NodeConfiguration) -> Void = { _ in }) throws
        -> ThreeNodeCluster
    {
        let cluster = ThreeNodeCluster(owners: 3, zones: ["", "", ""], configure)
        var draft = TopologyDraft(try #require(cluster.nodes[0].topology))
        draft.settings.version = 1
        cluster.install(draft.build())
        return cluster
    }

    /// Sends requests at once, by default from different connections, and returns the responses in
    /// order.
    private func responses(
        to requests: [Request], session: UInt64? = nil, _ cluster: ThreeNodeCluster
    ) -> [Response] {
        let test = cluster.nodes[0]
        defer { test.node.effects = [] }
        for (number, request) in requests.enumerated() {
            let id = RequestID(session: session ?? 100 + UInt64(number), number: UInt64(number))
            test.node.handle(.request(request, id, deadline: nil), at: test.now)
        }
        _ = cluster.exchange()
        var responses: [(response: Response, number: UInt64)] = []
        for case .reply(let response, let id) in test.effects {
            responses.append((response, id.number))
        }
        return responses.sorted { $0.number < $1.number }.map(\.response)
    }

    @discardableResult
    private func send(
        _ command: ComputeCommand, on key: GrepvineKey = "k", _ cluster: ThreeNodeCluster
    )
        throws -> Step
    {
        try step(responses(to: [.atomic(key, AtomicCommand(command))], cluster).first)
    }

    private func step(_ response: Response?) throws -> Step {
        if case .failure(let failure) = response { throw failure }
        guard case .atomic(let reply, let version) = response else {
            throw GrepvineError.notApplied(.badRequest, "no reply")
        }
        return (reply, version)
    }

    @Test(
        "every form of delete replaces the placeholder of a missing key (C7)", .long,
        arguments: [
            [["DEL", "k"]], [["UNLINK", "k"]], [["GETDEL", "k"]], [["DEL", "other", "k"]],
            [["UNLINK", "k", "other"]], [["MULTI"], ["DEL", "k"], ["EXEC"]],
            [["MULTI"], ["GET", "other"], ["GETDEL", "k"], ["EXEC"]],
            [["MULTI"], ["SET", "k", "v"], ["DEL", "k"], ["EXEC"]],
            [["SET", "k", "v"], ["DEL", "k"]], [["FLUSHALL"]],
            [["EVAL", "return redis.call('del', KEYS[1])", "1", "k"]],
            [["EVAL", "return redis.call('del', KEYS[1], KEYS[2])", "2", "k", "other"]],
        ])
    func deletes(_ commands: [[String]]) throws {
        let cluster = try Self.cluster()
        let placeholder = try send(.placeholder, cluster)
        #expect(placeholder.reply == .ok)
        for command in commands {
            let reply = cluster.call([command]).reply
            #expect(!reply.isEmpty && !reply.hasPrefix("-"))
        }
        cluster.advance(.seconds(1))
        #expect(try send(.fill(ifVersion: placeholder.version, Self.value), cluster).reply == .null)
        #expect(cluster.call([["GET", "k"]]).reply == "$-1\r\n")
    }

    @Test(
        "reads and deletes of other keys leave the placeholder, and a filled key is a plain value")
    func fills() throws {
        let cluster = try Self.cluster()
        let placeholder = try send(.placeholder, cluster)
        let commands = [
            ["GET", "k"], ["DEL", "a", "b"], ["MULTI"], ["EXISTS", "k"], ["DEL", "a"], ["EXEC"],
            ["EVAL", "return redis.call('get', KEYS[1])", "1", "k"],
        ]
        for command in commands { #expect(!cluster.call([command]).reply.isEmpty) }
        #expect(try send(.inspect, on: "a", cluster).version == .zero)
        #expect(try send(.fill(ifVersion: placeholder.version, Self.value), cluster).reply == .ok)
        #expect(cluster.call([["GET", "k"]]).reply == "$8\r\ncomputed\r\n")
        #expect(try send(.placeholder, cluster).reply == .integer(-1))
    }

    @Test("a new placeholder keeps the holder of the old one from storing")
    func successor() throws {
        let cluster = try Self.cluster()
        let first = try send(.placeholder, cluster)
        let second = try send(.placeholder, cluster)
        #expect(try send(.fill(ifVersion: first.version, Self.value), cluster).reply == .null)
        let third = try send(.fill(ifVersion: second.version, nil), cluster)
        #expect(try send(.fill(ifVersion: second.version, Self.value), cluster).reply == .null)
        #expect(try send(.fill(ifVersion: third.version, Self.value), cluster).reply == .ok)
    }

    @Test("a delete that is queued behind a placeholder does not share its round (C7)")
    func ownRound() throws {
        let cluster = try Self.cluster()
        let commands = [
            AtomicCommand("getdel"), AtomicCommand(.placeholder), AtomicCommand("getdel"),
        ]
        let replies = responses(to: commands.map { .atomic("k", $0) }, cluster)
        let placeholder = try step(replies.dropFirst().first)
        #expect(placeholder.reply == .ok)
        #expect(try send(.fill(ifVersion: placeholder.version, Self.value), cluster).reply == .null)
    }

    @Test("an expired value is replaced only if a delete would have changed its version (C7)")
    func expiredBase() throws {
        let cluster = try Self.cluster()
        _ = cluster.call([["SET", "plain", "v", "PX", "50"], ["SET", "k", "v", "NX", "PX", "50"]])
        let plain = try send(.inspect, on: "plain", cluster)
        let atomic = try send(.inspect, cluster)
        #expect(plain.reply == .integer(50))
        cluster.advance(.milliseconds(60))
        let refused = try send(.fill(ifVersion: plain.version, Self.value), on: "plain", cluster)
        #expect(refused.reply == .null)
        #expect(try send(.fill(ifVersion: atomic.version, Self.value), cluster).reply == .ok)
    }

    @Test("a lease has one holder until it expires or is released, and is no key")
    func lease() throws {
        let cluster = try Self.cluster()
        let key = GrepvineKey([UInt8](repeating: 97, count: GrepvineKey.maxLength))
        let rival = ComputeCommand.acquire(holder: 2, ttl: .seconds(5), replacing: nil)
        func reply(_ command: ComputeCommand) throws -> CommandReply {
            try send(command, on: key, cluster).reply
        }
        #expect(try reply(.acquire(holder: 1, ttl: .milliseconds(50), replacing: nil)) == .ok)
        #expect(try reply(rival) == .text("1"))
        #expect(try reply(.release(holder: 2, nil)) == .null)
        #expect(cluster.call([["DBSIZE"], ["KEYS", "*"]]).reply == ":0\r\n*0\r\n")
        cluster.advance(.milliseconds(60))
        #expect(try reply(rival) == .ok)
        #expect(try reply(.renew(holder: 1, ttl: .seconds(5))) == .null)
        let placeholder = try send(.placeholder, on: key, cluster).version
        #expect(
            try reply(.release(holder: 2, .init(placeholder: placeholder, ttl: .seconds(5)))) == .ok
        )
        #expect(try reply(Self.acquire) == .text("\(placeholder)"))
        #expect(try reply(.acquire(holder: 1, ttl: .seconds(5), replacing: placeholder)) == .ok)
    }

    @Test("a read that is queued behind a lease command does not require the lease's version")
    func readAfterLease() throws {
        let cluster = try Self.cluster()
        try send(.placeholder, cluster)
        let requests: [Request] = [.atomic("k", AtomicCommand(Self.acquire)), .get("k", .one)]
        #expect(
            responses(to: requests, session: 99, cluster) == [.atomic(.ok, .zero), .entry(nil)])
    }

    @Test("a placeholder and a lease survive the eviction of the values around them", .long)
    func eviction() throws {
        let cluster = try Self.cluster {
            $0.limits.maxMemory = 4 << 20
            $0.limits.eviction = .s3fifo
        }
        cluster.advance(.milliseconds(200))
        try send(Self.acquire, cluster)
        let placeholder = try send(.placeholder, cluster)
        let value = String(repeating: "v", count: 8000)
        for key in 0..<800 { _ = cluster.call([["SET", "k\(key)", value]]) }
        #expect(cluster.value(of: "k0", at: 0) == nil)
        #expect(try send(.renew(holder: 1, ttl: .seconds(5)), cluster).reply == .ok)
        #expect(try send(.fill(ifVersion: placeholder.version, Self.value), cluster).reply == .ok)
        let evicted = try send(.placeholder, on: "k0", cluster)
        let stored = try send(.fill(ifVersion: evicted.version, Self.value), on: "k0", cluster)
        #expect(stored.reply == .ok)
    }

    @Test("a node keeps only as many \"not found\" results as its memory limit allows", .long)
    func limit() throws {
        let cluster = try Self.cluster { $0.limits.maxMemory = 4 << 20 }
        let result = ComputeCommand.NotFound(
            placeholder: try send(.placeholder, cluster).version, ttl: .seconds(60))
        for number in 0..<1100 {
            try send(Self.acquire, on: "k\(number)", cluster)
            try send(.release(holder: 1, result), on: "k\(number)", cluster)
        }
        #expect(cluster.nodes[0].node.replica.store.expiringInternalKeys == 1023)
    }

    @Test("a lock does not name its holder")
    func lock() throws {
        let steps = [1, 2].map { LockStep.acquire(holder: $0, ttl: .seconds(5)) }
        let requests = steps.map { Request.atomic("k", AtomicCommand(lock: $0)) }
        #expect(try responses(to: requests, Self.cluster()).last == .atomic(.null, .zero))
    }

    private func fill(stamp: UInt64, _ cluster: ThreeNodeCluster) throws {
        let value = ComputeCommand.Value(Self.value.bytes, .text, .never, stamp: stamp)
        let version = try send(.placeholder, cluster).version
        #expect(try send(.fill(ifVersion: version, value), cluster).reply == .ok)
    }

    private func entry(_ request: Request, _ cluster: ThreeNodeCluster) -> StoredEntry? {
        switch responses(to: [request], cluster).first {
        case .entry(let entry), .tracked(let entry): entry
        default: nil
        }
    }

    @Test("a stamp reaches every owner and reader, and outlasts a rewrite", arguments: [2, 3])
    func stamps(owners: Int) throws {
        let cluster = ThreeNodeCluster(owners: owners)
        try fill(stamp: 7, cluster)
        try fill(stamp: .max, cluster)
        _ = responses(to: [.atomic("k", .noOp)], cluster)
        for test in cluster.nodes.suffix(owners) {
            let stamp = test.node.store.find(GrepvineKey("k"))?.stamp
            #expect(stamp == .max)
        }
        let reads: [Request] = [
            .get("k", .one), .get("k", .quorum), .get("k", .all), .trackedGet("k"),
        ]
        for read in reads { #expect(entry(read, cluster)?.stamp == .max) }
        #expect(cluster.call([["GET", "k"]]).reply == "$8\r\ncomputed\r\n")
    }

    @Test(
        "every other write removes the stamp",
        arguments: [
            ("SET k computed", "k"), ("SET k computed XX KEEPTTL", "k"), ("APPEND k s", "k"),
            ("SETRANGE k 0 x", "k"), ("EXPIRE k 100", "k"), ("RENAME k j", "j"), ("COPY k j", "j"),
        ])
    func stampRemoval(_ command: String, key: String) throws {
        let cluster = try Self.cluster()
        try fill(stamp: 7, cluster)
        #expect(!cluster.runElsewhere(command).hasPrefix("-"))
        #expect(entry(.get(GrepvineKey(key), .quorum), cluster)?.stamp == 0)
    }

    @Test("a tag keeps its version until it is invalidated, and is no key")
    func tags() throws {
        let cluster = try Self.cluster()
        let tag = TagKey.named("t")
        let create = Request.atomic(tag, AtomicCommand(.createTag))
        let created = responses(to: [create, create, create], cluster)
        let first = try #require(entry(.get(tag, .quorum), cluster)).version
        let replies: [CommandReply] = [.text("\(GrepvineVersion.zero)"), .ok, .ok]
        #expect(created == replies.map { .atomic($0, first) })
        #expect(cluster.call([["DBSIZE"], ["KEYS", "*"]]).reply == ":0\r\n*0\r\n")
        let deleted = try send(.invalidateTag, on: tag, cluster)
        #expect(responses(to: [.get(tag, .quorum)], cluster) == [.entry(nil)])
        let again = try send(.invalidateTag, on: tag, cluster)
        #expect(deleted.reply == .ok && again.reply == .ok && again.version > deleted.version)
        let recreated = try send(.createTag, on: tag, cluster)
        #expect(recreated.version > again.version && recreated.reply == .text("\(again.version)"))
    }

    @Test("no other request writes the key of a tag")
    func reservedTagKeys() throws {
        let cluster = try Self.cluster()
        let tag = TagKey.named("t")
        let requests: [Request] = [
            .set(tag, value: [1], .bytes, .never, nil), .set("k", value: [], .tag, .never, nil),
            .delete(tag, nil), .expire(tag, .never, nil), .atomic(tag, AtomicCommand("incr")),
            .atomic(tag, AtomicCommand(.placeholder)), .atomic(tag, AtomicCommand(Self.acquire)),
        ]
        let codes: [GrepvineError.Code?] = responses(to: requests, cluster).map {
            if case .failure(let failure) = $0 { failure.code } else { nil }
        }
        #expect(codes == Array(repeating: .badRequest, count: requests.count))
    }

    @Test("invalid arguments and a lease command in a batch are refused")
    func invalid() throws {
        let cluster = try Self.cluster()
        let commands = [
            AtomicCommand(.acquire(holder: 1, ttl: .seconds(61), replacing: nil)),
            AtomicCommand(.fill(ifVersion: .zero, .init([1], .system, .never))),
            AtomicCommand(.fill, "x"), AtomicCommand(.lease, operands: []),
            AtomicCommand(batching: [AtomicCommand(Self.acquire)]),
            AtomicCommand(.createTag), AtomicCommand(.invalidateTag),
        ]
        for response in responses(to: commands.map { .atomic("k", $0) }, cluster) {
            let reply = try step(response).reply
            #expect((reply.elements.first ?? reply) == .error("ERR syntax error"))
        }
    }
}
