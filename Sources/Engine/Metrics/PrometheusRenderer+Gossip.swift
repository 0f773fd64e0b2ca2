import GrepvineDistCore
import GrepvineGossip

/// Metrics of the membership protocol.
extension PrometheusRenderer {
    static func gossip(_ node: Node, _ report: inout PrometheusWriter) {
        let gossip = node.gossip.statistics
        traffic("sent", gossip.sent, &report)
        traffic("received", gossip.received, &report)
        report.counter(
            "gossip_undecodable_total",
            "Gossip messages this node dropped because they were corrupt or in an unknown format.",
            UInt64(gossip.undecodable))
        report.counter(
            "gossip_wrong_cluster_total",
            "Gossip packets this node rejected because the sender has a different cluster name "
                + "(--cluster).",
            UInt64(gossip.wrongCluster))
        report.counter(
            "gossip_implausible_total",
            "Membership updates this node rejected for an impossibly high start time or "
                + "incarnation (status version). Suggests forgery or a clock over a day off.",
            UInt64(gossip.implausible))
        probes(gossip, &report)
        report.counter(
            "gossip_suspicions_total",
            "Times this node marked another node as suspect (possibly failed), after its own "
                + "probe or a report through gossip.",
            UInt64(gossip.suspicions))
        report.counter(
            "gossip_recoveries_total",
            "Times this node saw a suspect, dead or departed node become alive again.",
            UInt64(gossip.recoveries))
        report.counter(
            "gossip_deaths_total",
            "Times this node declared a suspect node dead because it did not respond in time. "
                + "Deaths learned from other nodes are not counted.",
            UInt64(gossip.deaths))
        report.counter(
            "gossip_refutations_total",
            "Times this node announced that it is alive to correct gossip about itself, such as "
                + "being suspect or dead.",
            UInt64(gossip.refutations))
        report.counter(
            "gossip_pauses_total",
            "Times this node's process stalled for longer than --gossip-probe-timeout, as from "
                + "CPU starvation or a VM pause.",
            UInt64(gossip.pauses))
        queues(node, &report)
        members(node, &report)
    }

    private static func traffic(
        _ direction: String, _ traffic: GossipTraffic, _ report: inout PrometheusWriter
    ) {
        let kinds = zip(GossipTraffic.names, traffic.counts)
        report.counter(
            "gossip_\(direction)_packets_total",
            "Gossip (cluster membership) messages \(direction) by this node, by message kind. "
                + "Kind stream is all gossip over TCP; the others are UDP.",
            by: "kind",
            kinds.map { ("\($0)", UInt64($1.packets)) })
        report.counter(
            "gossip_\(direction)_bytes_total",
            "Bytes of gossip (cluster membership) messages \(direction) by this node, by message "
                + "kind. Kind stream is all gossip over TCP; the others are UDP.",
            by: "kind",
            kinds.map { ("\($0)", UInt64($1.bytes)) })
    }

    private static func probes(_ gossip: GossipStatistics, _ report: inout PrometheusWriter) {
        report.counter(
            "gossip_probes_total",
            "Failure detection probes (pings of another node) started by this node.",
            UInt64(gossip.probes))
        report.counter(
            "gossip_failed_probes_total",
            "Failure detection probes by this node that got no healthy reply in time, either "
                + "directly or through other nodes.",
            UInt64(gossip.failedProbes))
        report.counter(
            "gossip_stream_probes_total",
            "Failure detection probes that this node retried over TCP because the UDP ping timed "
                + "out.",
            UInt64(gossip.streamProbes))
        report.counter(
            "gossip_stream_acks_total",
            "Failure detection probes by this node that were answered over TCP after UDP timed "
                + "out. An increase suggests that UDP is lost or blocked.",
            UInt64(gossip.streamAcks))
        report.counter(
            "gossip_pulls_total",
            "Requests by this node for one page of another node's membership list, as when "
                + "joining through a seed.",
            UInt64(gossip.pulls))
        report.counter(
            "gossip_syncs_total",
            "Full comparisons of the membership list with another node that this node started "
                + "over TCP.",
            UInt64(gossip.syncs))
        report.counter(
            "gossip_synced_updates_total",
            "Membership entries (one node's status each) that this node sent over TCP because its "
                + "membership list differed from another node's.",
            UInt64(gossip.syncedUpdates))
    }

    private static func queues(_ node: Node, _ report: inout PrometheusWriter) {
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
        report.gauge(
            "gossip_queued_updates",
            "Membership updates (such as joins and failures) that this node still has to spread "
                + "through gossip.",
            node.gossip.queuedUpdates)
        report.gauge(
            "gossip_queued_broadcasts",
            "Announcements of a new topology (members and replica placement) that this node still "
                + "has to spread through gossip.",
            node.gossip.queuedBroadcasts)
        report.counter(
            "gossip_dropped_broadcasts_total",
            "Announcements of a new topology (members and replica placement) that this node "
                + "dropped because its gossip queue was full.",
            UInt64(node.gossip.droppedBroadcasts))
    }

    private static func members(_ node: Node, _ report: inout PrometheusWriter) {
        report.gauge(
            "topology_members",
            "Nodes in the cluster topology (the replica placement map) known to this node, "
                + "whether up or down.",
            node.topology?.members.count ?? 0)
        report.gauge(
            "protocol_version",
            "Highest internode protocol version supported by all nodes that this node sees as "
                + "live; 0 if they have none in common.",
            Int(node.gossip.commonProtocol ?? 0))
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
        report.gauge(
            "member_suspicion_reports",
            "Nodes known to this node to suspect the given node (member) of having failed, "
                + "counted up to 4; 0 unless that member is in the suspect state.",
            by: "member", others.map { ($0.name, $0.accusers) })
    }
}
