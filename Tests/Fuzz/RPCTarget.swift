import GrepvineDistCore
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Sends frames of a client or a peer to the first of three nodes. A part is a frame's kind, its
/// 64-bit request ID and its body; the target adds the rest of the header and the checksum.
final class RPCTarget: FuzzTarget {
    private static let peer: UInt8 = 1
    private static let noHandshake: UInt8 = 2
    /// The node requires a login, or a node certificate from a peer.
    private static let secure: UInt8 = 4
    /// With `secure`, the connection has the certificate of a user who may use only some keys.
    private static let restricted: UInt8 = 8

    /// First bytes of parts that are not plain frames.
    private enum Step: UInt8 {
        case rawBytes = 252
        case compressedFrame = 253
        /// A Redis command, so that the node has requests to which a peer can reply.
        case command = 254
        case passTime = 255
    }

    private let cluster: FuzzCluster
    private let redis: TestRedisClient
    private var session: RPCSession
    private var input = IOBuffer()
    private var output = IOBuffer()
    private var test: TestNode { cluster.test }

    private init(_ input: FuzzInput) {
        cluster = .shared(FuzzCluster.Shape(hasThreeNodes: true, isSecure: input.has(Self.secure)))
        redis = cluster.connect()
        session = RPCSession(id: cluster.nextSession(), address: "fuzz")
        if input.has(Self.restricted) { session.origin.certificate = .user(FuzzCluster.user) }
    }

    static func run(_ input: FuzzInput) {
        let target = RPCTarget(input)
        if !input.has(noHandshake) { target.perform(hello(isPeer: input.has(peer))) }
        for part in input.parts { target.perform(part) }
        target.cluster.exchange()
        target.deliverReplies()
        target.cluster.close(target.session.id)
        target.cluster.close(target.redis.session.id)
    }

    private static func hello(isPeer: Bool, token: String? = nil) -> [UInt8] {
        var hello =
            isPeer
            ? HandshakeHello(
                role: .node, cluster: "grepvine", clusterID: NodeID(high: 9, low: 9),
                node: NodeID(high: 2, low: 1), bootEpoch: 7, name: "n2")
            : HandshakeHello(role: .client, cluster: "", name: "fuzz")
        hello.credentials = token.map { Credentials(secret: Array($0.utf8)) }
        return part(FrameKind.hello.rawValue, 1, hello.encoded())
    }

    private static func part(_ kind: UInt8, _ id: UInt64, _ body: [UInt8]) -> [UInt8] {
        var writer = ByteWriter()
        writer.write(kind)
        writer.write(id)
        return writer.bytes + body
    }

    private func perform(_ part: [UInt8]) {
        guard let first = part.first else { return }
        let rest = Array(part.dropFirst())
        switch Step(rawValue: first) {
        case .rawBytes: input.append(rest)
        case .compressedFrame: appendFrame(rest, flags: .compressed)
        case .command: _ = redis.send(RESPTarget.command(words: rest))
        case .passTime: cluster.advance(.milliseconds(300))
        case nil: appendFrame(part, flags: [])
        }
        let test = test
        // A reply can let the session continue, as after a login.
        for _ in 0..<2 {
            session.receive(&input, node: test.node, output: &output)
            deliverReplies()
        }
    }

    private func appendFrame(_ part: [UInt8], flags: FrameFlags) {
        var reader = ByteReader(part[...])
        guard let kind = reader.readUInt8(), let id = reader.readUInt64() else { return }
        let header = FrameHeader(
            kind: kind, requestID: id, epoch: test.topology?.epoch ?? 0, flags: flags)
        input.appendFrame(header, body: Array(part.dropFirst(9)))
    }

    private func deliverReplies() {
        let test = test
        while !test.node.effects.isEmpty {
            let effects = test.node.effects
            test.node.effects = []
            for effect in effects where !test.search(effect) {
                guard case .reply(let response, let id) = effect, id.session == session.id
                else { continue }
                session.deliver(response, id.number, node: test.node, output: &output)
            }
        }
        output.removeAll()
    }

