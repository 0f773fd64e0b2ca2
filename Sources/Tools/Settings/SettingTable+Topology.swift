/// Flags of the commands that show and change the topology.
extension Setting {
    /// The commands that can wait for a rebalance, and whose `--timeout` limits that wait.
    package static let rebalanceCommands = [
        "topology", "topology apply", "topology abort", "leave", "remove",
    ]
    package static let topologyCommands = rebalanceCommands + ["topology plan", "check"]

    package static let topologyFlags: [Setting] = [
        waitLimit, wait, noWait, force, safeToStop, ifMember,
    ]

    static let waitLimit = Flag<Duration?>(
        flag: "timeout", .duration(.milliseconds(1)...(.seconds(30 * 86_400))), .connection,
        for: rebalanceCommands,
        "Maximum time to wait; the rebalance continues afterwards. Default: no limit.")
    static let wait = Flag<Bool>(
        flag: "wait", .toggle, .general, for: ["topology", "topology apply", "topology abort"],
        "Show progress and wait until nothing is moving.")
    static let noWait = Flag<Bool>(
        flag: "no-wait", .toggle, .general, for: ["leave", "remove"],
        "Return as soon as the rebalance has started.")
    static let force = Flag<Bool>(
        flag: "force", .toggle, .general, for: ["remove", "topology plan"],
        "Remove the members even if partitions lose their last owner and become empty, or if "
            + "the council has no majority. The members must never run again.")
    static let safeToStop = Flag<Bool>(
        flag: "safe-to-stop", .toggle, .general, for: ["check"],
        "Check that the cluster keeps its quorums without the named members.")
    static let ifMember = Flag<Bool>(
        flag: "if-member", .toggle, .general, for: ["leave"],
        "Skip names that are not members, such as nodes that have already left.")
}
