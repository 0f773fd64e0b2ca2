import GrepvineDistCore
import GrepvineServer
import GrepvineTools

/// Settings for fault injection: `--enable-chaos` on nodes and the flags of the `chaos` commands.
extension Setting {
    static let chaosCommands = ["chaos set", "chaos partition", "chaos show", "chaos heal"]

    static let chaos: [Setting] = [
        Setting(
            key: "enableChaos", .toggle, to: \.node.allowsChaos, .node,
            for: ["serve", "dev", "config show"],
            "For tests: allow `grepvine chaos` to drop, delay and block this node's internode "
                + "traffic. Anyone who can reach the port can then do so."),
        Setting(
            flag: "peer", .text("NAME|all"), default: .text("all"), .general,
            for: ["chaos set", "chaos partition"], "Peer whose traffic is affected."),
        Setting(
            flag: "peer", .text("NAME|all"), .general, for: ["chaos heal"],
            "Remove only the faults for this peer. Default: all peers."),
        Setting(
            flag: "direction", .choice(["in", "out", "both"]), default: .text("both"), .general,
            for: ["chaos set", "chaos partition"],
            "Affect traffic from the peer (in), to the peer (out), or both."),
        Setting(
            flag: "drop", .percentage, default: .text("0%"), .general, for: ["chaos set"],
            "Percentage of internode messages (UDP and TCP) to drop."),
        Setting(
            flag: "duplicate", .percentage, default: .text("0%"), .general, for: ["chaos set"],
            "Percentage of internode messages (UDP and TCP) to deliver twice."),
        Setting(
            flag: "delay", .duration(.zero...LinkFaults.maxDelay), default: .text("0ms"),
            .general, for: ["chaos set"],
            "Delay added to every internode message (UDP and TCP)."),
        Setting(
            flag: "jitter", .duration(.zero...LinkFaults.maxDelay), default: .text("0ms"),
            .general, for: ["chaos set"],
            "Random variation of --delay, up or down. TCP messages keep their order; UDP packets "
                + "may not."),
        Setting(
            flag: "for", .duration(.milliseconds(1)...ChaosRequest.maxDuration), .general,
            for: ["chaos set", "chaos partition"],
            "Remove the fault after this time. Default: keep it until `grepvine chaos heal`."),
    ]
}
