import GrepvineDistCore
import GrepvineGossip

/// Measures the gossip traffic of a healthy cluster, in packets and bytes per node per second.
package struct TrafficExperiment {
    package let nodes: Int
    package private(set) var packets = 0.0
    package private(set) var bytes = 0.0
    private var maxQueueLength = 0

    package init(nodes: Int, seconds: Int, seed: UInt64) {
        self.nodes = nodes
        let cluster = GossipSimulator(nodes, configuration: .lan, seed: seed)
        cluster.startFormed()
        cluster.run(for: .seconds(20))
        let before = Self.total(cluster)
        cluster.run(for: .seconds(seconds))
        let after = Self.total(cluster)
        let nodeSeconds = Double(nodes * seconds)
        packets = Double(after.packets - before.packets) / nodeSeconds
        bytes = Double(after.bytes - before.bytes) / nodeSeconds
        maxQueueLength = cluster.nodes.map { $0?.queuedUpdates ?? 0 }.max() ?? 0
    }

    private static func total(_ cluster: GossipSimulator) -> TrafficCount {
        cluster.nodes.reduce(into: TrafficCount()) { sum, node in
            let own = node?.statistics.sent.total ?? TrafficCount()
            sum.packets += own.packets
            sum.bytes += own.bytes
        }
    }

    package static func table(_ experiments: [TrafficExperiment]) -> String {
        let rows = experiments.map { experiment in
            [
                "\(experiment.nodes)", decimal(experiment.packets), decimal(experiment.bytes),
                "\(experiment.maxQueueLength)",
            ]
        }
        return TextTable.text([["nodes", "packets/s", "bytes/s", "queued updates"]] + rows)
    }

    private static func decimal(_ number: Double) -> String {
        Int64((number * 10).rounded()).fixedPoint(decimals: 1)
    }
}

extension GossipTraffic {
    var total: TrafficCount {
        counts.reduce(into: TrafficCount()) {
            $0.packets += $1.packets
            $0.bytes += $1.bytes
        }
    }
}
