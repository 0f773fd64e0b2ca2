import GrepvineDistCore

/// The flags that `watch` and `grep --follow` share: where the feed begins and when it ends.
struct FeedOptions {
    let start: GrepvineFeedStart
    let cursorFile: CursorFile?
    /// The number of changes or documents after which the command ends.
    let limit: Int?
    /// The time after which the command ends.
    let duration: Duration?
    /// Whether the command ends when the feed has caught up.
    let endsWhenCaughtUp: Bool
    let retryFor: Duration

    /// - Parameter start: The start of a feed without a cursor.
    init(
        _ values: ResolvedSettings, start: GrepvineFeedStart, cursor given: String?, limit: Int?,
        duration: Duration?
    ) throws(CommandError) {
        cursorFile = values[.cursorFile].map(CursorFile.init)
        guard given == nil || cursorFile == nil else {
            throw CommandError("--cursor cannot be used with --cursor-file")
        }
        self.start = (try cursorFile?.read() ?? given).map(GrepvineFeedStart.cursor) ?? start
        (self.limit, self.duration) = (limit, duration)
        endsWhenCaughtUp = values[.once]
        retryFor = values[.feedRetry]
    }
}
