import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineNodeCore

/// Three connected test nodes. Frames are delivered only when the test calls `exchange()`.
final class ThreeNodeCluster {
    let nodes: [TestNode]
    /// A Redis connection to the first node.
    let client: TestRedisClient
    /// The indexes of the nodes whose incoming and outgoing frames are dropped.
    var isolated: Set<Int> = []
    /// A link whose frames are held in the sender's outbox.
    var delayed: (from: Int, to: Int)?
    /// Whether `exchange()` also does the work of the threads that run long transactions.
    var runsTransactions = true
    /// The size of all frames that have been delivered.
    private(set) var bytesDelivered = 0

    private static let ids = (1...3).map { NodeID(high: UInt64($0), low: 1) }

    /// Creates the cluster.
    ///
    /// - Parameters:
    ///   - owners: The replication factor. The first node is an owner only when this is 3.
    ///   - zones: The zone that the topology records for each node.
    init(
        owners: Int = 3, zones: [String] = ["", "", ""],
        _ configure: (inout NodeConfiguration) -> Void = { _ in }
    ) {
        nodes = Self.ids.map { id in TestNode(id: id, configure) }
        client = TestRedisClient(nodes[0])
        let members = zip(Self.ids, zones).map { id, zone in
            Member(
                id: id, name: "n\(id.high)", address: GrepvineAddress(host: "h\(id.high)", port: 1),
                bootEpoch: 7, zone: zone)
        }
        // The settings have no values, so that each node follows its own configuration.
        var settings = ClusterSettings()
        settings.version = 1
        let row: [UInt16] = [1, 2, 0]
        let table = OwnerTable(uniform: Partition.all.flatMap { _ in row.prefix(owners) })
        let topology = table.flatMap {
            Topology(
                cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 2, replicas: owners,
                members: members, owners: $0, settings: settings)
        }
        for test in nodes {
            test.node.context.route(by: topology)
            test.node.context.updatePeers()
            test.node.replica.startHistory(after: HybridTimestamp(rawValue: 0))
            for id in Self.ids where id != test.node.id {
                test.node.handle(.linkUp(id), at: test.now)
            }
            test.learnTime()
        }
        _ = exchange()
    }

    /// Delivers frames until all outboxes are drained, and returns the frame count per kind.
    func exchange() -> [PeerMessageKind: Int] {
        var counts: [PeerMessageKind: Int] = [:]
        var hasMoved = true
        while hasMoved {
            hasMoved = false
            for (index, test) in nodes.enumerated() {
                if runsTransactions, test.runTransactions() { hasMoved = true }
                for peer in test.node.peers.all where !peer.outbox.isEmpty {
                    let target = Int(peer.id.high) - 1
                    if let delayed, delayed == (index, target) { continue }
                    hasMoved = true
                    var frames: [UInt8] = []
                    peer.outbox.drain { frames = Array($0) }
                    if isolated.contains(target) || isolated.contains(index) { continue }
                    for (kind, count) in deliver(frames, from: test.node.id, to: nodes[target]) {
                        counts[kind, default: 0] += count
                    }
                }
            }
        }
        return counts
    }

    /// Passes encoded frames to a node, and returns the frame count per kind.
    func deliver(
        _ frames: [UInt8], from sender: NodeID, to test: TestNode
    ) -> [PeerMessageKind: Int] {
        var counts: [PeerMessageKind: Int] = [:]
        bytesDelivered += frames.count
        frames.withUnsafeBytes { bytes in
            var rest = bytes
            while case .frame(let header, let body, let length) = FrameDecoder().decode(rest) {
                if let kind = PeerMessageKind(rawValue: header.kind) {
                    counts[kind, default: 0] += 1
                }
                test.node.handle(.frame(header, body: body, from: sender), at: test.now)
                rest = UnsafeRawBufferPointer(rebasing: rest[length...])
            }
        }
        return counts
    }

    /// Sends commands as one pipeline and returns the replies and the frame count per kind.
    func call(_ commands: [[String]]) -> (reply: String, frames: [PeerMessageKind: Int]) {
        var reply = client.send(commands.flatMap { TestRedisClient.command($0) })
        var frames: [PeerMessageKind: Int] = [:]
        // Completing one command may unblock others, so run several rounds.
        for _ in 0..<4 {
            frames.merge(exchange(), uniquingKeysWith: +)
            reply += client.proceed()
        }
        return (reply, frames)
    }

    /// Makes the first node forward its next commands on a key to the second, as after a conflict.
    func recordConflict(on key: String) {
        let node = nodes[0].node
        node.atomicCommands.proposer.conflicts.record(
            node.store.hash(of: GrepvineKey(key)), node.context)
    }

    func advance(_ time: Duration) { for test in nodes { test.advance(time) } }

    /// Returns the value of `key` in the local store of the node at `index`.
    func value(of key: String, at index: Int) -> String? {
        guard let stored = nodes[index].node.store.find(GrepvineKey(key)),
            let record = nodes[index].node.store.original(of: stored)
        else { return nil }
        return String(decoding: record.value, as: UTF8.self)
    }
}
