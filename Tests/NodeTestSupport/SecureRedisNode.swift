import GrepvineDistCore
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore

/// A single node that requires authentication, with the Redis connection of its administrator.
final class SecureRedisNode {
    let test = TestNode { $0.requiresAuthentication = true }
    private(set) lazy var admin = connect(certificate: "admin")
    private var lastSession: UInt64 = 0

    /// Opens a connection, which is logged in if a certificate names its user.
    func connect(certificate user: String? = nil) -> TestRedisClient {
        lastSession += 1
        let client = TestRedisClient(test, id: lastSession)
        client.session.origin.certificate = user.map(CertificateIdentity.user)
        return client
    }

    /// Creates the user `u` with these rules, and returns a connection of it.
    func user(_ rules: String) -> TestRedisClient {
        let reply = admin.run("ACL SETUSER u on " + rules)
        precondition(reply == "+OK\r\n", reply)
        return connect(certificate: "u")
    }

    /// Submits a request as the administrator and waits for its report.
    func submit(_ request: AccessRequest) throws -> AccessReport {
        _ = admin.run("PING")
        test.node.submit(request, by: admin.session.caller, RequestID(session: 0, number: 0)) {
            RedisCommandNames.contains($0)
        }
        for _ in 0..<100 {
            while !test.effects.isEmpty {
                let effect = test.node.effects.removeFirst()
                if case .reply(.access(let report), _) = effect { return report }
                if case .reply(.failure(let failure), _) = effect { throw failure }
                _ = test.search(effect)
            }
            test.advance(.milliseconds(50))
        }
        throw GrepvineError.notApplied(.timedOut, "the node did not reply")
    }
}

extension TestRedisClient {
    /// Sends space-separated commands as one pipeline, and lets time pass until all are answered.
    func run(_ lines: String...) -> String {
        var reply = send(lines.flatMap { Self.command($0.split(separator: " ").map(String.init)) })
        for _ in 0..<200 where (unread > 0 || !session.isIdle) && !session.isClosing {
            test.advance(.milliseconds(50))
            reply += proceed()
        }
        return reply
    }

    /// Applies the current users to the connection. Returns false if it must be closed.
    func revalidate() -> Bool { session.revalidate(node: test.node) }
}
