import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

/// The options of `/v1/grep` that make it follow new matches. The Redis command and jobs do not
/// have them.
struct GrepFollowOptions {
    private var values: [String: Bool] = [:]

    /// The description of each option.
    static let all: KeyValuePairs = [
        "follow": "Whether the response continues with new matches, and does not end.",
        "existing": "With follow, false to leave out the existing matches.",
    ]

    /// The options of a grep that bound or refine a single search.
    private static let incompatible: [GrepOption] = [
        .limit, .maxReplyBytes, .timeout, .atLeast, .sort, .sortReverse, .total, .countBy,
        .timeField,
    ]

    /// Takes the parameter if it is one of these options, and returns whether it is.
    mutating func take(_ parameter: HTTPParameter) throws(GrepOptionError) -> Bool {
        guard let name = Self.all.first(where: { parameter.name.elementsEqual($0.key.utf8) })?.key
        else { return false }
        try set(name, try GrepRequestBuilder.parseFlag(name, parameter.value))
        return true
    }

    /// Takes the member if it is one of these options, and returns whether it is.
    mutating func take(_ member: JSONValue.Member) throws(GrepOptionError) -> Bool {
        guard Self.all.contains(where: { $0.key == member.name }) else { return false }
        guard case .bool(let isOn) = member.value else {
            throw GrepOptionError("\(member.name) must be true or false, got \(member.value.kind)")
        }
        try set(member.name, isOn)
        return true
    }

    /// Returns the query that follows the grep; nil if the grep is not followed.
    func query(following grep: GrepRequestBuilder) throws(HTTPProblem) -> ChangeQuery? {
        guard values["follow"] == true else {
            if values["existing"] == false { throw .badRequest("existing=false requires follow") }
            return nil
        }
        if let name = Self.incompatible.first(where: grep.has)?.name {
            throw .badRequest("follow and \(name) are mutually exclusive")
        }
        var query = ChangeQuery()
        query.start = try GrepvineFeedStart(
            cursor: grep.query.cursor, existing: values["existing"], default: .existing)
        query.grep = grep.query
        query.grep?.cursor = nil
        return query
    }

    private mutating func set(_ name: String, _ isOn: Bool) throws(GrepOptionError) {
        guard values.updateValue(isOn, forKey: name) == nil else {
            throw GrepOptionError("\(name) is specified more than once")
        }
    }
}
