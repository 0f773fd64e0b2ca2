import Grepvine
import GrepvineDistCore
import GrepvineReports
import GrepvineSearch

/// Runs `grep --delete` or `grep --expire`: counts the documents, asks, and starts a job.
struct GrepChange {
    private let invocation: Invocation
    private let query: GrepQuery
    private let action: GrepJob.Action
    private let patterns: [ListedPattern]

    /// The flags, besides those for the output, that make no sense for a change of all matches.
    private static let refusedFlags = Setting.grepOptions
        .filter { $0.option.role == .extent && $0.option !== GrepOption.consistency }.map(\.setting)

    private var values: ResolvedSettings { invocation.values }
    private var console: Console { invocation.console }

    /// Returns nil if the command is an ordinary search.
    init?(_ invocation: Invocation, _ request: GrepCommandOptions) throws(CommandError) {
        let query = request.query
        let values = invocation.values
        let ttl = invocation.values[.expire]
        guard values[.delete] || ttl != nil else {
            let flags: [Setting] = [.dryRun, .confirmChange, .detach]
            guard let flag = flags.first(where: values.isGiven)?.flag else { return nil }
            throw CommandError("--\(flag) requires --delete or --expire")
        }
        let name = ttl == nil ? "--delete" : "--expire"
        var refused = Self.refusedFlags + (ttl == nil ? [] : [Setting.delete])
        refused += values.settings.filter { $0.section == .output }
        if values[.dryRun] { refused.append(.detach) }
        for setting in refused where setting != .json && setting != .color {
            guard values.isExplicit(setting) else { continue }
            let other = setting == .detach ? "--dry-run" : name
            throw CommandError("--\(setting.flag) cannot be used with \(other)")
        }
        try require(
            !values.isSet(.grep(.consistency)) || query.consistency == .quorum,
            "\(name) always searches at QUORUM")
        try require(
            invocation.console.canAsk || values[.confirmChange] || values[.dryRun],
            "\(name) asks for confirmation, which needs a terminal; use --yes to confirm, or"
                + " --dry-run to count the documents; nothing was changed")
        self.invocation = invocation
        self.query = query
        patterns = request.listedPatterns
        action = ttl.map(GrepJob.Action.expire) ?? .delete
        if let problem = GrepJob(query, action).patternProblem {
            throw CommandError("\(problem); nothing was changed")
        }
    }

    func run(_ client: GrepvineClient) async throws -> ExitCode {
        // The plan fixes the time from which the count and the job measure ages.
        let plan = try await client.job(.plan(.grep(GrepJob(query, action)))).job
        guard case .grep(var work) = plan.specification else {
            throw CommandError("the node has planned another job; nothing was changed")
        }
        let preview = try await ChangePreview(
            work, for: plan.owner, client, timeout: values.givenTimeout)
        work.expectedCount = preview.count
        if let warning = preview.warning { console.warn(warning) }
        if let warning = preview.obstacleWarning { console.warn(warning) }
        if let note = preview.untestedNote { console.warn(note) }
        if let note = preview.unrecognizedNote { console.warn(note) }
        if preview.count > 0 { try await nameBroadestPattern(of: work, client) }
        guard preview.count > 0, !values[.dryRun] else {
            invocation.print(
                "\(preview.summary); nothing was changed\n\(preview.keyLines)", json: preview.json)
            if preview.isPartial { return .partial }
            return preview.count > 0 ? .success : .negative
        }
        try confirm(preview)
        let code = try await JobWatcher.start(.grep(work), client, invocation)
        return values[.detach] && preview.isPartial ? .partial : code
    }

    /// Shows a heading or a common word that has got into a list of people.
    private func nameBroadestPattern(of work: GrepJob, _ client: GrepvineClient) async throws {
        let ranking = PatternRanking(
            patterns: patterns, work: work, client: client, timeout: values.givenTimeout)
        guard let (pattern, count) = try await ranking.broadest() else { return }
        console.printMessage(
            "of \(patterns.count.grouped) patterns, `\(TerminalText.line(pattern))`"
                + " selects the most: "
                + count.counted("document", grouped: true))
    }

    private func confirm(_ preview: ChangePreview) throws(CommandError) {
        guard !values[.confirmChange] else { return console.printMessage(preview.summary) }
        let object = preview.count == 1 ? "it" : "them"
        let question =
            switch action {
            case .delete: "Delete \(object)?"
            case .expire(let ttl): "Let \(object) expire in \(DurationFormat.text(ttl))?"
            }
        try console.confirm("\(preview.summary):\n\(preview.keyLines)\(question)")
    }
}
