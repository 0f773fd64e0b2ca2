import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport
import Testing

@testable import GrepvineServer

/// A blocking client that exchanges raw bytes with a port.
private final class RawClient {
    let connection: Connection
    private let poller: Poller

    init(_ port: UInt16, tls files: GrepvineTLSConfiguration?) throws {
        let address = try #require(SocketAddress(GrepvineAddress(host: "127.0.0.1", port: port)))
        poller = try Poller()
        connection = try Connection(to: address)
        try poller.add(connection.descriptor, token: 0, interest: .write)
        _ = try poller.wait(timeout: .seconds(120))
        try connection.finishConnecting()
        try poller.modify(connection.descriptor, token: 0, interest: .read)
        if let files { connection.startTLS(try TLSContext(files), host: "127.0.0.1") }
    }

    /// Returns the first bytes of the reply, or an empty string if the connection ends.
    func send(_ text: String) throws -> String {
        connection.input.removeAll()
        connection.output.append(text: text)
        while connection.input.isEmpty {
            _ = connection.flush()
            try #require(try poller.wait(timeout: .seconds(120)) > 0, "no reply for two minutes")
            switch connection.fill() {
            case .read, .wouldBlock: continue
            case .closed, .failed, .full: return ""
            }
        }
        return String(decoding: connection.input.bytes, as: UTF8.self)
    }
}

@Suite("A node with certificates", .serialized, .timeLimit(.minutes(5)))
final class ServerTLSTests {
    private let directory = CertificateDirectory(
        "/tmp/grepvine-tls-\(UInt64.random(in: 0...(.max)))")
    private var running: [(server: GrepvineServer, thread: WorkerThread)] = []
    private var admin: GrepvineTLSConfiguration { .client(directory: directory.path) }

    init() throws { try directory.create() }

    deinit {
        for node in running { node.server.stop() }
        for node in running { node.thread.join() }
        directory.remove()
    }

    private func make(_ change: (inout GrepvineServerConfiguration) -> Void) throws
        -> GrepvineServer
    {
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = 0
        configuration.httpPort = 0
        configuration.node.name = "n\(running.count)"
        configuration.tls = .node(directory: directory.path)
        change(&configuration)
        return try GrepvineServer(configuration, log: LogWriter(node: "test", minimum: .error))
    }

    private func start(_ change: (inout GrepvineServerConfiguration) -> Void = { _ in }) throws
        -> GrepvineServer
    {
        let server = try make(change)
        running.append((server, try server.start()))
        return server
    }

    private func eventually(_ condition: () throws -> Bool) async throws {
        for _ in 0..<2400 {
            if try condition() { return }
            try await Task.sleep(for: .milliseconds(50))
        }
        Issue.record("the condition did not hold within 120 seconds")
    }

    @Test("plaintext is refused on every port with an error in its protocol, and has no effect")
    func plaintext() async throws {
        let server = try start { $0.requiresAuthentication = false }
        try await server.whenReady()
        let redis = try RawClient(server.respPort, tls: nil)
        #expect(try redis.send("SET k v\r\n") == "-ERR this port requires TLS\r\n")
        #expect(try redis.send("SET k v\r\n") == "")
        let http = try RawClient(server.httpPort, tls: nil).send("GET /metrics HTTP/1.1\r\n\r\n")
        #expect(http.hasPrefix("HTTP/1.1 400"))
        #expect(try RawClient(server.address.port, tls: nil).send("x").contains("requires TLS"))
        #expect(try RawClient(server.respPort, tls: admin).send("GET k\r\n") == "$-1\r\n")
    }

    @Test("by default certificates also turn on authentication and the check of members")
    func defaults() throws {
        let node = try make { _ in }.configuration.node
        #expect(node.requiresAuthentication && node.requiresNodeCertificates)
        let rolling = try make { $0.tlsMode = .prefer }.configuration.node
        #expect(!rolling.requiresAuthentication && !rolling.requiresNodeCertificates)
    }

