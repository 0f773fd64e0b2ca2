/// The grep result for one document (the value of one key).
public struct GrepHit: Hashable, Sendable {
    /// A matching line or a context line of a document.
    public struct Line: Hashable, Sendable {
        /// The line number, starting at 1.
        public var number: Int
        /// The byte offset of the start of the line in the document.
        public var offset: Int
        /// The bytes of the line, without its line feed.
        public var bytes: [UInt8]
        /// True for a line that the query selected, false for a context line.
        public var isMatch: Bool
        /// The byte ranges in `bytes` that match the pattern, ascending and non-overlapping. Empty
        /// for context lines, except in an inverted search, where the context lines are the ones
        /// that match.
        public var matches: [Range<Int>]
        /// Whether the line ends with a line feed. Only the last line of a document can lack one.
        package var hasLineFeed: Bool

        package init(
            number: Int, offset: Int, text: [UInt8], isMatch: Bool, matches: [Range<Int>] = [],
            hasLineFeed: Bool = true
        ) {
            self.number = number
            self.offset = offset
            bytes = text
            self.isMatch = isMatch
            self.matches = matches
            self.hasLineFeed = hasLineFeed
        }
    }

    /// The key of the document.
    public var key: GrepvineKey
    /// The version of the document that was searched.
    public var version: GrepvineVersion
    /// The document's own time if the query has a `GrepQuery.timeField`, and otherwise the time at
    /// which that version was written.
    public var time: GrepvineTime { recordTime?.wall ?? version.clock.wall }
    package var recordTime: RecordTime?
    /// The number of matching lines, up to `GrepQuery.limitPerDocument`.
    public var matchingLines: Int
    /// The number of individual matches in the matching lines. It is 0 unless the query's output is
    /// `lines` or `matchCounts`.
    public var matches: Int
    /// The matching lines and their context, in line order. Empty unless the query's output is
    /// `lines`.
    public var lines: [Line]
    /// The byte offset of the document's first NUL byte, or nil if the search detected none. See
    /// `GrepQuery.BinaryMode`.
    package var binaryOffset: Int?
    /// The encodings that were removed to find this hit. Unless it is empty, the lines and their
    /// offsets are those of the decoded value.
    package var encodings: GrepEncodings

    package init(
        key: GrepvineKey, version: GrepvineVersion, matchingLines: Int, matches: Int = 0,
        lines: [Line] = [],
        binaryOffset: Int? = nil, encodings: GrepEncodings = [], recordTime: RecordTime? = nil
    ) {
        self.recordTime = recordTime
        self.key = key
        self.version = version
        self.matchingLines = matchingLines
        self.matches = matches
        self.lines = lines
        self.binaryOffset = binaryOffset
        self.encodings = encodings
    }
}
