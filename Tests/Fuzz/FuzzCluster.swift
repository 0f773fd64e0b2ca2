import GrepvineDistCore
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

/// The nodes that serve a target's connections. Creating a node takes far longer than running an
/// input, so consecutive inputs share them.
final class FuzzCluster {
    struct Shape: Hashable {
        var hasThreeNodes = false
        var respMode = NodeConfiguration.RESPMode.proxy
        /// Whether clients must log in, as the restricted user or with the restricted token.
        var isSecure = false
        var hasSmallChunks = false
    }

    static let user = "ann"
    static let token = "gvt_0123456789abcdef_secret"
    private static let maxInputs = 200
    /// libFuzzer calls the targets on one thread.
    private nonisolated(unsafe) static var current: [Shape: FuzzCluster] = [:]

    /// The node that receives the input.
    let test: TestNode
    private let cluster: ThreeNodeCluster?
    private var inputs = 0
    private var lastSession: UInt64 = 100

    /// Returns the nodes for one input.
    static func shared(_ shape: Shape) -> FuzzCluster {
        let cluster =
            current[shape].flatMap { $0.inputs < maxInputs ? $0 : nil } ?? FuzzCluster(shape)
        current[shape] = cluster
        cluster.inputs += 1
        return cluster
    }

    private init(_ shape: Shape) {
        let configure = { (configuration: inout NodeConfiguration) in
            configuration.respMode = shape.respMode
            configuration.requiresAuthentication = shape.isSecure
            configuration.requiresNodeCertificates = shape.isSecure
            // Without a low limit, one SETRANGE or SETBIT takes as long as hundreds of inputs.
            configuration.limits.maxValueSize = 256 << 10
            if shape.hasSmallChunks { configuration.limits.chunkSize = CommandSequence.chunkSize }
        }
        cluster = shape.hasThreeNodes ? ThreeNodeCluster(owners: 3, configure) : nil
        test = cluster?.nodes[0] ?? TestNode(id: NodeID(high: 1, low: 1), configure)
        if shape.isSecure { (cluster?.nodes ?? [test]).forEach(Self.addAccounts) }
    }

    private static func addAccounts(to test: TestNode) {
        guard let old = test.topology else { preconditionFailure("the node has no topology") }
        var draft = TopologyDraft(old)
        for name in [user, Account.tokenPrefix + "0123456789abcdef"] {
            var account = Account(name: name)
            for rule in "on +@all -@admin ~a* %R~b* &a* maxgreps=2".words {
                do { try account.apply(rule) { _ in true } } catch { preconditionFailure(rule) }
            }
            if account.isToken { account.secretDigest = SHA256.digest(of: Array(token.utf8)) }
            draft.settings.accounts[name] = account.encoded
        }
        test.change { $0.access.adopt(draft.build(), after: old, $0.context, $0.replica) }
    }

    func nextSession() -> UInt64 {
        lastSession += 1
        return lastSession
    }

    /// Opens a Redis connection, which presents the restricted user's certificate if `asUser`.
    func connect(asUser: Bool = false) -> TestRedisClient {
        let client = TestRedisClient(test, id: nextSession())
        if asUser { client.session.origin.certificate = .user(Self.user) }
        return client
    }

    /// Closes a connection and discards what the nodes still have to say about it.
    func close(_ session: UInt64) {
        test.node.handle(.sessionClosed(session), at: test.now)
        exchange()
        for node in cluster?.nodes ?? [test] { node.node.effects = [] }
    }

    func exchange() { _ = cluster?.exchange() }

    func advance(_ time: Duration) {
        exchange()
        for node in cluster?.nodes ?? [test] { node.advance(time) }
    }
}
