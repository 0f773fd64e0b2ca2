import GrepvineDistCore
import GrepvineGossip

/// Metrics of the membership protocol.
extension PrometheusRenderer {
    static func gossip(_ node: Node, _ report: inout PrometheusWriter) {
        let gossip = node.gossip.statistics
        for (direction, traffic) in [("sent", gossip.sent), ("received", gossip.received)] {
            report.counter(
                .unstable("gossip_\(direction)_packets_total"),
                "Gossip (cluster membership) messages \(direction) by this node, by message kind. "
                    + "Kind stream is all gossip over TCP; the others are UDP.",
                by: "kind",
                zip(GossipTraffic.names, traffic.counts).map { ("\($0)", UInt64($1.packets)) })
        }
        report.counter(
            .unstable("gossip_sent_bytes_total"),
            "Bytes of gossip (cluster membership) messages sent by this node, by message kind.",
            by: "kind",
            zip(GossipTraffic.names, gossip.sent.counts).map { ("\($0)", UInt64($1.bytes)) })
        report.counter(
            "gossip_failed_probes_total",
            "Failure detection probes by this node that got no healthy reply in time, either "
                + "directly or through other nodes.",
            UInt64(gossip.failedProbes))
        report.counter(
            "gossip_stream_acks_total",
            "Failure detection probes by this node that were answered over TCP after UDP timed "
                + "out. An increase suggests that UDP is lost or blocked.",
            UInt64(gossip.streamAcks))
        report.counter(
            "gossip_pauses_total",
            "Times this node's process stalled for longer than --gossip-probe-timeout, as from "
                + "CPU starvation or a VM pause.",
            UInt64(gossip.pauses))
        report.gauge(
            "gossip_local_health",
            "Score of how slow or poorly connected this node itself appears to be: 0 is healthy. "
                + "Higher values lengthen its failure detection timeouts.",
            node.gossip.health.score)
        report.gauge(
            "gossip_grace_period_seconds",
            "Extra time that connected members get to reply, because this node's own timers have "
                + "been late. Above 0, this node is short of CPU time.",
            Int(node.gossip.gracePeriod.components.seconds))
        members(node, &report)
    }

    private static func members(_ node: Node, _ report: inout PrometheusWriter) {
        report.gauge(
            "topology_members",
            "Nodes in the cluster topology (the replica placement map) known to this node, "
                + "whether up or down.",
            node.topology?.members.count ?? 0)
        let others = node.gossip.members.filter { !$0.isSelf }
        report.gauge(
            "member_round_trip_seconds",
            "Smoothed round-trip time of gossip pings from this node to each other node (member), "
                + "in seconds.",
            by: "member",
            others.compactMap { member in
                member.roundTrip.map { (member.name, Double($0.wholeNanoseconds) / 1e9) }
            })
        report.gauge(
            "clock_offset_seconds",
            "Offset of each node's (member's) system clock from the time the cluster agrees on, "
                + "as measured by this node, in seconds. Positive means ahead.",
            by: "member",
            node.members().compactMap { member in
                member.clockOffset.map { (member.name, Double($0.wholeMilliseconds) / 1000) }
            })
    }
}
