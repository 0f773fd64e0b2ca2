import GrepvineDistCore
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore

/// An RPC connection to a test node. It advances time while it waits for a reply.
final class TestRPCClient {
    typealias Frame = (header: FrameHeader, body: [UInt8])

    let test: TestNode
    private(set) var session: RPCSession
    private var input = IOBuffer()
    private var output = IOBuffer()
    /// The trace context of the frames that are sent.
    var trace = TraceContext.none

    init(_ test: TestNode, certificate: CertificateIdentity? = nil) {
        self.test = test
        session = RPCSession(id: 1 << 32 | test.node.context.nextID(), address: "10.0.0.9:1")
        session.origin.certificate = certificate
    }

    func revalidate() -> Bool { session.revalidate(node: test.node) }

    /// Sends a client's hello and returns the failure if it is rejected.
    @discardableResult
    func logIn(_ credentials: Credentials? = nil) throws -> GrepvineError? {
        var hello = HandshakeHello(role: .client, cluster: "", name: "test")
        hello.credentials = credentials
        return try greet(hello)
    }

    func greet(_ hello: HandshakeHello) throws -> GrepvineError? {
        guard let reply = send(.hello, hello.encoded()).first else { throw Self.silence }
        guard reply.header.kind != FrameKind.welcome.rawValue else { return nil }
        return try reply.body.withUnsafeBytes { try GrepvineError(decoding: $0) }
    }

    func call(_ request: Request, clock: UInt64 = 0) throws -> Response {
        guard let reply = send(.request, request.encoded(), clock: clock).first else {
            throw Self.silence
        }
        return try reply.body.withUnsafeBytes { try Response(decoding: $0) }
    }

    /// Returns the code with which a request fails; nil if it succeeds.
    func failure(of request: Request, clock: UInt64 = 0) throws -> GrepvineError.Code? {
        if case .failure(let failure) = try call(request, clock: clock) {
            failure.code
        } else {
            nil
        }
    }

    func send(
        _ kind: FrameKind, _ body: [UInt8], clock: UInt64 = 0
    ) -> [Frame] {
        let header = FrameHeader(
            kind: kind.rawValue, requestID: 5, epoch: test.topology?.epoch ?? 0, clock: clock,
            trace: trace)
        input.appendFrame(header, body: body)
        for _ in 0..<200 {
            session.receive(&input, node: test.node, output: &output)
            deliver()
            if session.state == .closing || input.isEmpty && session.pendingRequests == 0 { break }
            test.advance(.milliseconds(50))
        }
        session.answered.record(in: &test.node.metrics.operations, at: test.now.instant)
        var frames: [Frame] = []
        while case .frame(let header, let body, let length) = FrameDecoder().decode(
            UnsafeRawBufferPointer(output.readable))
        {
            frames.append((header, Array(body)))
            output.consume(length)
        }
        return frames
    }

    private func deliver() {
        while !test.node.effects.isEmpty {
            let effects = test.node.effects
            test.node.effects = []
            for effect in effects {
                if case .reply(let response, let id) = effect, id.session == session.id {
                    session.deliver(response, id.number, node: test.node, output: &output)
                } else {
                    _ = test.search(effect)
                }
            }
        }
    }

    private static let silence = GrepvineError.notApplied(.disconnected, "the node sent no reply")
}

/// A node that requires authentication, with the keys `team/a` and `other/a`.
final class SecureTestNode {
    let test = TestNode {
        $0.requiresAuthentication = true
        $0.requiresNodeCertificates = true
    }
    let admin: TestRPCClient

    init() throws {
        admin = TestRPCClient(test, certificate: .user("admin"))
        try admin.logIn()
        for (key, value) in [("team/a", "needle ours"), ("other/a", "needle theirs")] {
            _ = try admin.call(.set(GrepvineKey(key), value: Array(value.utf8), .text, .never, nil))
        }
    }

    @discardableResult
    func change(_ request: AccessRequest) throws -> AccessReport {
        switch try admin.call(.access(request)) {
        case .access(let report): return report
        case let other: throw GrepvineError.notApplied(.badRequest, "unexpected response \(other)")
        }
    }

    func token(_ rules: [String], lifetime: Duration? = nil) throws -> String {
        try change(.createToken(rules: rules, lifetime: lifetime, comment: "")).token
    }

    /// Returns a connection that has logged in with a new token.
    func client(_ rules: [String]) throws -> TestRPCClient {
        let client = TestRPCClient(test)
        if let failure = try client.logIn(Credentials(secret: Array(token(rules).utf8))) {
            throw failure
        }
        return client
    }

    /// Returns a token of each kind that must be refused: wrong, expired and revoked.
    func invalidTokens() throws -> [String] {
        let rules = Role.admin.rules()
        let wrong = try token(rules).dropLast() + "x"
        let revoked = try token(rules)
        let expired = try token(rules, lifetime: .seconds(1))
        try change(.revokeToken(id: revoked))
        test.advance(.seconds(2))
        return [String(wrong), expired, revoked]
    }

    func text(of key: GrepvineKey) throws -> String? {
        guard case .entry(let entry?) = try admin.call(.get(key, nil)) else { return nil }
        return String(decoding: entry.value, as: UTF8.self)
    }
}
