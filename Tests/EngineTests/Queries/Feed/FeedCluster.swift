import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

/// Three nodes with readers of the change feed, and faults that a test applies one by one.
final class FeedCluster {
    /// One stream, and everything that it has delivered.
    final class Reader {
        let node: Int
        let session: UInt64
        var batches: [ChangeBatch] = []
        var failure: GrepvineError?
        /// Whether each batch is followed by a request for the next.
        var isPolling = true

        init(node: Int, session: UInt64) {
            self.node = node
            self.session = session
        }

        var events: [ChangeEvent] { batches.flatMap(\.events) }
        var cursor: String { batches.last?.cursor ?? "" }
        var isCaughtUp: Bool { batches.last?.isCaughtUp ?? false }
        var gaps: [FeedGap] {
            events.compactMap { if case .gap(let gap) = $0 { gap } else { nil } }
        }

        /// The events in words, such as `set a=1`.
        var lines: [String] { events.map(Self.line) }

        private static func line(_ event: ChangeEvent) -> String {
            func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }
            switch event {
            case .change(let change):
                let value = change.value.map { "=" + text($0) } ?? ""
                return "\(change.kind) \(text(change.key.bytes))\(value)"
            case .hit(let hit): return "hit \(text(hit.key.bytes))"
            case .flush: return "flush"
            case .move(let move): return "move \(text(move.destination.bytes))"
            case .gap(let gap): return "gap \(gap.reason.rawValue)"
            case .endOfExisting: return "end"
            }
        }
    }

    let cluster: ThreeNodeCluster
    private var readers: [Reader] = []
    private var writes: UInt64 = 0
    /// The most that any node's memory budget has held after a step.
    private(set) var peakMemory = 0
    var nodes: [TestNode] { cluster.nodes }

    init(owners: [Int] = [0, 1, 2], _ configure: (inout NodeConfiguration) -> Void = { _ in }) {
        cluster = ThreeNodeCluster(owners: owners.count, configure)
        cluster.install(cluster.topology(ownedBy: owners))
    }

    /// Opens a stream, and runs the cluster until it has delivered what is ready.
    func open(
        _ start: GrepvineFeedStart = .now, at node: Int = 0, isPolling: Bool = true,
        _ configure: (inout ChangeQuery) -> Void = { _ in }
    ) -> Reader {
        var query = ChangeQuery()
        query.start = start
        configure(&query)
        let reader = Reader(node: node, session: 100 + UInt64(readers.count))
        reader.isPolling = isPolling
        readers.append(reader)
        send(.changes(query), for: reader)
        run()
        return reader
    }

    func poll(_ reader: Reader) {
        send(.changesNext(stream: reader.batches.last?.stream ?? 0), for: reader)
        run()
    }

    /// Returns the coordinator's state for a reader.
    func stream(of reader: Reader) -> ChangeStream? {
        nodes[reader.node].node.feeds.recipient(of: reader.batches.last?.stream ?? 0)
    }

    /// Closes a reader's connection, and returns its last cursor.
    @discardableResult
    func close(_ reader: Reader) -> String {
        readers[Int(reader.session - 100)] = Reader(node: reader.node, session: 0)
        let test = nodes[reader.node]
        test.node.handle(.sessionClosed(reader.session), at: test.now)
        run()
        return reader.cursor
    }

    /// Writes a key at QUORUM, and delivers the frames. No time passes.
    func set(_ key: String, _ value: String, ttl: Duration? = nil, at node: Int = 0) {
        let expiration = ttl.map(GrepvineExpiration.after) ?? .never
        request(
            .set(GrepvineKey(key), value: Array(value.utf8), .text, expiration, .quorum), at: node)
    }

    func request(_ request: Request, at node: Int = 0) {
        writes += 1
        let test = nodes[node]
        let id = RequestID(session: 1, number: writes)
        test.node.handle(.request(request, id, deadline: nil), at: test.now)
        _ = cluster.exchange()
    }

    /// Merges a record into some replicas only, as a hint or a repair does.
    func store(_ key: String, _ value: String, _ version: GrepvineVersion, on indexes: [Int]) {
        let record = Record(key: GrepvineKey(key), version: version, value: Array(value.utf8))
            .encoded()
        for index in indexes {
            _ = nodes[index].node.withReplica { $0.mergeEncoded(record, expected: nil, $1) }
        }
    }

    /// A version of the current time.
    var nextVersion: GrepvineVersion { nodes[0].node.context.clock.next(at: nodes[0].now.wall) }

    func disconnect(_ index: Int) {
        cluster.isolated.insert(index)
        setLinks(of: index) { .linkDown($0) }
    }

    func reconnect(_ index: Int) {
        cluster.isolated.remove(index)
        setLinks(of: index) { .linkUp($0) }
    }

    /// Discards a node's journal and keeps its records, as a restart with a data directory does.
    func restart(_ index: Int, downFor time: Duration = .milliseconds(100)) {
        disconnect(index)
        nodes[index].node.journalService = JournalService()
        nodes[index].node.replica.keyChanges.journal = nil
        run(for: time)
        reconnect(index)
    }

    /// Moves the wall clocks of all nodes.
    func stepClocks(by step: Duration) {
        for test in nodes { test.setWall(test.now.wall + step) }
    }

    /// Passes time in steps of at most 100 ms, and then works until nothing is left to do.
    func run(for time: Duration = .zero) {
        for _ in 0..<Int(time / .milliseconds(100)) { step(.milliseconds(100)) }
        var idleSteps = 0
        for _ in 0..<2000 where idleSteps < 4 {
            idleSteps = step(.milliseconds(1)) ? 0 : idleSteps + 1
        }
    }

    private func setLinks(of index: Int, _ event: (NodeID) -> NodeEvent) {
        for other in nodes.indices where other != index && !cluster.isolated.contains(other) {
            nodes[other].node.handle(event(nodes[index].node.id), at: nodes[other].now)
            nodes[index].node.handle(event(nodes[other].node.id), at: nodes[index].now)
        }
    }

    private func send(_ request: Request, for reader: Reader) {
        let test = nodes[reader.node]
        let id = RequestID(session: reader.session, number: 1)
        test.node.handle(.request(request, id, deadline: nil), at: test.now)
    }

    /// Returns whether any node had frames to send, a search to run or a reader to answer.
    @discardableResult
    private func step(_ time: Duration) -> Bool {
        cluster.advance(time)
        var hasWorked = !cluster.exchange().isEmpty
        for test in nodes {
            let effects = test.node.effects
            test.node.effects = []
            for effect in effects where test.search(effect) || deliver(effect) { hasWorked = true }
            peakMemory = max(peakMemory, test.node.context.budget.bytes)
            guard test.node.context.budget.canGrant else { continue }
            test.node.grantMemory()
            hasWorked = true
        }
        return hasWorked
    }

    private func deliver(_ effect: NodeEffect) -> Bool {
        guard case .reply(let response, let id) = effect,
            let reader = readers.first(where: { $0.session == id.session })
        else { return false }
        switch response {
        case .changes(let batch):
            reader.batches.append(batch)
            if reader.isPolling { send(.changesNext(stream: batch.stream), for: reader) }
        case .failure(let failure): reader.failure = failure
        default: Issue.record("unexpected response \(response)")
        }
        return true
    }
}
