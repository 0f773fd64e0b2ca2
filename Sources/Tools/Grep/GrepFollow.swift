import GrepvineDistCore
import GrepvineReports

/// The options and output of `grep --follow`.
struct GrepFollow: FeedPrinter {
    /// The flags that apply only to a search that ends.
    private static let refusedFlags: [Setting] = [
        .delete, .expire, .dryRun, .confirmChange, .detach, .explain, .stats, .grep(.maxBytes),
        .grep(.maxReplyBytes), .grep(.atLeast), .grep(.sortReverse), .grep(.total), .grep(.countBy),
        .grep(.olderThan), .grep(.timeField),
    ]
    private static let followFlags: [Setting] = [.skipExisting, .cursorFile, .once, .feedRetry]

    private var printer: GrepPrinter

    var isJSON: Bool { printer.style.format == .json }

    /// Returns the run of a followed grep, or nil if the command is an ordinary search.
    static func run(of invocation: Invocation, _ request: GrepCommandOptions) throws(CommandError)
        -> FeedRun<GrepFollow>?
    {
        let values = invocation.values
        guard values[.follow] else {
            guard let flag = followFlags.first(where: values.isGiven)?.flag else { return nil }
            throw CommandError("--\(flag) requires --follow")
        }
        try values.refuse(refusedFlags, with: .follow)
        if let order = values.input(of: .grep(.sort)).text, order != "none" {
            throw CommandError("--sort \(order) cannot be used with --follow")
        }
        try require(
            !values.isSet(.grep(.consistency)) || request.query.consistency == .quorum,
            "--follow always searches the existing documents at QUORUM")
        var query = ChangeQuery()
        var grep = request.query
        grep.limit = nil
        grep.cursor = nil
        query.grep = grep
        query.start = values[.skipExisting] ? .now : .existing
        let follow = request.isQuiet ? nil : GrepFollow(printer: GrepPrinter(request.style))
        return try FeedRun(
            query, cursor: request.query.cursor, limit: request.isQuiet ? 1 : request.query.limit,
            duration: request.timeout, follow, invocation)
    }

    mutating func print(_ event: ChangeEvent, to bytes: inout [UInt8]) {
        if case .hit(let hit) = event {
            printer.print(hit.decoded(), to: &bytes)
        } else if isJSON {
            bytes += ChangeJSONLinesEncoder.records(of: event)
        }
    }
}
