import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineTransport
@testable import NodeTestSupport

@Suite("Authentication and authorisation of RPC")
struct RPCAccessTests {
    private static let team = Role.write.rules(prefixes: ["team/"])

    /// Returns a request with the opcode. A new opcode does not compile until it has one.
    private static func request(_ opcode: Request.Opcode, key: GrepvineKey) -> Request {
        switch opcode {
        case .get: .get(key, nil)
        case .trackedGet: .trackedGet(key)
        // A wrong sequence number is answered at once.
        case .invalidations: .invalidations(after: .max)
        case .set: .set(key, value: [1], .bytes, .never, nil)
        case .delete: .delete(key, nil)
        case .expire: .expire(key, .after(.seconds(60)), nil)
        case .atomic: .atomic(key, AtomicCommand("incrby", "1"))
        case .ingest: .ingest(IngestBatch(prefix: key.bytes, keys: .generated(stem: [])))
        case .commands: .commands([[Array("strlen".utf8), key.bytes]], isTransaction: false)
        case .subscription: .subscription(.open(names: ["\(key)"], arePatterns: false))
        case .flush: .flush
        case .grep: .grep(GrepQuery("needle"))
        case .grepNext: .grepNext(stream: 1)
        case .grepCancel: .grepCancel(stream: 1)
        case .changes: .changes(ChangeQuery())
        case .changesNext: .changesNext(stream: .max)
        case .changesCancel: .changesCancel(stream: .max)
        case .statistics: .statistics(StatisticsQuery(prefix: []))
        case .topology: .topology
        case .members: .members
        case .explain: .explain(key)
        case .prefixRule: .prefixRule(key)
        case .settings: .settings
        case .keyring: .keyring(.list)
        case .repair: .repair(RepairRequest(startsRepair: true))
        case .job: .job(.list)
        case .chaos: .chaos(.show)
        case .condition: .health
        case .topologyChange: .topologyChange(.join)
        case .topologyReport: .topologyReport(after: nil)
        case .stopCheck: .stopCheck([])
        case .access: .access(.list)
        }
    }

    @Test("every request is refused to a user without rights (U1)")
    func everyRequestHasARule() throws {
        let node = try SecureTestNode()
        let client = try node.client([])
        for opcode in Request.Opcode.allCases {
            let request = Self.request(opcode, key: "other/a")
            let rule = try #require(request.operations?.first?.rule)
            let hasCounterpart = RedisCommandNames.rules.contains(rule)
            #expect(hasCounterpart || CommandRule.isOperatorRequest(rule.name), "\(rule)")
            #expect(try client.failure(of: request) == .permissionDenied, "\(opcode)")
        }
        #expect(try node.text(of: "other/a") == "needle theirs")
    }

