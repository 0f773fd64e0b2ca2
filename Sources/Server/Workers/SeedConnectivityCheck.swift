import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport

/// Diagnoses why seeds do not respond to gossip, by connecting to each over TCP as a client. Run it
/// on its own thread, because each attempt can block until its timeout.
struct SeedConnectivityCheck {
    let cluster: String
    /// The ID of the local node.
    let node: NodeID
    var certificates: NodeCertificates?

    /// Maximum number of seeds checked in one run.
    static let maxSeeds = 8
    /// Maximum number of addresses checked for one seed. A name can stand for a whole cluster.
    private static let maxAddresses = 8
    private static let timeout = Duration.seconds(2)
    private static let notGrepvine = "accepts connections but is not a grepvine node"

    func findings(_ seeds: [GrepvineAddress]) -> [SeedDiagnosis] {
        seeds.prefix(Self.maxSeeds).map { SeedDiagnosis(seed: $0, text: diagnose($0)) }
    }

    /// Returns the finding for each address of the seed, or the one that all have in common.
    private func diagnose(_ seed: GrepvineAddress) -> String {
        guard let addresses = try? Resolver.resolve(seed).prefix(Self.maxAddresses),
            !addresses.isEmpty
        else { return "host name cannot be resolved" }
        let findings = addresses.map { address in
            do throws(SocketError) {
                return try handshake(address, host: seed.host)
            } catch {
                return error.reason
            }
        }
        guard Set(findings).count > 1 else { return findings[0] }
        return zip(addresses, findings).map { "\($0) \($1)" }.joined(separator: ", and ")
    }

    private func handshake(_ address: SocketAddress, host: String) throws(SocketError) -> String {
        let connection = try Connection(to: address, inputLimit: 64 << 10)
        certificates?.secure(connection, toNodeAt: host)
        let poller = try Poller(capacity: 1)
        try poller.add(connection.descriptor, token: 0, interest: .write)
        if connection.isConnecting {
            guard try poller.wait(timeout: Self.timeout) > 0 else { return "connection timed out" }
            try connection.finishConnecting()
        }
        let hello = HandshakeHello(role: .client, cluster: "", name: "seed check")
        connection.output.appendFrame(
            FrameHeader(kind: FrameKind.hello.rawValue, requestID: 1), body: hello.encoded())
        _ = connection.flush()
        try poller.modify(connection.descriptor, token: 0, interest: .read)
        let deadline = SystemClock.instant() + Self.timeout
        while try poller.wait(timeout: deadline - SystemClock.instant()) > 0 {
            switch connection.fill() {
            case .read, .wouldBlock: _ = connection.flush()
            case .full, .closed, .failed:
                return connection.tlsFailure.map { "TLS failed: \($0)" } ?? Self.notGrepvine
            }
            if let text = interpretReply(connection.input) { return text }
        }
        return "accepts connections but does not reply: another service, or a paused node"
    }

    /// Returns the diagnosis for the seed's handshake reply, or nil if the reply is still
    /// incomplete.
    private func interpretReply(_ input: borrowing IOBuffer) -> String? {
        let bytes = UnsafeRawBufferPointer(input.readable)
        switch FrameDecoder(limit: 64 << 10).decode(bytes) {
        case .needMore: return nil
        case .invalid: return Self.notGrepvine
        case .frame(let header, let body, _):
            if header.kind == FrameKind.rejected.rawValue,
                let rejection = try? GrepvineError(decoding: body)
            {
                return "rejects this node: \(rejection.message)"
            }
            guard header.kind == FrameKind.welcome.rawValue,
                let welcome = try? HandshakeWelcome(decoding: body)
            else { return Self.notGrepvine }
            if welcome.node == node { return "is this node itself" }
            guard ProtocolVersion.betweenNodes.contains(welcome.protocolVersion) else {
                return "runs an earlier release: \(ProtocolVersion.upgradeAdvice)"
            }
            return welcome.cluster == cluster
                ? "reachable over TCP but not over UDP: check firewalls and gossip"
                    + " keys, or try --gossip-packet-size 1200 if large packets are dropped"
                : "belongs to cluster \"\(welcome.cluster)\""
        }
    }
}
