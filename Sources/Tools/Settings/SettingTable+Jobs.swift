import GrepvineDistCore

/// Flags of `jobs`, and those with which `grep` starts a job.
extension Setting {
    static let jobCommands = [
        "jobs", "jobs list", "jobs show", "jobs cancel", "jobs wait", "compact",
    ]

    package static let jobFlags: [Setting] = [
        delete, expire, dryRun, confirmChange, detach,
        waitLimit.variant(
            .duration(.milliseconds(1)...(.seconds(30 * 86_400))), .connection, for: ["jobs wait"],
            "Maximum time to wait; the job continues afterwards. Default: no limit."),
        detach.variant(
            .toggle, .general, for: ["compact"], "Print the job's ID as soon as it has started."),
        json.variant(
            .toggle, .output, for: jobCommands, "Print each job as a JSON line."),
    ]

    package static let delete = Flag<Bool>(
        flag: "delete", .toggle, .general, for: ["grep"],
        "Delete the matching documents. Shows their number and asks first.")
    static let expire = Flag<Duration?>(
        flag: "expire", .duration(GrepJob.lifetimes), .general, for: ["grep"],
        "Give the matching documents this time to live. Shows their number and asks first.")
    static let dryRun = Flag<Bool>(
        flag: "dry-run", .toggle, .general, for: ["grep"],
        "With --delete or --expire: only count the documents.")
    static let confirmChange = Flag<Bool>(
        flag: "yes", .toggle, .general, for: ["grep"],
        "With --delete or --expire: do not ask. Required without a terminal.")
    static let detach = Flag<Bool>(
        flag: "no-wait", .toggle, .general, for: ["grep"],
        "With --delete or --expire: print the job's ID as soon as it has started.")
}
