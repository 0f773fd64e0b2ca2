import GrepvineDistCore

/// The flags of the `chaos` commands.
extension Setting {
    static let chaosCommands = ["chaos set", "chaos partition", "chaos show", "chaos heal"]

    package static let chaosFlags: [Setting] = [
        peer,
        peer.variant(
            .text("NAME|all"), .general, for: ["chaos heal"],
            "Remove only the faults for this peer. Default: all peers."),
        direction, drop, duplicate, delay, jitter, faultDuration,
    ]

    static let peer = Flag<String?>(
        flag: "peer", .text("NAME|all"), default: .text("all"), .general,
        for: ["chaos set", "chaos partition"], "Peer whose traffic is affected.")
    static let direction = Flag<ChaosDirections>(
        flag: "direction", .choice(["in", "out", "both"]), default: .text("both"), .general,
        for: ["chaos set", "chaos partition"],
        "Affect traffic from the peer (in), to the peer (out), or both.")
    static let drop = Flag<Probability>(
        flag: "drop", .percentage, default: .text("0%"), .general, for: ["chaos set"],
        "Percentage of internode messages (UDP and TCP) to drop.")
    static let duplicate = Flag<Probability>(
        flag: "duplicate", .percentage, default: .text("0%"), .general, for: ["chaos set"],
        "Percentage of internode messages (UDP and TCP) to deliver twice.")
    static let delay = Flag<Duration>(
        flag: "delay", .duration(.zero...LinkFaults.maxDelay), default: .text("0ms"), .general,
        for: ["chaos set"], "Delay added to every internode message (UDP and TCP).")
    static let jitter = Flag<Duration>(
        flag: "jitter", .duration(.zero...LinkFaults.maxDelay), default: .text("0ms"), .general,
        for: ["chaos set"],
        "Random variation of --delay, up or down. TCP messages keep their order; UDP packets "
            + "may not.")
    static let faultDuration = Flag<Duration?>(
        flag: "for", .duration(.milliseconds(1)...ChaosRequest.maxDuration), .general,
        for: ["chaos set", "chaos partition"],
        "Remove the fault after this time. Default: keep it until `grepvine chaos heal`.")
}
