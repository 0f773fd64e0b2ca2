import GrepvineDocuments
import GrepvineJSON
import GrepvineReports

extension GrepRequestBuilder {
    /// Parses the query string of a GET, or the JSON object in a POST. The options that only
    /// HTTP has are stored in `follow`.
    init(_ call: HTTPCall, follow: inout GrepFollowOptions) throws(HTTPProblem) {
        let members =
            call.request.method == "POST" ? try Self.members(call.request, call.body) : nil
        do throws(GrepOptionError) {
            if let members {
                var rest: [JSONValue.Member] = []
                for member in members where try !follow.take(member) { rest.append(member) }
                self = try GrepRequestBuilder(rest)
            } else {
                var rest: [HTTPParameter] = []
                for item in call.parameters where try !follow.take(item) { rest.append(item) }
                self = try GrepRequestBuilder(rest)
            }
        } catch {
            throw .badRequest(error.message)
        }
    }

    static func members(
        _ request: HTTPRequest, _ body: [UInt8]
    ) throws(HTTPProblem) -> [JSONValue.Member] {
        guard (request.query ?? "").isEmpty else {
            throw .badRequest(
                "a POST request must pass its options in the body, not in the query string")
        }
        let type = request.header("content-type") ?? "application/json"
        let mediaType = type.prefix { $0 != ";" && $0 != " " }.lowercased()
        guard mediaType == "application/json" else {
            throw HTTPProblem(
                415, "unsupported-media-type",
                "content type is \(mediaType.prefix(64)), it must be application/json")
        }
        do throws(JSONError) {
            guard case .object(let members) = try JSONValue(decoding: body) else {
                throw JSONError(reason: "expected an object", offset: 0)
            }
            return members
        } catch {
            throw .badRequest(error.description)
        }
    }

    private static let pattern = "pattern"

    init(_ members: [JSONValue.Member]) throws(GrepOptionError) {
        let pattern = members.first { $0.name == Self.pattern }?.value
        if let pattern, pattern.string == nil {
            throw GrepOptionError("pattern must be a string, got \(pattern.kind)")
        }
        try self.init(pattern: (pattern?.string).map { Array($0.utf8) })
        for member in members where member.name != Self.pattern {
            try set(GrepOption.named(member.name), member.value)
        }
        self = try validated()
    }

    private init(_ parameters: [HTTPParameter]) throws(GrepOptionError) {
        let patterns = parameters.filter { $0.name == Array(Self.pattern.utf8) }
        guard patterns.count <= 1 else {
            throw GrepOptionError("pattern is specified more than once")
        }
        try self.init(pattern: patterns.first?.value)
        for parameter in parameters where parameter != patterns.first {
            let name = String(decoding: parameter.name.prefix(64), as: UTF8.self)
            try set(GrepOption.named(name), parameter.value)
        }
        self = try validated()
    }
}
