/// Flags of the commands that show and change the topology.
extension Setting {
    /// The commands that can wait for a rebalance, and whose `--timeout` limits that wait.
    package static let rebalanceCommands = [
        "topology", "topology apply", "topology abort", "leave", "remove",
    ]
    package static let topologyCommands = rebalanceCommands + ["topology plan", "check"]

    package static let topology: [Setting] = [
        Setting(
            flag: "timeout", .duration(.milliseconds(1)...(.seconds(30 * 86_400))), .connection,
            for: rebalanceCommands,
            "Maximum time to wait; the rebalance continues afterwards. Default: no limit."),
        Setting(
            flag: "wait", .toggle, .general, for: ["topology", "topology apply", "topology abort"],
            "Show progress and wait until nothing is moving."),
        Setting(
            flag: "no-wait", .toggle, .general, for: ["leave", "remove"],
            "Return as soon as the rebalance has started."),
        Setting(
            flag: "force", .toggle, .general, for: ["remove", "topology plan"],
            "Remove the members even if partitions lose their last owner and become empty, or if "
                + "the council has no majority. The members must never run again."),
        Setting(
            flag: "safe-to-stop", .toggle, .general, for: ["check"],
            "Check that the cluster keeps its quorums without the named members."),
    ]
}
