import GrepvineTools

/// All subcommands, in the order in which help lists them.
extension Command {
    static let all: [Command] = [
        .serve, .dev, .load, .importDocuments, .export,
        .grep, .watch, .keys, .stats, .top,
        .get, .set, .del, .ttl, .expire, .lock, .mcp, .status, .ready,
        .members, .topology, .topologyPlan, .topologyApply, .topologyAbort, .leave, .remove, .check,
        .jobs, .jobsList, .jobsShow, .jobsCancel, .jobsWait, .compact,
        .explain, .inspect, .backupCreate, .backupVerify, .backupList, .restore, .repair,
        .awaitSync, .configShow, .configCheck, .configList, .configSet, .ruleSet, .ruleList,
        .ruleShow,
        .ruleDelete, .certsCreate, .certsClient, .certsRenew,
        .userAdd, .userList, .userRemove, .tokenCreate, .tokenList, .tokenRevoke, .keyringGenerate,
        .keyringList,
        .keyringAdd, .keyringUse,
        .keyringRemove, .chaosSet, .chaosPartition, .chaosShow, .chaosHeal, .bench, .man,
        .completion, .version,
    ]

    var settings: [Setting] { Setting.accepted(by: name) }

    /// The commands whose names begin with this one's, such as `topology plan` for `topology`.
    var subcommands: [Command] { Self.all.filter { $0.name.hasPrefix(name + " ") } }
}
