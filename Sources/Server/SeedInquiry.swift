import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Diagnoses why seeds do not respond to gossip, by connecting to each over TCP as a client. Run it
/// on its own thread, because each attempt can block until its timeout.
struct SeedInquiry {
    let cluster: String
    /// The ID of the local node.
    let node: NodeID

    /// Maximum number of seeds checked in one run.
    static let most = 8
    private static let patience = Duration.seconds(2)
    private static let stranger = "accepts connections but is not a grepvine node"

    func findings(_ seeds: [Address]) -> [SeedFinding] {
        seeds.prefix(Self.most).map { SeedFinding(seed: $0, text: finding($0)) }
    }

    private func finding(_ seed: Address) -> String {
        do throws(SocketError) {
            guard let address = try Resolver.resolve(seed).first else { return "host name cannot be resolved" }
            return try call(address)
        } catch {
            return error.operation == .resolve ? "host name cannot be resolved" : error.reason
        }
    }

    private func call(_ address: SocketAddress) throws(SocketError) -> String {
        let connection = try Connection(to: address, inputLimit: 64 << 10)
        let poller = try Poller(capacity: 1)
        try poller.add(connection.descriptor, token: 0, interest: .write)
        if connection.isConnecting {
            guard try poller.wait(timeout: Self.patience) > 0 else { return "connection timed out" }
            try connection.finishConnecting()
        }
        let hello = Hello(role: .client, cluster: "", name: "seed check")
        connection.output.appendFrame(
            FrameHeader(kind: FrameKind.hello.rawValue, requestID: 1), body: hello.encoded())
        _ = connection.flush()
        try poller.modify(connection.descriptor, token: 0, interest: .read)
        let end = SystemClock.instant() + Self.patience
        while try poller.wait(timeout: end - SystemClock.instant()) > 0 {
            guard case .read = connection.fill() else { return Self.stranger }
            if let text = judged(connection.input) { return text }
        }
        return "accepts connections but does not reply: another service, or a paused node"
    }

    /// Returns the diagnosis for the seed's handshake reply, or nil if the reply is still
    /// incomplete.
    private func judged(_ input: borrowing IOBuffer) -> String? {
        let bytes = UnsafeRawBufferPointer(input.readable)
        switch FrameDecoder(limit: 64 << 10).decode(bytes) {
        case .needMore: return nil
        case .invalid: return Self.stranger
        case .frame(let header, let body, _):
            guard header.kind == FrameKind.welcome.rawValue,
                let welcome = try? Welcome(decoding: body)
            else { return Self.stranger }
            if welcome.node == node { return "is this node itself" }
            return welcome.cluster == cluster
                ? "reachable over TCP but not over UDP: check firewalls and gossip"
                    + " keys, or try --gossip-packet-size 1200 if large packets are dropped"
                : "belongs to cluster \"\(welcome.cluster)\""
        }
    }
}
