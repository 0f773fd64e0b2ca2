/// The groups into which a grep counts its hits.
///
/// `total`, `prefix` and `interval` count what `GrepQuery.output` names: matching lines by default,
/// matches for `matchCounts`, and documents for `keys` and `keysWithoutMatch`.
@nonexhaustive public enum GrepGrouping: Hashable, Sendable {
    /// One group with an empty value (`--total`).
    case total
    /// The values that a JSON path such as `$.status` selects in each matching document or element.
    /// A string has no quotes or escapes, and any other value is JSON without white space.
    case jsonPath(String)
    /// The text of each match, as `-o` prints it.
    case match
    /// The key up to and including the first `:` or `/` after `GrepQuery.keyPrefix`. Keys that have
    /// neither form the group `keyPrefix`. A leading separator and number do not end a group, so
    /// Django's `:1:user:5` is in `:1:user:`.
    case prefix
    /// `GrepHit.time`, in intervals of whole milliseconds since 1970. The value is the start of the
    /// interval in RFC 3339, in UTC.
    case interval(Duration)

    /// The maximum number of groups: 250,000.
    package static let maxGroups = 250_000
    /// The maximum total length of the groups' values: 8 MiB.
    package static let maxBytes = 8 << 20
    /// The maximum length of one group's value: 32 KiB.
    package static let maxValueLength = 32 << 10

    /// Parses a JSON path, `match`, `prefix` or a duration. The path is not validated.
    package init?(_ text: String) {
        switch (text.lowercased(), DurationFormat.parse(text)) {
        case ("match", _): self = .match
        case ("prefix", _): self = .prefix
        case (_, let length?): self = .interval(length)
        case _ where text.hasPrefix("$"): self = .jsonPath(text)
        default: return nil
        }
    }

    /// Returns the reason why a query cannot be counted in these groups; nil if it can.
    func problem(in query: GrepQuery) -> String? {
        guard query.cursor == nil, query.order == .key else {
            return "a count has no cursor or order"
        }
        switch self {
        case .match
        where query.pattern.isEmpty || query.options.inverted
            || query.output == .keysWithoutMatch:
            return "a count by match needs a pattern that selects matching lines"
        case .jsonPath where query.target.isListing || query.target == .keys:
            return "a count by JSON path needs a search of values"
        case .jsonPath where query.output == .keysWithoutMatch:
            return "a count by JSON path needs matching lines"
        case .jsonPath(let path) where path.utf8.count > GrepFilter.maxTextLength:
            return "the JSON path exceeds the limit of \(GrepFilter.maxTextLength) bytes"
        case .interval(let length) where length < .milliseconds(1) || length > .seconds(1 << 32):
            return "the interval of a count must be between 1 ms and 136 years"
        default: return nil
        }
    }
}

/// The number of hits in one group. See `GrepGrouping`.
public struct GrepCount: Hashable, Sendable {
    /// The value that the hits have in common.
    public var value: [UInt8]
    /// The number of lines, matches, documents or JSON values.
    public var count: Int

    /// `value` as UTF-8, with U+FFFD in place of invalid bytes.
    public var text: String { String(decoding: value, as: UTF8.self) }

    package init(_ value: [UInt8], count: Int) {
        self.value = value
        self.count = count
    }
}
