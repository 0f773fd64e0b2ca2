import GrepvineDistCore
import GrepvineNodeCore
import GrepvineServices
import GrepvineStorage

/// Metrics of the conditions that `/readyz` and `grepvine status` report, on which the alert rules
/// are based.
extension PrometheusRenderer {
    static func health(_ node: Node, _ report: inout PrometheusWriter) {
        let clusterID = node.topology?.clusterID.description ?? ""
        report.add(
            .gauge, "node_info",
            "Name and zone of this node and the id of its cluster, which is empty until the node "
                + "has joined, as labels; the value is always 1.",
            by: ["name", "zone", "cluster_id"],
            [([node.configuration.name, node.configuration.zone, clusterID], 1)])
        report.gauge(
            "ready", "1 if this node can serve requests, as /readyz reports; otherwise 0.",
            node.notReadyReason == nil ? 1 : 0)
        report.gauge(
            "healthy",
            "1 if this node reports no problem of its own to `grepvine status`; otherwise 0.",
            node.health.problem == nil ? 1 : 0)
        availability(node.rebalancer.view(node.context), node.context, &report)
        memory(node, &report)
    }

    private static func availability(
        _ view: ClusterView?, _ context: NodeContext, _ report: inout PrometheusWriter
    ) {
        report.gauge(
            "member_reachable",
            "1 for each member of the topology that is this node or has a working connection to "
                + "this node; 0 for the others.",
            by: "member",
            view.map { view in
                view.topology.members.map {
                    (view.name(of: $0), view.reachable.contains($0.id) ? 1 : 0)
                }
            })
        report.gauge(
            "replication_factor",
            "Replicas that each partition (key shard) has once the current rebalance, if any, is "
                + "complete. Lower than the setting replicas if the cluster has too few members.",
            view?.topology.targetCopies)
        report.gauge(
            "under_replicated_partitions",
            "Partitions (key shards) of the cluster of which this node reaches fewer replicas "
                + "than the replication factor. A replica that is recovering counts as reached.",
            view.map { view in
                let topology = view.topology
                let copies = view.topology.targetCopies
                return Partition.all.count {
                    topology.establishedOwners(of: $0).count(where: view.reachable.contains)
                        < copies
                }
            })
        report.gauge(
            "unavailable_partitions",
            "Partitions (key shards) of the cluster of which this node reaches too few replicas "
                + "for a request at QUORUM.",
            view == nil ? nil : Partition.all.count { !context.canServe($0, at: .quorum) })
        report.gauge(
            "council_majority",
            "1 if this node reaches a majority of the council, without which members, settings "
                + "and users cannot change; otherwise 0.",
            view.map { $0.hasCouncilMajority ? 1 : 0 })
    }

    private static func memory(_ node: Node, _ report: inout PrometheusWriter) {
        report.gauge(
            "memory_used_bytes",
            "Memory of this node that counts towards its capacity (live records, indexes and "
                + "dictionaries), in bytes.",
            node.store.usedBytes)
        report.gauge(
            "memory_capacity_bytes",
            "Used memory at which this node evicts keys, spills values to disk or rejects "
                + "writes, in bytes. The rest of --max-memory is reserved for compaction.",
            node.store.maxUsedBytes)
        report.gauge(
            "memory_full",
            "1 if this node rejects writes for lack of memory, or did in the last 10 seconds; "
                + "otherwise 0.",
            node.memoryMonitor.isFull ? 1 : 0)
        report.gauge(
            "eviction_enabled", "1 if this node evicts keys when its memory is full; otherwise 0.",
            node.context.limits.eviction == .noeviction ? 0 : 1)
    }

    static func replicas(_ node: Node, _ report: inout PrometheusWriter) {
        var roundTrips: [String: LatencyHistogram] = [:]
        for peer in node.peers.all where peer.roundTrips.count > 0 {
            roundTrips[peer.name, default: LatencyHistogram()].merge(peer.roundTrips)
        }
        report.histogram(
            "replica_round_trip_seconds",
            "Time until another node (peer) answers a read or write that this node coordinates. "
                + "A batch of requests counts once.",
            by: ["peer"], roundTrips.sorted { $0.key < $1.key }.map { ([$0.key], $0.value) })
        report.gauge(
            "replica_lag_seconds",
            "Age of the oldest write that this node knows another node (peer) to have missed; 0 "
                + "once hinted handoff or anti-entropy has delivered all such writes.",
            by: "peer",
            node.context.replicaLag.sorted { $0.key < $1.key }.map {
                ($0, PrometheusWriter.seconds(Int128($1.wholeMilliseconds) * 1_000_000))
            })
    }
}
