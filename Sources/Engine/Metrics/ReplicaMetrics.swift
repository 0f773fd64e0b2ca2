import GrepvineDistCore

extension PrometheusRenderer {
    static func replicas(_ node: borrowing Node, _ report: inout PrometheusWriter) {
        var roundTrips: [String: LatencyHistogram] = [:]
        for peer in node.peers.all where peer.roundTrips.count > 0 {
            roundTrips[peer.name, default: LatencyHistogram()].merge(peer.roundTrips)
        }
        report.histogram(
            "replica_round_trip_seconds",
            "Time until another node (peer) answers a read or write that this node coordinates. "
                + "A batch of requests counts once.",
            roundTrips.sorted { $0.key < $1.key }.map { ([("peer", $0.key)], $0.value) })
        report.header(
            "replica_lag_seconds", "gauge",
            "Age of the oldest write that this node knows another node (peer) to have missed; 0 "
                + "once hinted handoff or anti-entropy has delivered all such writes.")
        for (peer, lag) in node.context.replicaLag.sorted(by: { $0.key < $1.key }) {
            report.sample(
                "replica_lag_seconds", [("peer", peer)],
                PrometheusWriter.seconds(Int128(lag.wholeMilliseconds) * 1_000_000))
        }
    }
}
