/// The flags of `watch`, and those with which `grep` follows new matches.
extension Setting {
    private static let followers = ["watch", "grep"]

    package static let watchFlags: [Setting] = [
        follow, skipExisting, existing, watchCursor, cursorFile, once, watchLimit,
        waitLimit.variant(
            .duration(.milliseconds(1)...(.seconds(86_400))), .following, for: ["watch"],
            "Exit after this time. Default: no limit."),
        feedRetry, printValues, expiries,
        json.variant(
            .toggle, .output, for: ["watch"],
            "Print changes, gaps and checkpoints as JSON Lines, as GET /v1/changes does."),
    ]

    package static let follow = Flag<Bool>(
        flag: "follow", .toggle, .following, for: ["grep"],
        "Print the existing matches, and then each new version of a document that matches.")
    static let skipExisting = Flag<Bool>(
        flag: "skip-existing", .toggle, .following, for: ["grep"],
        "With --follow: print only documents that are written from now on.")
    static let existing = Flag<Bool>(
        flag: "existing", .toggle, .following, for: ["watch"],
        "Print the existing keys first, read at QUORUM.")
    static let watchCursor = Flag<String?>(
        flag: "cursor", .text("CURSOR"), .following, for: ["watch"],
        "Continue from the cursor that an earlier run printed.")
    static let cursorFile = Flag<RawArgument?>(
        flag: "cursor-file", .raw("FILE"), .following, for: followers,
        "Continue from the cursor in this file if it exists, and keep the file up to date.")
    static let once = Flag<Bool>(
        flag: "once", .toggle, .following, for: followers,
        "Exit when the feed has caught up, instead of waiting for further changes.")
    static let watchLimit = Flag<Int?>(
        flag: "limit", .integer(1...Int.max), .following, for: ["watch"],
        "Exit after this many changes.")
    static let feedRetry = Flag<Duration>(
        flag: "retry-for", .duration(.zero...(.seconds(86_400))), default: .text("60s"), .following,
        for: followers, "How long to try other nodes after the feed was interrupted.")
    static let printValues = Flag<Bool>(
        flag: "values", .toggle, .output, for: ["watch"], "Print the new values.")
    static let expiries = Flag<Bool>(
        flag: "expiries", .toggle, .output, for: ["watch"], "Print a change when a value expires.")
}