    @Test("a writer for another prefix can only find the members and search its own keys")
    func otherPrefix() throws {
        let node = try SecureTestNode()
        let client = try node.client(Self.team)
        let allowed = try Request.Opcode.allCases.filter {
            try client.failure(of: Self.request($0, key: "other/a")) != .permissionDenied
        }
        // Ingest checks the key of each document, and rejects those outside the prefix.
        #expect(
            Set(allowed) == [
                .invalidations, .topology, .members, .grep, .grepNext, .grepCancel, .job, .ingest,
                .changes, .changesNext, .changesCancel, .statistics,
            ])
        #expect(try node.text(of: "other/a") == "needle theirs")
        for opcode in [Request.Opcode.atomic, .commands, .set, .get, .explain, .expire, .delete] {
            #expect(try client.failure(of: Self.request(opcode, key: "team/n")) == nil, "\(opcode)")
        }
        guard case .hits(let batch) = try client.call(.grep(GrepQuery("needle"))) else {
            throw GrepvineError.notApplied(.badRequest, "no hits")
        }
        #expect(batch.hits.map(\.key) == ["team/a"])
        var query = GrepQuery("needle")
        for (prefix, isRefused) in [("other/", true), ("te", false), ("team/x", false)] {
            query.keyPrefix = Array(prefix.utf8)
            #expect(try client.failure(of: .grep(query)) == (isRefused ? .permissionDenied : nil))
        }
    }

    @Test("a handshake without valid credentials is rejected and reveals nothing")
    func invalidCredentials() throws {
        let node = try SecureTestNode()
        try node.change(
            .setUser(name: "ann", rules: ["on", ">right"] + Self.team, mustBeNew: true))
        let attempts: [Credentials?] =
            try node.invalidTokens().map { Credentials(secret: Array($0.utf8)) }
            + [nil, Credentials(user: "ann", secret: [1]), Credentials(user: "bob", secret: [1])]
        for credentials in attempts {
            let client = TestRPCClient(node.test)
            var hello = HandshakeHello(role: .client, cluster: "guess", name: "test")
            hello.credentials = credentials
            let failure = try #require(try client.greet(hello))
            #expect(failure.code == .unauthenticated && !failure.message.contains("grepvine"))
            #expect(client.session.state == .closing && !client.session.isAuthenticated)
        }
        let client = TestRPCClient(node.test)
        #expect(try client.logIn(Credentials(user: "ann", secret: Array("right".utf8))) == nil)
        #expect(try client.failure(of: .get("team/a", nil)) == nil && client.revalidate())
        try node.change(.deleteUsers(["ann"]))
        #expect(!client.revalidate() && client.session.state == .closing)
    }

    @Test("a node that does not know the users yet is not ready, and calls no credentials wrong")
    func beforeTopology() throws {
        let token = try SecureTestNode().token(Self.team)
        let test = TestNode {
            $0.seeds = [GrepvineAddress(host: "127.0.0.1", port: 1)]
            $0.expectedNodes = 3
            $0.requiresAuthentication = true
        }
        for credentials in [
            Credentials(secret: Array(token.utf8)), Credentials(user: "ann", secret: [1]),
        ] {
            #expect(try TestRPCClient(test).logIn(credentials)?.code == .notReady)
        }
        #expect(try TestRPCClient(test, certificate: .user("ann")).logIn()?.code == .notReady)
        #expect(try TestRPCClient(test).logIn()?.code == .unauthenticated)
        #expect(try TestRPCClient(test, certificate: .user("admin")).logIn() == nil)
        #expect(test.metrics.access.failedLogins == 0)
    }

    @Test("only a node's certificate admits a member, by either field of the hello")
    func membership() throws {
        let peer = NodeID(high: 5, low: 5)
        for isRequired in [true, false] {
            let test = TestNode { $0.requiresNodeCertificates = isRequired }
            for certificate in [CertificateIdentity.node, .user("admin"), .user("ann"), nil] {
                for role in [HandshakeHello.Role.node, .client] {
                    let client = TestRPCClient(test, certificate: certificate)
                    var hello = HandshakeHello(
                        role: role, cluster: "grepvine", node: peer, name: "p")
                    hello.clusterID = test.topology?.clusterID
                    let failure = try client.greet(hello)
                    let isAdmitted = certificate == .node || certificate == nil && !isRequired
                    #expect(failure?.code == (isAdmitted ? nil : .unauthenticated))
                    #expect(client.session.state == (isAdmitted ? .peer(peer) : .closing))
                }
            }
        }
    }

    @Test(
        "a member's frame, such as one that repairs or pulls a partition, ends a user's connection")
    func everyFrameKindHasARule() throws {
        let node = try SecureTestNode()
        let open: [FrameKind] = [
            .request, .ping, .missedWrite, .read, .write, .readBatch, .versionBatch, .writeBatch,
        ]
        for kind in (0...255).map(FrameKind.init(rawValue:)) {
            let stranger = TestRPCClient(node.test)
            #expect(stranger.send(kind, []).isEmpty && stranger.session.state == .closing)
            guard !open.contains(kind) else { continue }
            let client = TestRPCClient(node.test, certificate: .user("admin"))
            try client.logIn()
            #expect(client.send(kind, []).isEmpty && client.session.state == .closing, "\(kind)")
        }
    }

    @Test("a hello must be small and uncompressed")
    func helloLimits() throws {
        let test = TestNode()
        let large = HandshakeHello(
            role: .client, cluster: "", name: String(repeating: "n", count: 9000))
        let client = TestRPCClient(test)
        #expect(client.send(.hello, large.encoded()).isEmpty && client.session.state == .closing)
        test.node.effects = []
        var input = IOBuffer()
        var header = FrameHeader(kind: FrameKind.hello.rawValue, requestID: 0)
        header.flags = .compressed
        input.appendFrame(header, body: [1])
        let session = RPCSession(id: 3, address: "test")
        var output = IOBuffer()
        session.receive(&input, node: test.node, output: &output)
        #expect("\(test.effects)".contains("compressed frame before the handshake"))
    }

    @Test("a restricted user may send only the atomic commands of the client")
    func atomicCommands() throws {
        let node = try SecureTestNode()
        let client = try node.client(Self.team)
        let script = AtomicCommand("eval", "return 1")
        let refused = [
            script, .noOp, AtomicCommand(batching: [script]),
            AtomicCommand(batching: [AtomicCommand("del"), script]), AtomicCommand("rename", "x"),
        ]
        for command in refused {
            #expect(try client.failure(of: .atomic("team/a", command)) == .permissionDenied)
        }
        let update = AtomicCommand(batching: [AtomicCommand("set", "1")], if: .isAbsent)
        #expect(try client.failure(of: .atomic("team/b", update)) == nil)
        let counting = try node.client(["+incrby", "~team/*"])
        let counter = AtomicCommand.increment(by: [0x31], creatingWithMilliseconds: [0x39])
        #expect(try counting.failure(of: .atomic("team/n", counter)) == nil)
        #expect(try counting.failure(of: .atomic("other/n", counter)) == .permissionDenied)
        let overwrite = AtomicCommand(
            batching: [AtomicCommand("set", "0", "XX", "PX", "9"), counter.parts[1]])
        #expect(
            try counting.failure(of: .atomic("team/n", overwrite))
                == .permissionDenied)
        let blind = try node.client(["+@all", "%W~team/*"])
        let peek = AtomicCommand("set", "1", "GET")
        #expect(try blind.failure(of: .atomic("team/a", peek)) == .permissionDenied)
    }

    @Test("the steps of get-or-compute need only the rights to their key")
    func computeCommands() throws {
        let node = try SecureTestNode()
        let client = try node.client(Self.team)
        let reader = try node.client(["+@all", "%R~team/*"])
        let steps: [ComputeCommand] = [
            .inspect, .placeholder, .fill(ifVersion: .zero, nil), .release(holder: 1, nil),
            .acquire(holder: 1, ttl: .seconds(1), replacing: nil),
        ]
        for step in steps {
            let command = AtomicCommand(step)
            #expect(try client.failure(of: .atomic("team/c", command)) == nil)
            #expect(try client.failure(of: .atomic("other/a", command)) == .permissionDenied)
            let failure = try reader.failure(of: .atomic("team/c", command))
            #expect(failure == (step == .inspect ? nil : .permissionDenied))
        }
    }

    @Test("a tag needs the rights to a key with its name, which allow no other write")
    func tags() throws {
        let node = try SecureTestNode()
        let client = try node.client(Self.team)
        let reader = try node.client(["+@all", "%R~team/*"])
        let ours = TagKey.named("team/t")
        let theirs = TagKey.named("other/t")
        for command in [ComputeCommand.invalidateTag, .createTag].map({ AtomicCommand($0) }) {
            #expect(try client.failure(of: .atomic(ours, command)) == nil)
            #expect(try client.failure(of: .atomic(theirs, command)) == .permissionDenied)
            #expect(try reader.failure(of: .atomic(ours, command)) == .permissionDenied)
        }
        let notOwner = ReadReplyMessage(nil).encoded()
        for key in [ours, theirs] {
            let expected: GrepvineError.Code? = key == ours ? nil : .permissionDenied
            #expect(try reader.failure(of: .get(key, nil)) == expected)
            #expect(try reader.failure(of: .trackedGet(key)) == expected)
            let replies = reader.send(.read, ReadMessage.encoded(wantsValue: true, key: key.bytes))
            #expect(replies.map { $0.body == notOwner } == [key == theirs])
        }
        #expect(try client.failure(of: .delete(ours, nil)) == .permissionDenied)
        #expect(
            try client.failure(of: .atomic(ours, AtomicCommand(.placeholder))) == .permissionDenied)
    }

    private static func record(
        _ key: GrepvineKey, ahead: Int, in test: TestNode, kind: RecordKind = .value
    )
        -> [UInt8]
    {
        let clock = HybridTimestamp(test.now.wall + .milliseconds(ahead))
        return Record(
            key: key, version: GrepvineVersion(clock: clock, origin: 2), kind: kind,
            value: kind == .value ? Array("new".utf8) : []
        ).encoded()
    }

    private static func id(_ number: UInt8) -> [UInt8] { [number, 0, 0, 0, 0, 0, 0, 0] }

    @Test("direct frames are authorised per key")
    func directFrames() throws {
        let node = try SecureTestNode()
        let client = try node.client(Self.team)
        let ours = Array("team/a".utf8)
        let theirs = Array("other/a".utf8)
        let notOwner = ReadReplyMessage(nil).encoded()
        for wantsValue in [true, false] {
            let read = ReadMessage.encoded(wantsValue: wantsValue, key: theirs)
            #expect(client.send(.read, read).map(\.body) == [notOwner])
            let batch = [Self.id(1), [7, 0], theirs, Self.id(2), [6, 0], ours].flatMap { $0 }
            let replies = client.send(wantsValue ? .readBatch : .versionBatch, batch)
            #expect(replies.count == 2 && replies[0].header.requestID == 1)
            #expect(replies[0].body == notOwner && replies[1].body.starts(with: Self.id(2)))
        }
        let refused = WriteReplyMessage(.refused(.badRequest)).encoded()
        let foreign = Self.record("other/a", ahead: 9, in: node.test)
        let tombstone = Self.record("other/a", ahead: 9, in: node.test, kind: .tombstone)
        for record in [foreign, tombstone] {
            #expect(
                client.send(.write, WriteMessage.encoded(with: record)).map(\.body) == [refused])
        }
        let own = Self.record("team/a", ahead: 9, in: node.test)
        let replies = client.send(
            .writeBatch, [Self.id(1), own, Self.id(2), foreign].flatMap { $0 })
        #expect(replies.map(\.body) == [refused, Self.id(1)])
        #expect(try node.text(of: "team/a") == "new" && node.text(of: "other/a") == "needle theirs")
        let denied = node.test.metrics.access.deniedRequests
        let missed = MissedWriteMessage(
            owner: NodeID(high: 5, low: 5), version: .zero, key: "other/a")
        #expect(client.send(.missedWrite, missed.wireBytes).isEmpty)
        #expect(node.test.metrics.access.deniedRequests == denied + 1)
        let accept = [2] + WriteMessage.encoded(with: own).dropFirst()
        #expect(client.send(.write, accept).isEmpty && client.session.state == .closing)
    }

    @Test("a direct tombstone needs the permission for DEL, and may have no expiry")
    func directTombstone() throws {
        let node = try SecureTestNode()
        let clock = HybridTimestamp(node.test.now.wall + .milliseconds(9))
        let tombstone = Record.tombstone("team/a", GrepvineVersion(clock: clock, origin: 2))
        var expiring = tombstone
        expiring.expiry = node.test.now.wall + .seconds(86_400)
        let attempts: [(rules: [String], record: Record, isAccepted: Bool)] = [
            (["-del"], tombstone, false), ([], expiring, false), (["-set"], tombstone, true),
        ]
        for (rules, record, isAccepted) in attempts {
            let client = try node.client(Self.team + rules)
            let replies = client.send(.writeBatch, Self.id(1) + record.encoded())
            #expect((replies.map(\.body) == [Self.id(1)]) == isAccepted)
            #expect((try node.text(of: "team/a") == nil) == isAccepted)
        }
    }

    @Test("a restricted user cannot push the node's clock ahead in steps")
    func clock() throws {
        let node = try SecureTestNode()
        let client = try node.client(Self.team)
        for ahead in stride(from: 200, through: 2000, by: 200) {
            let clock = HybridTimestamp(node.test.now.wall + .milliseconds(ahead))
            let record = Self.record("team/a", ahead: ahead, in: node.test)
            _ = client.send(.write, WriteMessage.encoded(with: record), clock: clock.rawValue)
            _ = try client.call(.get("team/a", nil), clock: clock.rawValue)
            _ = try client.call(
                .delete("team/a", nil, retrying: GrepvineVersion(clock: clock, origin: 4)))
        }
        let lead = node.test.node.context.clockForClients.wall - node.test.now.wall
        #expect(lead > .zero && lead <= .milliseconds(250))
    }

    @Test("a listing for a backup is refused unless the user can see all of it")
    func completeListing() throws {
        let node = try SecureTestNode()
        let client = try node.client(Self.team)
        var query = GrepQuery("")
        query.options.searchesAllOwners = true
        for (prefix, isAllowed) in [
            ("", false), ("team", false), ("team/", true), ("team/a", true),
        ] {
            query.keyPrefix = Array(prefix.utf8)
            #expect(try client.failure(of: .grep(query)) == (isAllowed ? nil : .permissionDenied))
        }
    }

    @Test("a connection that has searched is closed when its user's keys change")
    func narrowedScope() throws {
        let node = try SecureTestNode()
        try node.change(.setUser(name: "ann", rules: ["on"] + Role.read.rules(), mustBeNew: true))
        let clients = [0, 1].map { _ in TestRPCClient(node.test, certificate: .user("ann")) }
        for client in clients { try client.logIn() }
        #expect(try clients[0].failure(of: .grep(GrepQuery("needle"))) == nil)
        try node.change(.setUser(name: "ann", rules: ["resetkeys", "~team/*"], mustBeNew: false))
        #expect(clients.map { $0.revalidate() } == [false, true])
        #expect(try clients[1].failure(of: .get("other/a", nil)) == .permissionDenied)
    }

    @Test("a topology for a client holds no accounts")
    func topologyWithoutAccounts() throws {
        let node = try SecureTestNode()
        _ = try node.token(Self.team)
        guard case .topology(let topology) = try node.admin.call(.topology),
            case .topologyReport(let report) = try node.admin.call(.topologyReport(after: nil))
        else { throw GrepvineError.notApplied(.badRequest, "no topology") }
        #expect(node.test.topology?.settings.accounts.count == 1)
        #expect(topology.settings.accounts.isEmpty && report.topology.settings.accounts.isEmpty)
    }
}
