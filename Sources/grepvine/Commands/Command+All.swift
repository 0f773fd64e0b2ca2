import GrepvineTools

/// All subcommands, in the order in which help lists them.
extension Command {
    static let all: [Command] = everyday + groups.flatMap(\.commands)

    static let bench = makeBench(commit: buildCommit())

    static let everyday: [Command] = [
        .dev, .serve, .get, .set, .del, .keys, .grep, .importDocuments, .status, .bench,
    ]

    static let groups: [(title: String, commands: [Command])] = [
        ("Data", data), ("Cluster", cluster), ("Maintenance", maintenance), ("Security", security),
        ("Other", [.mcp, .man, .completion, .version]), ("Testing (unstable)", testing),
    ]

    private static let data: [Command] = [
        .load, .export, .watch, .stats, .top, .ttl, .expire, .lock, .leases, .leasesBreak,
        .ruleSet, .ruleList, .ruleShow, .ruleDelete,
    ]
    private static let cluster: [Command] = [
        .members, .topology, .topologyPlan, .topologyApply, .topologyAbort, .leave, .remove, .check,
        .ready, .explain, .configShow, .configCheck, .configList, .configSet,
    ]
    private static let maintenance: [Command] = [
        .backupCreate, .backupVerify, .backupList, .restore, .jobs, .jobsList, .jobsShow,
        .jobsCancel, .jobsWait, .compact, .repair, .awaitSync, .inspect,
    ]
    private static let security: [Command] = [
        .certsCreate, .certsClient, .certsRenew, .userAdd, .userList, .userRemove, .tokenCreate,
        .tokenList, .tokenRevoke, .keyringGenerate, .keyringList, .keyringAdd, .keyringUse,
        .keyringRemove,
    ]
    private static let testing: [Command] = [.chaosSet, .chaosPartition, .chaosShow, .chaosHeal]

    /// The paragraph that marks a tool for testing; empty for other commands.
    var stabilityNote: [String] {
        guard Self.testing.contains(where: { $0.name == name }) else { return [] }
        return [
            "Unstable: the flags and output of this tool for testing may change in any release."
        ]
    }

    /// The paragraphs that the help of this command's group has after its list of commands.
    var groupDetails: [String] {
        name.hasPrefix("chaos ") ? stabilityNote + Self.chaosOverview : []
    }

    var settings: [Setting] { Setting.accepted(by: name) }

    /// The commands whose names begin with this one's, such as `topology plan` for `topology`.
    var subcommands: [Command] { Self.all.filter { $0.name.hasPrefix(name + " ") } }
}
