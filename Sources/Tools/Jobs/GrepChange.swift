import GrepvineClient
import GrepvineDistCore
import GrepvineSearch

/// Runs `grep --delete` or `grep --expire`: counts the documents, asks, and starts a job.
struct GrepChange {
    private let invocation: Invocation
    private let query: GrepQuery
    private let action: GrepJob.Action

    /// The flags, besides those for the output, that make no sense for a change of all matches.
    private static let refusedFlags = [
        "max-count", "limit", "max-bytes", "max-reply-bytes", "cursor", "at-least",
    ]

    private var values: ResolvedSettings { invocation.values }
    private var console: Console { invocation.console }

    /// Returns nil if the command is an ordinary search.
    init?(_ invocation: Invocation, _ query: GrepQuery) throws(CommandError) {
        let (values, ttl) = (invocation.values, invocation.values.optionalDuration("expire"))
        guard values.toggle("delete") || ttl != nil else {
            guard let flag = ["dry-run", "yes", "no-wait"].first(where: values.toggle) else {
                return nil
            }
            throw CommandError("--\(flag) requires --delete or --expire")
        }
        let name = ttl == nil ? "--delete" : "--expire"
        var refused = Self.refusedFlags + (ttl == nil ? [] : ["delete"])
        refused += values.settings.filter { $0.section == .output }.map(\.flag)
        if values.toggle("dry-run") { refused.append("no-wait") }
        for flag in refused where flag != "json" && flag != "color" {
            guard case .flag = values[flag]?.origin else { continue }
            let other = flag == "no-wait" ? "--dry-run" : name
            throw CommandError("--\(flag) cannot be used with \(other)")
        }
        guard values["consistency"] == nil || query.consistency == .quorum else {
            throw CommandError("\(name) always searches at QUORUM")
        }
        guard invocation.console.canAsk || values.toggle("yes") || values.toggle("dry-run") else {
            throw CommandError(
                "\(name) asks for confirmation, which needs a terminal; use --yes to confirm, or"
                    + " --dry-run to count the documents; nothing was changed")
        }
        (self.invocation, self.query) = (invocation, query)
        action = ttl.map(GrepJob.Action.expire) ?? .delete
        if let problem = GrepJob(query, action).patternProblem {
            throw CommandError("\(problem); nothing was changed")
        }
    }

    func run(_ client: Client) async throws -> ExitCode {
        var work = GrepJob(query, action)
        // The cutoff precedes the count, so the job changes no document that was not counted.
        if !values.toggle("dry-run") { work.cutoff = try await client.jobs(.cutoff).cutoff }
        let preview = try await ChangePreview(work, client, timeout: values.givenTimeout)
        work.expectedCount = preview.count
        if let warning = preview.warning { console.printMessage("grepvine: \(warning)") }
        if let note = preview.untestedNote { console.printMessage("grepvine: \(note)") }
        guard preview.count > 0, !values.toggle("dry-run") else {
            console.output.write(
                values.toggle("json")
                    ? preview.json : "\(preview.summary); nothing was changed\n\(preview.keyLines)")
            if preview.warning != nil { return .partial }
            return preview.count > 0 ? .success : .negative
        }
        try confirm(preview)
        let code = try await JobWatcher.start(.grep(work), client, invocation)
        return values.toggle("no-wait") && preview.warning != nil ? .partial : code
    }

    private func confirm(_ preview: ChangePreview) throws(CommandError) {
        guard !values.toggle("yes") else { return console.printMessage(preview.summary) }
        let object = preview.count == 1 ? "it" : "them"
        let question =
            switch action {
            case .delete: "Delete \(object)?"
            case .expire(let ttl): "Let \(object) expire in \(DurationFormat.text(ttl))?"
            }
        try console.confirm("\(preview.summary):\n\(preview.keyLines)\(question)")
    }
}
