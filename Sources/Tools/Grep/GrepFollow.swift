import GrepvineDistCore
import GrepvineReports

/// The options and output of `grep --follow`.
struct GrepFollow: FeedPrinter {
    /// The flags that apply only to a search that ends.
    private static let refusedFlags = [
        "delete", "expire", "dry-run", "yes", "no-wait", "explain", "stats", "max-bytes",
        "max-reply-bytes", "at-least", "sortr", "total", "count-by", "older-than",
    ]
    private static let followFlags = ["skip-existing", "cursor-file", "once", "retry-for"]

    private var printer: GrepPrinter

    var isJSON: Bool { printer.style.format == .json }

    /// Returns the run of a followed grep, or nil if the command is an ordinary search.
    static func run(of invocation: Invocation, _ request: GrepCommandOptions) throws(CommandError)
        -> FeedRun<GrepFollow>?
    {
        let values = invocation.values
        guard values.toggle("follow") else {
            guard let flag = followFlags.first(where: values.isGiven) else { return nil }
            throw CommandError("--\(flag) requires --follow")
        }
        try values.refuse(refusedFlags, with: "follow")
        if let order = values.optionalText("sort"), order != "none" {
            throw CommandError("--sort \(order) cannot be used with --follow")
        }
        guard values["consistency"] == nil || request.query.consistency == .quorum else {
            throw CommandError("--follow always searches the existing documents at QUORUM")
        }
        var options = try FeedOptions(
            values, start: values.toggle("skip-existing") ? .now : .existing)
        if request.isQuiet { options.limit = 1 }
        var (query, grep) = (ChangeQuery(), request.query)
        (grep.limit, grep.cursor) = (nil, nil)
        query.grep = grep
        let follow = request.isQuiet ? nil : GrepFollow(printer: GrepPrinter(request.style))
        return FeedRun(query, options, follow, invocation.console)
    }

    mutating func print(_ event: ChangeEvent, to bytes: inout [UInt8]) {
        if case .hit(let hit) = event {
            printer.print(hit.decoded(), to: &bytes)
        } else if isJSON {
            bytes += ChangeJSONLinesEncoder.records(of: event)
        }
    }
}
