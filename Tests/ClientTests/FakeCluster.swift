import Grepvine
import GrepvineTransport
import TestSupport

/// A set of scripted nodes that share one topology.
struct FakeCluster {
    let nodes: [FakeNode]

    /// Starts `count` nodes. By default, each replies to reads with its name and accepts writes.
    init(_ count: Int, replicas: Int = 1, host: String = FakeNode.unusedHost()) throws {
        nodes = try (1...count).map { try FakeNode($0, host: host) }
        let topology = topology(epoch: 1, replicas: replicas)
        for node in nodes { node.onRequest(Self.script(node, topology)) }
    }

    var seeds: [GrepvineAddress] { nodes.map(\.address) }

    /// Returns a topology that assigns partition p to nodes p + shift, p + shift + 1, … modulo the
    /// node count.
    func topology(epoch: UInt64, replicas: Int = 1, shift: Int = 0) -> Topology {
        let table = (0..<Partition.count).flatMap { partition in
            (0..<replicas).map { UInt16((partition + $0 + shift) % nodes.count) }
        }
        let topology = Topology(
            cluster: "vines", clusterID: NodeID(high: 9, low: 9), epoch: epoch,
            replicas: replicas, members: nodes.map(\.member), ownerTable: table)
        guard let topology else { preconditionFailure("the fake topology is invalid") }
        return topology
    }

    /// A key whose first owner is `node`.
    func key(ownedBy node: Int, _ salt: Int = 0) -> GrepvineKey {
        let keys = (salt * 10_000..<(salt + 1) * 10_000).lazy.map { GrepvineKey("key-\($0)") }
        guard let key = keys.first(where: { Int(Partition(of: $0).number) % nodes.count == node })
        else { preconditionFailure("none of 10,000 keys is owned by node \(node)") }
        return key
    }

    /// Makes every node reply to topology requests only and hold all other requests.
    func holdData() {
        let topology = topology(epoch: 1, replicas: min(2, nodes.count))
        for node in nodes {
            node.onRequest { $0.isTopology ? .reply(.topology(topology)) : .hold }
        }
    }

    /// Makes every node reply to topology requests, and react to all others as `script` says.
    func onData(_ script: @escaping FakeNode.Script) {
        for node in nodes { node.onData(script) }
    }

    func stop() { for node in nodes { node.stop() } }

    static func script(_ node: FakeNode, _ topology: Topology) -> FakeNode.Script {
        { [name = node.name] exchange in .reply(response(exchange.request, name, topology)) }
    }

    static func response(_ request: Request, _ name: String, _ topology: Topology) -> Response {
        switch request {
        case .get: .entry(entry(name))
        case .set, .delete, .expire: .written(receipt)
        case .topology: .topology(topology)
        case .members: .members([])
        case .settings: .settings([SettingReport(name: "name", value: name, origin: "default")])
        case .prefixRule: .prefixRule(PrefixRule())
        case .ingest: .ingested(IngestResult())
        case .trackedGet, .invalidations, .job, .grep, .grepNext, .grepCancel, .explain, .keyring,
            .repair, .chaos, .health, .changes, .changesNext, .changesCancel, .statistics,
            .atomic, .flush, .topologyChange, .topologyReport, .stopCheck, .access, .systemRecord,
            .commands, .subscription:
            .failure(GrepvineError.notApplied(.badRequest, "not here"))
        }
    }

    static let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 77), origin: 7)
    static let receipt = GrepvineWriteReceipt(version: version, acks: 1, owners: 1)

    static func entry(_ text: String) -> StoredEntry {
        StoredEntry(
            value: Array(text.utf8), contentType: .text, version: version, expiry: nil,
            mayBeStale: false)
    }

    /// Returns an address without a listener: the system never assigns port 1.
    static func deadAddress() -> GrepvineAddress {
        GrepvineAddress(host: FakeNode.unusedHost(), port: 1)
    }
}

extension GrepvineClientConfiguration {
    /// Returns a configuration in which a slow machine causes no timeout, hedge or failover.
    static func untimed(seeds: [GrepvineAddress], cluster: String? = nil) -> Self {
        var configuration = Self(seeds: seeds, cluster: cluster)
        configuration.extendTimeouts()
        return configuration
    }

    static func untimed(proxy: GrepvineAddress) -> Self {
        var configuration = Self(proxy: proxy)
        configuration.extendTimeouts()
        return configuration
    }

    /// A call times out first, so that it fails if it wrongly waits for a connection or an owner.
    mutating func extendTimeouts() {
        timeout = .seconds(120)
        grepTimeout = .seconds(120)
        connectTimeout = .seconds(240)
        ownerTimeout = .seconds(240)
        hedgesReads = false
    }
}

extension FakeNode.ReceivedRequest {
    var isTopology: Bool { request == .topology }
}

extension FakeNode {
    /// The requests received so far, excluding topology requests.
    var data: [ReceivedRequest] { requests.all.filter { !$0.isTopology } }

    var dataRequests: [Request] { data.map(\.request) }

    /// Waits until `stop` has taken effect.
    func waitUntilStopped() async { await stopped.count(1) }

    /// Waits until `count` requests have arrived, excluding topology requests.
    @discardableResult
    func data(_ count: Int) async -> [ReceivedRequest] {
        let all = await requests.first { $0.filter { !$0.isTopology }.count >= count }
        return all.filter { !$0.isTopology }
    }
}

/// Returns the `GrepvineError` that `body` throws, or nil if it throws none.
func thrown<Value>(_ body: () async throws -> Value) async -> GrepvineError? {
    do {
        _ = try await body()
        return nil
    } catch {
        return error as? GrepvineError
    }
}

/// Returns whether `body` throws `CancellationError`.
func throwsCancellation<Value>(_ body: () async throws -> Value) async -> Bool {
    do {
        _ = try await body()
        return false
    } catch {
        return error is CancellationError
    }
}
