import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Why a seed does not answer gossip: it is called over TCP, as a client would. Belongs on a thread
/// of its own, because every call may take its whole patience.
struct SeedInquiry {
    let cluster: String
    /// The node that asks.
    let node: NodeID

    /// More seeds are not looked at each time.
    static let most = 8
    private static let patience = Duration.seconds(2)
    private static let stranger = "answers, but is no grepvine node"

    func findings(_ seeds: [Address]) -> [SeedFinding] {
        seeds.prefix(Self.most).map { SeedFinding(seed: $0, text: finding($0)) }
    }

    private func finding(_ seed: Address) -> String {
        do throws(SocketError) {
            guard let address = try Resolver.resolve(seed).first else { return "name not known" }
            return try call(address)
        } catch {
            return error.operation == .resolve ? "name not known" : error.reason
        }
    }

    private func call(_ address: SocketAddress) throws(SocketError) -> String {
        let connection = try Connection(to: address, inputLimit: 64 << 10)
        let poller = try Poller(capacity: 1)
        try poller.add(connection.descriptor, token: 0, interest: .write)
        if connection.isConnecting {
            guard try poller.wait(timeout: Self.patience) > 0 else { return "does not answer" }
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
        return "takes connections and says nothing: another service, or a node that stands still"
    }

    /// Nil until a whole answer is there.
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
                ? "answers over TCP and not over UDP: look at firewalls and gossip keys; where"
                    + " large packets are lost, --gossip-packet-size 1200 helps"
                : "belongs to cluster \"\(welcome.cluster)\""
        }
    }
}
