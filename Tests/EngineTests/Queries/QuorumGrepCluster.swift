import GrepvineDistCore
import GrepvineStorage

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Three nodes whose replicas a test fills separately. The first node coordinates, and prefers the
/// other two as replicas.
struct QuorumGrepCluster {
    struct Result {
        var hits: [GrepHit] = []
        var summary: GrepSummary?

        var keys: [GrepvineKey] { hits.map(\.key) }
        var isComplete: Bool { summary?.isComplete ?? false }
        /// `key:number` for each line, and `value=count` for each group.
        var rows: [String] {
            var rows: [String] = []
            for hit in hits { rows += hit.lines.map { "\(hit.key):\($0.number)" } }
            for group in summary?.counts ?? [] { rows.append("\(group.text)=\(group.count)") }
            return rows
        }
        var lines: [String] {
            hits.flatMap(\.lines).map { String(decoding: $0.bytes, as: UTF8.self) }
        }
    }

    let cluster: ThreeNodeCluster
    private static let request = RequestID(session: 1, number: 1)

    init(owners: Int = 3, _ configure: (inout NodeConfiguration) -> Void = { _ in }) {
        cluster = ThreeNodeCluster(owners: owners, configure)
        cluster.install(cluster.topology(ownedBy: Array([1, 2, 0].prefix(owners))))
    }

    var metrics: GrepMetrics { cluster.nodes[0].metrics.grep }

    static func version(_ number: Int) -> GrepvineVersion {
        GrepvineVersion(
            clock: HybridTimestamp(TestNode.start + .milliseconds(number - 100)), origin: 8)
    }

    /// Stores a value, or a tombstone for nil, on the given nodes.
    func store(
        _ key: GrepvineKey, _ text: String?, _ number: Int, expiry: GrepvineTime? = nil, on: [Int]
    ) {
        let version = Self.version(number)
        let record = text.map {
            Record(key: key, version: version, expiry: expiry, value: Array($0.utf8))
        }
        let bytes = (record ?? .tombstone(key, version)).encoded()
        for index in on {
            _ = cluster.nodes[index].node.withReplica { $0.mergeEncoded(bytes, expected: nil, $1) }
        }
    }

    /// Runs a grep at the default level, which is QUORUM.
    ///
    /// - Parameter afterSnapshots: Runs once the replicas have taken their snapshots.
    /// - Parameter afterStep: Runs after each round of frames and searches, counted from 1.
    func grep(
        _ configure: (inout GrepQuery) -> Void = { _ in }, afterSnapshots: () -> Void = {},
        afterStep: (Int) -> Void = { _ in }
    ) -> Result {
        var query = GrepQuery("needle")
        configure(&query)
        send(.grep(query))
        _ = cluster.exchange()
        afterSnapshots()
        var result = Result()
        for number in 1...2000 where result.summary == nil {
            if !step(&result) { cluster.advance(.milliseconds(100)) }
            afterStep(number)
        }
        while step(&result) {}
        return result
    }

    private func send(_ request: Request) {
        let test = cluster.nodes[0]
        test.node.handle(.request(request, Self.request, deadline: nil), at: test.now)
    }

    /// Delivers frames and runs searches. Returns false if there was nothing to do.
    private func step(_ result: inout Result) -> Bool {
        var hasWorked = !cluster.exchange().isEmpty
        for test in cluster.nodes {
            let effects = test.node.effects
            test.node.effects = []
            for effect in effects {
                if test.search(effect) { hasWorked = true }
                guard case .reply(.hits(let batch), Self.request) = effect else { continue }
                hasWorked = true
                result.hits += batch.hits
                result.summary = batch.summary
                if batch.summary == nil { send(.grepNext(stream: batch.stream)) }
            }
        }
        return hasWorked
    }
}
