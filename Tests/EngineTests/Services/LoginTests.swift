import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Logins and changes of users")
struct LoginTests {
    private let cluster = ThreeNodeCluster { $0.requiresAuthentication = true }
    private let request = RequestID(session: 5, number: 1)

    /// Lets the members report that they can vote.
    init() { cluster.run(for: .milliseconds(300)) }

    private func open(_ user: String? = nil, at index: Int = 0, session: UInt64 = 5) -> Caller {
        let origin = ConnectionOrigin(
            address: "10.0.0.1:1", certificate: user.map(CertificateIdentity.user))
        return cluster.nodes[index].node.openCaller(origin, session: session)
    }

    /// Runs the cluster until the node at `index` replies, and returns the reply and the delay.
    private func reply(at index: Int = 0) throws -> (response: Response, delay: Duration) {
        let test = cluster.nodes[index]
        for step in 0..<200 {
            while !test.effects.isEmpty {
                let effect = test.node.effects.removeFirst()
                if case .reply(let response, _) = effect {
                    return (response, .milliseconds(50) * step)
                }
                _ = test.search(effect)
            }
            _ = cluster.exchange()
            cluster.advance(.milliseconds(50))
        }
        throw GrepvineError.notApplied(.timedOut, "the node did not reply")
    }

    @discardableResult
    private func submit(_ change: AccessRequest, by caller: Caller? = nil, at index: Int = 0)
        throws -> AccessReport
    {
        let caller = caller ?? open("admin", at: index)
        cluster.nodes[index].node.submit(change, by: caller, request) { _ in true }
        switch try reply(at: index).response {
        case .access(let report): return report
        case .failure(let failure): throw failure
        default: throw GrepvineError.notApplied(.badRequest, "unexpected response")
        }
    }

    private func setUser(_ name: String, _ rules: String...) throws {
        try submit(.setUser(name: name, rules: rules, mustBeNew: false))
    }

    private func logIn(_ user: String?, _ secret: String, at index: Int = 0) throws -> Caller {
        var caller = open(at: index)
        let credentials = Credentials(user: user, secret: Array(secret.utf8))
        if cluster.nodes[index].node.logIn(&caller, credentials, request) == .pending,
            case .access = try reply(at: index).response
        {
            _ = cluster.nodes[index].node.completeLogin(&caller)
        }
        return caller
    }

    private func isValid(_ caller: Caller, at index: Int = 0) -> Bool {
        var caller = caller
        return cluster.nodes[index].node.access.revalidate(
            &caller, cluster.nodes[index].node.context)
    }

    @Test("a password works on every node until it is removed, and is not stored")
    func password() throws {
        try setUser("ann", "on", ">first", ">second", ">first")
        #expect(cluster.nodes[2].node.access.user(named: "ann")?.passwords.count == 2)
        #expect(try logIn("ann", "first", at: 2).isAuthenticated)
        #expect(try !logIn("ann", "third", at: 2).isAuthenticated)
        #expect(cluster.nodes[2].topology?.settings.accounts["ann"]?.contains("first") == false)
        try setUser("ann", "<first")
        #expect(try !logIn("ann", "first", at: 2).isAuthenticated)
        #expect(try logIn("ann", "second", at: 2).isAuthenticated)
    }

    @Test("nopass and unknown certificates open nothing where authentication is required")
    func closedByDefault() throws {
        try setUser("default", "on", "nopass")
        #expect(!open().isAuthenticated && !open("stranger").isAuthenticated)
        #expect(try !logIn(nil, "anything").isAuthenticated)
        #expect(open("admin").isUnrestricted)
    }

    @Test("a token ends with its lifetime or its revocation, on open connections too (U2)")
    func token() throws {
        let short = try submit(.createToken(rules: [], lifetime: .seconds(3), comment: ""))
        let long = try submit(.createToken(rules: [], lifetime: nil, comment: ""))
        let callers = [try logIn(nil, short.token, at: 1), try logIn("default", long.token, at: 1)]
        #expect(callers.map(\.isAuthenticated) == [true, true])
        #expect(try !logIn(nil, long.token + "0", at: 1).isAuthenticated)
        cluster.advance(.seconds(3))
        #expect(callers.map { isValid($0, at: 1) } == [false, true])
        #expect(try submit(.revokeToken(id: long.tokens[0].name)).unconfirmed == [])
        #expect(!isValid(callers[1], at: 1))
    }

    @Test("a new user of the same name does not inherit connections")
    func generation() throws {
        try setUser("ann", "on")
        let caller = open("ann")
        #expect(caller.isAuthenticated)
        try submit(.deleteUsers(["ann"]))
        try setUser("ann", "on")
        #expect(!isValid(caller))
    }

    @Test("a node that is cut off is named, and its revoked users can change nothing (U3)")
    func cutOff() throws {
        try setUser("boss", "on", "+@all")
        let boss = open("boss", at: 2)
        cluster.isolated = [2]
        #expect(try submit(.deleteUsers(["boss"])).unconfirmed == ["n3"])
        cluster.isolated = []
        let change = AccessRequest.setUser(name: "heir", rules: ["on"], mustBeNew: true)
        #expect(throws: GrepvineError.self) { try submit(change, by: boss, at: 2) }
        #expect(cluster.nodes[2].node.access.user(named: "boss") == nil)
        #expect(cluster.nodes.allSatisfy { $0.node.access.user(named: "heir") == nil })
    }

    @Test("failed logins are answered ever more slowly, and so is a right password among them")
    func throttle() throws {
        try setUser("ann", "on", ">right")
        #expect(try logIn("ann", "right").isAuthenticated)
        var caller = open()
        func attempt(_ password: String) -> LoginResult {
            let credentials = Credentials(user: "ann", secret: Array(password.utf8))
            return cluster.nodes[0].node.logIn(&caller, credentials, request)
        }
        #expect(attempt("right") == .accepted)
        let delays = try (0..<4).map { _ in
            _ = attempt("wrong")
            return try reply().delay
        }
        #expect(delays[0] > .zero && delays[3] > delays[0])
        #expect(attempt("wrong") == .pending)
        for effect in cluster.nodes[0].effects { _ = cluster.nodes[0].search(effect) }
        #expect(attempt("right") == .pending)
        #expect((0..<40).count { attempt("guess \($0)") == .pending } == 30)
    }

    @Test("connections and requests are limited for each user")
    func limits() throws {
        try setUser("ann", "on", "+@all", "maxconnections=1", "maxrps=2")
        var caller = open("ann", session: 1)
        #expect(!open("ann", session: 2).isAuthenticated)
        func attempt() -> AccessDenial? {
            cluster.nodes[0].node.authorize(&caller, Operation(.info))
        }
        #expect([attempt(), attempt(), attempt()] == [nil, nil, .rateLimited(2)])
        cluster.advance(.milliseconds(500))
        #expect([attempt(), attempt()] == [nil, .rateLimited(2)])
        cluster.nodes[0].node.handle(.sessionClosed(1), at: cluster.nodes[0].now)
        #expect(open("ann", session: 2).isAuthenticated)
    }
}
