import GrepvineDistCore
import GrepvineGossip
import GrepvineServer

/// Tuning settings for the gossip membership protocol. `gossip.preset` supplies their defaults, and
/// each can be overridden. All nodes of a cluster should use the same values.
extension Setting {
    static let gossip: [Setting] = [
        paced(
            "gossip.probeInterval", .duration(.milliseconds(20)...(.seconds(60))),
            \.node.gossip.probeInterval,
            "Interval between failure detection probes, each of one node. Shorter detects crashes "
                + "sooner but adds traffic."),
        paced(
            "gossip.probeTimeout", .duration(.milliseconds(5)...(.seconds(30))),
            \.node.gossip.probeTimeout,
            "Time to wait for a probe's reply before asking other nodes to probe the target. At "
                + "most half of --gossip-probe-interval."),
        paced(
            "gossip.indirectProbes", .integer(0...10), \.node.gossip.indirectProbes,
            "Number of nodes asked to probe a node that missed a direct probe. More tolerates "
                + "worse networks but adds traffic."),
        paced(
            "gossip.healthLimit", .integer(1...32), \.node.gossip.localHealthLimit,
            "Maximum factor by which a node that is itself slow lengthens its probe interval and "
                + "timeout. Higher means fewer false alarms but later detection; 1 disables it."),
        paced(
            "gossip.suspicionMultiplier", .integer(1...50), \.node.gossip.suspicionMultiplier,
            "Minimum time before a suspect node is declared dead, in probe intervals times log10 "
                + "of the cluster size. Higher tolerates slow nodes but detects crashes later."),
        paced(
            "gossip.maxSuspicionMultiplier", .integer(1...20), \.node.gossip.suspicionStretch,
            "Maximum time before a suspect node is declared dead, as a multiple of the minimum. "
                + "Applies when no other node confirms the suspicion."),
        paced(
            "gossip.confirmations", .integer(0...4), \.node.gossip.confirmations,
            "Number of additional nodes that must suspect a node for it to be declared dead in "
                + "the minimum time. Fewer is faster; more avoids false alarms."),
        paced(
            "gossip.interval", .duration(.milliseconds(10)...(.seconds(10))),
            \.node.gossip.gossipInterval,
            "Interval between gossip rounds while there are membership updates to spread."),
        paced(
            "gossip.peers", .integer(1...20), \.node.gossip.gossipPeers,
            "Number of nodes contacted in each gossip round (fan-out). More spreads updates "
                + "sooner but adds traffic."),
        paced(
            "gossip.retransmits", .integer(1...20), \.node.gossip.retransmitMultiplier,
            "Times a node sends each membership update, multiplied by the number of digits in the "
                + "cluster size. More tolerates packet loss but adds traffic."),
        paced(
            "gossip.packetSize", .bytes(576...2000), \.node.gossip.packetLimit,
            "Maximum size of a gossip UDP packet. Larger packets carry more updates but may be "
                + "fragmented."),
        paced(
            "gossip.seedRetry", .duration(.milliseconds(50)...(.seconds(3600))),
            \.node.gossip.seedRetryMaximum,
            "Maximum interval between attempts to contact a seed while no other node is known."),
        paced(
            "gossip.seedRetryConnected", .duration(.milliseconds(50)...(.seconds(3600))),
            \.node.gossip.seedRetryConnected,
            "Maximum interval between attempts to contact a seed once other nodes are known. Sets "
                + "how soon separate groups of nodes find each other."),
        paced(
            "gossip.resolveRetry", .duration(.milliseconds(100)...(.seconds(3600))),
            \.node.gossip.resolveIsolated,
            "Interval between DNS lookups of the seeds while no other node is known."),
        paced(
            "gossip.resolveInterval", .duration(.milliseconds(100)...(.seconds(86_400))),
            \.node.gossip.resolveConnected,
            "Interval between DNS lookups of the seeds once other nodes are known."),
        paced(
            "gossip.deadProbe", .duration(.milliseconds(100)...(.seconds(3600))),
            \.node.gossip.deadProbeMaximum,
            "Maximum interval between probes of a dead cluster member, which never stop. Sets how "
                + "soon nodes reconnect after a network partition."),
        paced(
            "gossip.forgetAfter", .duration(.seconds(60)...(.seconds(30 * 86_400))),
            \.node.gossip.forgetAfter,
            "How long to remember dead or departed nodes that are not in the topology (replica "
                + "placement), so that stale gossip does not restore their entries."),
        paced(
            "gossip.maxMembers", .integer(3...16_384), \.node.gossip.maximumMembers,
            "Maximum number of nodes, alive or not, in the membership list; further ones are "
                + "rejected."),
    ]

    private static func paced<Value: Settable>(
        _ key: String, _ kind: SettingKind, _ path: Destination.Path<Value>, _ help: String
    ) -> Setting {
        let destination = Destination(path, kind)
        func text(_ preset: GossipConfiguration) -> String {
            var configuration = ServerConfiguration()
            configuration.node.gossip = preset
            return destination.text(configuration) ?? ""
        }
        return Setting(
            key: key, kind, to: path,
            default: .byPreset(local: text(.local), lan: text(.lan), wan: text(.wan)), .gossip,
            for: ["serve", "dev", "config show"], help)
    }
}
