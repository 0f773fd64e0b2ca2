import GrepvineDistCore
import GrepvineTools

/// Flags of `jobs`, and those with which `grep` starts a job.
extension Setting {
    static let jobCommands = [
        "jobs", "jobs list", "jobs show", "jobs cancel", "jobs wait", "compact",
    ]

    static let jobs: [Setting] = [
        Setting(
            flag: "delete", .toggle, .general, for: ["grep"],
            "Delete the matching documents. Shows their number and asks first."),
        Setting(
            flag: "expire", .duration(GrepJob.lifetimes), .general, for: ["grep"],
            "Give the matching documents this time to live. Shows their number and asks first."),
        Setting(
            flag: "dry-run", .toggle, .general, for: ["grep"],
            "With --delete or --expire: only count the documents."),
        Setting(
            flag: "yes", .toggle, .general, for: ["grep"],
            "With --delete or --expire: do not ask. Required without a terminal."),
        Setting(
            flag: "no-wait", .toggle, .general, for: ["grep"],
            "With --delete or --expire: print the job's ID as soon as it has started."),
        Setting(
            flag: "timeout", .duration(.milliseconds(1)...(.seconds(30 * 86_400))), .connection,
            for: ["jobs wait"],
            "Maximum time to wait; the job continues afterwards. Default: no limit."),
        Setting(
            flag: "no-wait", .toggle, .general, for: ["compact"],
            "Print the job's ID as soon as it has started."),
        Setting(flag: "json", .toggle, .output, for: jobCommands, "Print each job as a JSON line."),
    ]
}
