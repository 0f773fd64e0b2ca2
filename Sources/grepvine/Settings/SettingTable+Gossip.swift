import GrepvineGossip
import GrepvineServer
import GrepvineTools

/// Tuning settings for the gossip membership protocol. `gossip.preset` supplies their defaults and
/// all other timings. All nodes of a cluster should use the same values.
extension Setting {
    static let gossip: [Setting] = [
        presetSetting(
            "gossip.probe_interval", .duration(.milliseconds(20)...(.seconds(60))),
            \.node.gossip.probeInterval, isStable: false,
            "Interval between failure detection probes, each of one node. Shorter detects crashes "
                + "sooner but adds traffic."),
        presetSetting(
            "gossip.probe_timeout", .duration(.milliseconds(5)...(.seconds(30))),
            \.node.gossip.probeTimeout, isStable: false,
            "Time to wait for a probe's reply before asking other nodes to probe the target. At "
                + "most half of --gossip-probe-interval."),
        presetSetting(
            "gossip.health_limit", .integer(1...32), \.node.gossip.maxLocalHealthMultiplier,
            isStable: false,
            "Maximum factor by which a node that is itself slow lengthens its probe interval and "
                + "timeout. Higher means fewer false alarms but later detection; 1 disables it"
                + " and the grace period."),
        presetSetting(
            "gossip.packet_size", .bytes(576...2000), \.node.gossip.maxPacketSize, isStable: false,
            "Maximum size of a gossip UDP packet. Larger packets carry more updates but may be "
                + "fragmented."),
        presetSetting(
            "gossip.resolve_retry", .duration(.milliseconds(100)...(.seconds(3600))),
            \.node.gossip.resolveIntervalIsolated,
            "Interval between DNS lookups of the seeds while no other node is known."),
        presetSetting(
            "gossip.dead_probe", .duration(.milliseconds(100)...(.seconds(3600))),
            \.node.gossip.maxDeadProbeDelay, isStable: false,
            "Maximum interval between probes of a dead cluster member, which never stop. Sets how "
                + "soon nodes reconnect after a network partition."),
    ]

    private static func presetSetting<Value: SettingValue>(
        _ key: String, _ kind: SettingKind, _ path: SettingBinding.Path<Value>,
        isStable: Bool = true, _ help: String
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
            isStable: isStable, help
        )
    }
}