    static var seeds: [[UInt8]] {
        let key = GrepvineKey("a")
        var followed = ChangeQuery()
        followed.start = .existing
        followed.grep = GrepQuery("a+")
        var resumed = ChangeQuery()
        resumed.start = .cursor("AAAA")
        resumed.includesValues = true
        var projected = GrepQuery("")
        projected.fields = ["a"]
        projected.timeField = "t"
        projected.order = .newestFirst
        let commands = ["HSET a f 1", "LPUSH b x"].map {
            ArgumentVector($0.words.map { Array($0.utf8) })
        }
        let requests: [Request] = [
            .grep(projected), .commands(commands, isTransaction: true),
            .commands([commands[0]], isTransaction: false), .trackedGet(key),
            .subscription(.open(names: ["a*"], arePatterns: true)), .subscription(.next(stream: 1)),
            .subscription(.close(stream: 1)), .invalidations(after: 0),
            .changes(ChangeQuery()), .changes(followed), .changes(resumed), .changesNext(stream: 1),
            .changesCancel(stream: 1), .statistics(StatisticsQuery(prefix: [97])),
            .get(key, nil), .set(key, value: [49], .text, .after(.seconds(1)), .all),
            .delete(key, nil), .expire(key, .never, nil), .flush, .grep(GrepQuery("a+")),
            .atomic(key, .increment(by: [49], creatingWithMilliseconds: [57])),
            .atomic(key, AtomicCommand([Array("incrby".utf8), [49]])), .grepNext(stream: 1),
            .grepCancel(stream: 1), .topology, .members, .explain(key), .settings, .keyring(.list),
            .health, .topologyChange(.leave(["n3"])), .topologyReport(after: .join),
            .topologyChange(.set(name: "replicas", value: "2")), .stopCheck(["n2"]),
            .job(.list), .job(.create(.grep(GrepJob(GrepQuery("a"), .delete)), id: "j")),
            .access(.list), .access(.setUser(name: "u", rules: ["on", "~a*"], mustBeNew: false)),
            .access(.createToken(rules: ["+get"], lifetime: .seconds(1), comment: "c")),
        ]
        let record = Record(
            key: key, version: GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 8),
            value: [49]
        ).encoded()
        let parts =
            requests.map { part(FrameKind.request.rawValue, 2, $0.encoded()) }
            + [part(FrameKind.write.rawValue, 2, WriteMessage.encoded(with: record))]
        let blank = PeerMessageKind.allCases.map {
            part($0.rawValue, 1, [UInt8](repeating: 0, count: 24))
        }
        var seeds = blank.map { FuzzInput.seed(peer, [$0]) }
        for mode in [0, secure, secure | restricted] {
            seeds += parts.map { FuzzInput.seed(mode, [$0]) }
            seeds += [true, false].map { FuzzInput.seed(mode | noHandshake, [hello(isPeer: $0)]) }
        }
        let login = hello(isPeer: false, token: FuzzCluster.token)
        return seeds + [FuzzInput.seed(secure | noHandshake, [login, parts[0]])] + recordedTraffic()
    }

    /// Runs a cluster and returns the first frames of each kind that its nodes exchange.
    private static func recordedTraffic() -> [[UInt8]] {
        var seeds: [[UInt8]] = []
        var counts: [UInt8: Int] = [:]
        let commands = [
            "SET a 1", "GET a", "INCR a", "INCR b", "MSET a 1 b 2", "KEYS *", "GREP a", "FLUSHALL",
            "PUBLISH a b", "PUBSUB CHANNELS", "HGET a f", "TTL a", "LPUSH a x", "BLPOP a b 1",
            "DBSIZE",
        ]
        for command in commands {
            let cluster = ThreeNodeCluster()
            // A change of a long list travels as a delta.
            if command.hasPrefix("LPUSH") {
                _ = cluster.client.send(RESPTarget.command(words: Array("LPUSH a @0".utf8)))
                _ = cluster.exchange()
            }
            let start = [Step.command.rawValue] + command.utf8
            _ = cluster.client.send(RESPTarget.command(words: Array(command.utf8)))
            // The last cluster runs long enough for repair and tombstone collection.
            for round in 0..<(command == commands.last ? 120 : 6) {
                if round > 5 { cluster.advance(.milliseconds(500)) }
                for frame in relay(in: cluster) where counts[frame[0], default: 0] < 4 {
                    counts[frame[0], default: 0] += 1
                    seeds += [
                        FuzzInput.seed(peer, [start, frame]),
                        FuzzInput.seed(secure | restricted, [frame]),
                    ]
                }
            }
        }
        return seeds
    }

    /// Delivers the frames that wait in the outboxes, and returns them as parts.
    private static func relay(in cluster: ThreeNodeCluster) -> [[UInt8]] {
        var parts: [[UInt8]] = []
        for sender in cluster.nodes {
            for peer in sender.node.peers.all where !peer.outbox.isEmpty {
                let receiver = cluster.nodes[Int(peer.id.high) - 1]
                var frames: [UInt8] = []
                peer.outbox.drain { frames = Array($0) }
                frames.withUnsafeBytes { bytes in
                    var rest = bytes
                    while case .frame(let header, let body, let size) = FrameDecoder().decode(rest)
                    {
                        parts.append(part(header.kind, header.requestID, Array(body)))
                        receiver.node.handle(
                            .frame(header, body: body, from: sender.node.id), at: receiver.now)
                        rest = UnsafeRawBufferPointer(rebasing: rest[size...])
                    }
                }
            }
        }
        return parts
    }

    static let dictionary =
        "eval together incrby hset zadd replicas n1 n2 n3".words + [FuzzCluster.token]
}
