import GrepvineGossip
import GrepvineServer
import GrepvineTools

/// Tuning settings for the gossip membership protocol. `gossip.preset` supplies their defaults, and
/// each can be overridden. All nodes of a cluster should use the same values.
extension Setting {
    static let gossip: [Setting] = [
        presetSetting(
            "gossip.probe_interval", .duration(.milliseconds(20)...(.seconds(60))),
            \.node.gossip.probeInterval,
            "Interval between failure detection probes, each of one node. Shorter detects crashes "
                + "sooner but adds traffic."),
        presetSetting(
            "gossip.probe_timeout", .duration(.milliseconds(5)...(.seconds(30))),
            \.node.gossip.probeTimeout,
            "Time to wait for a probe's reply before asking other nodes to probe the target. At "
                + "most half of --gossip-probe-interval."),
        presetSetting(
            "gossip.indirect_probes", .integer(0...10), \.node.gossip.indirectProbes,
            "Number of nodes asked to probe a node that missed a direct probe. More tolerates "
                + "worse networks but adds traffic."),
        presetSetting(
            "gossip.health_limit", .integer(1...32), \.node.gossip.maxLocalHealthMultiplier,
            "Maximum factor by which a node that is itself slow lengthens its probe interval and "
                + "timeout. Higher means fewer false alarms but later detection; 1 disables it"
                + " and the grace period."),
        presetSetting(
            "gossip.suspicion_multiplier", .integer(1...50), \.node.gossip.suspicionMultiplier,
            "Minimum time before a suspect node is declared dead, in probe intervals times log10 "
                + "of the cluster size. Higher tolerates slow nodes but detects crashes later."),
        presetSetting(
            "gossip.max_suspicion_multiplier", .integer(1...20),
            \.node.gossip.maxSuspicionMultiplier,
            "Maximum time before a suspect node is declared dead, as a multiple of the minimum. "
                + "Applies when no other node confirms the suspicion."),
        presetSetting(
            "gossip.confirmations", .integer(0...4), \.node.gossip.confirmations,
            "Number of additional nodes that must suspect a node for it to be declared dead in "
                + "the minimum time. Fewer is faster; more avoids false alarms."),
        presetSetting(
            "gossip.interval", .duration(.milliseconds(10)...(.seconds(10))),
            \.node.gossip.gossipInterval,
            "Interval between gossip rounds while there are membership updates to spread."),
        presetSetting(
            "gossip.peers", .integer(1...20), \.node.gossip.gossipFanout,
            "Number of nodes contacted in each gossip round (fan-out). More spreads updates "
                + "sooner but adds traffic."),
        presetSetting(
            "gossip.retransmits", .integer(1...20), \.node.gossip.retransmitMultiplier,
            "Times a node sends each membership update, multiplied by the number of digits in the "
                + "cluster size. More tolerates packet loss but adds traffic."),
        presetSetting(
            "gossip.packet_size", .bytes(576...2000), \.node.gossip.maxPacketSize,
            "Maximum size of a gossip UDP packet. Larger packets carry more updates but may be "
                + "fragmented."),
        presetSetting(
            "gossip.seed_retry", .duration(.milliseconds(50)...(.seconds(3600))),
            \.node.gossip.maxSeedRetryDelayIsolated,
            "Maximum interval between attempts to contact a seed while no other node is known."),
        presetSetting(
            "gossip.seed_retry_connected", .duration(.milliseconds(50)...(.seconds(3600))),
            \.node.gossip.maxSeedRetryDelayConnected,
            "Maximum interval between attempts to contact a seed once other nodes are known. Sets "
                + "how soon separate groups of nodes find each other."),
        presetSetting(
            "gossip.resolve_retry", .duration(.milliseconds(100)...(.seconds(3600))),
            \.node.gossip.resolveIntervalIsolated,
            "Interval between DNS lookups of the seeds while no other node is known."),
        presetSetting(
            "gossip.resolve_interval", .duration(.milliseconds(100)...(.seconds(86_400))),
            \.node.gossip.resolveIntervalConnected,
            "Interval between DNS lookups of the seeds once other nodes are known."),
        presetSetting(
            "gossip.dead_probe", .duration(.milliseconds(100)...(.seconds(3600))),
            \.node.gossip.maxDeadProbeDelay,
            "Maximum interval between probes of a dead cluster member, which never stop. Sets how "
                + "soon nodes reconnect after a network partition."),
        presetSetting(
            "gossip.forget_after", .duration(.seconds(60)...(.seconds(30 * 86_400))),
            \.node.gossip.deadMemberRetention,
            "How long to remember dead or departed nodes that are not in the topology (replica "
                + "placement), so that stale gossip does not restore their entries."),
        presetSetting(
            "gossip.max_members", .integer(3...16_384), \.node.gossip.maxMembers,
            "Maximum number of nodes, alive or not, in the membership list; further ones are "
                + "rejected."),
    ]

    private static func presetSetting<Value: SettingValue>(
        _ key: String, _ kind: SettingKind, _ path: SettingBinding.Path<Value>, _ help: String
    ) -> Setting {
        let binding = SettingBinding(path, kind)
        func text(_ preset: GossipConfiguration) -> String {
            var configuration = GrepvineServerConfiguration()
            configuration.node.gossip = preset
            return binding.text(configuration) ?? ""
        }
        return Setting(
            key: key, kind, to: path,
            default: .byPreset(
                .gossipPreset, local: text(.local), lan: text(.lan), wan: text(.wan)), .gossip,
            for: nodes, help)
    }
}