    @Test(
        "nodes in neighbouring modes replicate to one another",
        arguments: [[nil, .accept], [.accept, .prefer], [.prefer, .require]] as [[NodeTLSMode?]])
    func rollingRestart(_ modes: [NodeTLSMode?]) async throws {
        let placeholder = [GrepvineAddress(host: "127.0.0.1", port: 1)]
        for mode in modes {
            _ = try start {
                $0.tlsMode = mode
                if mode == nil { $0.tls = nil }
                $0.node.seeds = running.first.map { [$0.server.address] } ?? placeholder
                $0.node.expectedNodes = 2
                $0.node.replicas = 2
                $0.node.writeConsistency = .all
                $0.node.use(gossipPreset: "local")
            }
        }
        for node in running { try await node.server.whenReady() }
        let plain = try RawClient(running[0].server.respPort, tls: nil)
        try await eventually { try plain.send("SET k v\r\n") == "+OK\r\n" }
        let secure = try RawClient(running[1].server.respPort, tls: admin)
        try await eventually { try secure.send("GET k\r\n") == "$1\r\nv\r\n" }
    }

    @Test("changed files are used without a restart, and unusable ones are ignored")
    func reload() async throws {
        let server = try start()
        let open = try RawClient(server.respPort, tls: admin)
        #expect(try open.send("PING\r\n") == "+PONG\r\n")
        func expiry() throws -> Int64? {
            let client = try RawClient(server.respPort, tls: admin)
            #expect(try client.send("PING\r\n") == "+PONG\r\n")
            return client.connection.peerCertificateExpiry
        }
        let first = try expiry()
        try directory.write(CertificateAuthority().issue("node", hosts: ["127.0.0.1"]), as: "node")
        try await eventually {
            try RawClient(server.httpPort, tls: admin).send(
                Self.scrape, findsMetric: "tls_files_usable 0")
        }
        #expect(try expiry() == first)
        try directory.renew(lifetime: .seconds(86_400))
        try await eventually { try expiry() != first }
        #expect(try open.send("PING\r\n") == "+PONG\r\n")
    }

    private static let scrape = "GET /metrics HTTP/1.1\r\nhost: n\r\nconnection: close\r\n\r\n"

    @Test("a client above the connection limit gets its error over TLS")
    func connectionLimit() throws {
        let server = try start { $0.maxConnections = 1 }
        let first = try RawClient(server.respPort, tls: admin)
        #expect(try first.send("PING\r\n") == "+PONG\r\n")
        let second = try RawClient(server.respPort, tls: admin)
        #expect(try second.send("PING\r\n") == "-ERR max number of clients reached\r\n")
        #expect(try first.send("PING\r\n") == "+PONG\r\n")
    }

    @Test("a handshake that does not finish is closed", arguments: ["", "\u{16}\u{3}\u{1}"])
    func handshakeTimeout(_ sent: String) throws {
        let server = try start { $0.clientTimeout = .milliseconds(100) }
        #expect(try RawClient(server.respPort, tls: nil).send(sent) == "")
    }

    @Test("beyond loopback a node needs TLS, authentication and encrypted gossip")
    func safeByDefault() throws {
        var secure = GrepvineServerConfiguration()
        secure.listenHost = "0.0.0.0"
        secure.advertisedHost = "127.0.0.1"
        secure.tls = .node(directory: directory.path)
        secure.gossipKeys = [.random()]
        #expect(try secure.loadCertificates() != nil)
        let weakenings: [(inout GrepvineServerConfiguration) -> Void] = [
            { $0.tls = nil },
            {
                $0.tlsMode = .prefer
                $0.requiresAuthentication = true
            },
            { $0.requiresAuthentication = false }, { $0.gossipKeys = [] },
            { $0.gossipEncryption = .prefer },
        ]
        for weaken in weakenings {
            var weak = secure
            weaken(&weak)
            let failure = #expect(throws: GrepvineError.self) { try GrepvineServer(weak) }
            #expect(failure?.message.contains("allowsInsecure") == true)
            weak.allowsInsecure = true
            _ = try weak.loadCertificates()
        }
    }

    @Test("a wrong certificate stops the node from starting, even with --insecure")
    func wrongFiles() {
        let mistakes: [(inout GrepvineServerConfiguration) -> Void] = [
            { $0.tls = .node(directory: "/nonexistent") }, { $0.tls = self.admin },
            { $0.tlsNodeName = "member" }, { $0.advertisedHost = "elsewhere" },
            {
                $0.tls = nil
                $0.tlsMode = .require
            },
        ]
        for mistake in mistakes {
            #expect(throws: (any Error).self) {
                try self.make {
                    $0.allowsInsecure = true
                    mistake(&$0)
                }
            }
        }
    }
}

extension RawClient {
    /// Reads until the connection ends, and returns whether `line` was among the reply.
    func send(_ text: String, findsMetric line: String) throws -> Bool {
        var reply = try send(text)
        while case let more = try send(""), !more.isEmpty { reply += more }
        return reply.contains("grepvine_\(line)\n")
    }
}
