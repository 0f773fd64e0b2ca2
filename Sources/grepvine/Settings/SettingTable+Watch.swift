import GrepvineTools

/// The flags of `watch`, and those with which `grep` follows new matches.
extension Setting {
    private static let followers = ["watch", "grep"]

    static let watch: [Setting] = [
        Setting(
            flag: "follow", .toggle, .following, for: ["grep"],
            "Print the existing matches, and then each new version of a document that matches."),
        Setting(
            flag: "skip-existing", .toggle, .following, for: ["grep"],
            "With --follow: print only documents that are written from now on."),
        Setting(
            flag: "existing", .toggle, .following, for: ["watch"],
            "Print the existing keys first, read at QUORUM."),
        Setting(
            flag: "cursor", .text("CURSOR"), .following, for: ["watch"],
            "Continue from the cursor that an earlier run printed."),
        Setting(
            flag: "cursor-file", .raw("FILE"), .following, for: followers,
            "Continue from the cursor in this file if it exists, and keep the file up to date."),
        Setting(
            flag: "once", .toggle, .following, for: followers,
            "Exit when the feed has caught up, instead of waiting for further changes."),
        Setting(
            flag: "limit", .integer(1...Int.max), .following, for: ["watch"],
            "Exit after this many changes."),
        Setting(
            flag: "timeout", .duration(.milliseconds(1)...(.seconds(86_400))), .following,
            for: ["watch"], "Exit after this time. Default: no limit."),
        Setting(
            flag: "retry-for", .duration(.zero...(.seconds(86_400))), default: .text("60s"),
            .following, for: followers,
            "How long to try other nodes after the feed was interrupted."),
        Setting(flag: "values", .toggle, .output, for: ["watch"], "Print the new values."),
        Setting(
            flag: "expiries", .toggle, .output, for: ["watch"],
            "Print a change when a value expires."),
        Setting(
            flag: "json", .toggle, .output, for: ["watch"],
            "Print changes, gaps and checkpoints as JSON Lines, as GET /v1/changes does."),
    ]
}
