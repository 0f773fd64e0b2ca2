import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

/// The declaration of one argument of a tool. Its schema and its validation both derive from it.
struct MCPParameter: Sendable {
    enum Kind: Sendable {
        case text
        case texts
        case flag
        case integer(ClosedRange<Int>)
        case choice([String])
    }

    let name: String
    let kind: Kind
    let description: String
    private(set) var isRequired = false

    /// Declares a string argument.
    init(_ name: String, isRequired: Bool = false, _ description: String) {
        self.init(name, .text, description)
        self.isRequired = isRequired
    }

    /// Declares an optional argument of another kind.
    init(_ name: String, _ kind: Kind, _ description: String) {
        self.name = name
        self.kind = kind
        self.description = description
    }

    static let key = MCPParameter("key", isRequired: true, "The key of the document.")
    static let prefix = MCPParameter(
        "prefix", "Only keys that begin with this text. End a folder with /. Default: all keys.")
    static let cursor = MCPParameter(
        "cursor", "The cursor of the previous result. Repeat the other arguments unchanged.")

    /// Returns the pattern and the grep options that have one of these roles.
    static func grep(_ roles: [GrepOption.Role]) -> [MCPParameter] {
        var parameters = [MCPParameter("pattern", "A regular expression that a line must match.")]
        for option in GrepOption.table where roles.contains(option.role) {
            guard let spelling = option.mcp else { continue }
            let kind: Kind =
                switch option.kind {
                case .flag: .flag
                case .number(let range, _):
                    .integer(range.lowerBound...(spelling.max ?? range.upperBound))
                case .bytes, .text, .keyVersion: spelling.isList ? .texts : .text
                }
            parameters.append(MCPParameter(spelling.name, kind, option.help(for: spelling)))
        }
        return parameters
    }

    /// An optional argument allows null, because strict agent libraries send every argument.
    var schema: OpenAPISchema {
        let type: OpenAPISchema =
            switch kind {
            case .text: .string
            case .texts: .array(of: .string)
            case .flag: .boolean
            case .integer(let range): .integer(in: range)
            case .choice(let values): .enumeration(values)
            }
        return (isRequired ? type : type.orNull).described(description)
    }

    fileprivate func check(_ value: JSONValue) throws(GrepvineError) {
        let expected: String
        switch kind {
        case .text:
            if value.string != nil { return }
            expected = "a string"
        case .texts:
            if case .array(let items) = value, items.allSatisfy({ $0.string != nil }) { return }
            expected = "an array of strings"
        case .flag:
            if case .bool = value { return }
            expected = "true or false"
        case .integer(let range):
            if case .number(let number) = value, Int(exactly: number).map(range.contains) == true {
                return
            }
            expected = "an integer from \(range.lowerBound) to \(range.upperBound)"
        case .choice(let values):
            if values.contains(where: { $0 == value.string }) { return }
            expected = "one of " + values.joined(separator: ", ")
        }
        throw .badArgument("\(name) must be \(expected)")
    }
}

/// The validated arguments of a call. A null argument counts as absent.
struct MCPArguments {
    let values: JSONValue

    init(_ values: JSONValue, _ parameters: [MCPParameter]) throws(GrepvineError) {
        guard case .object(let members) = values else {
            throw .badArgument("the arguments must be an object, got \(values.kind)")
        }
        for member in members {
            guard let parameter = parameters.first(where: { $0.name == member.name }) else {
                let names = parameters.map(\.name).joined(separator: ", ")
                throw .badArgument(
                    "unknown argument '\(member.name.excerpt)'; valid arguments are \(names)")
            }
            if member.value != .null { try parameter.check(member.value) }
        }
        if let missing = parameters.first(where: { $0.isRequired && values[$0.name] == nil }) {
            throw .badArgument("\(missing.name) is required")
        }
        self.values = values
    }

    func text(_ name: String) -> String? { values[name]?.string }

    func bytes(_ name: String) -> [UInt8] { Array((text(name) ?? "").utf8) }

    func flag(_ name: String) -> Bool { values[name] == .bool(true) }

    func integer(_ name: String) -> Int? {
        if case .number(let number)? = values[name] { Int(exactly: number) } else { nil }
    }

    /// The argument `cursor`; nil if it is absent or empty.
    var cursor: String? { text("cursor").flatMap { $0.isEmpty ? nil : $0 } }

    /// Returns a key or a part of one, decoded as `MCPKeyText`; empty if the argument is absent.
    func keyBytes(_ name: String) throws(GrepvineError) -> [UInt8] {
        guard let bytes = MCPKeyText.decoded(text(name) ?? "") else {
            throw .badArgument("\(name) begins with \(MCPKeyText.marker), but is not valid Base64")
        }
        guard bytes.count <= GrepvineKey.maxLength else {
            throw .badArgument(
                "\(name) is \(bytes.count) bytes, the limit is \(GrepvineKey.maxLength)")
        }
        return bytes
    }

    /// Returns the grep of the arguments that `MCPParameter.grep` declares for these roles.
    /// Agents send false or an empty string for an argument that they do not need.
    func grep(_ roles: [GrepOption.Role], defaultPattern: String? = "") throws(GrepvineError)
        -> GrepRequestBuilder
    {
        do throws(GrepOptionError) {
            let pattern = text("pattern") ?? defaultPattern
            var builder = try GrepRequestBuilder(pattern: pattern.map { Array($0.utf8) })
            for option in GrepOption.table where roles.contains(option.role) {
                guard let name = option.mcp?.name, let value = values[name], value != .text(""),
                    value != .bool(false)
                else { continue }
                try builder.set(option, value)
            }
            return try builder.validated()
        } catch {
            throw .badArgument(error.message)
        }
    }

    func key() throws(GrepvineError) -> GrepvineKey {
        let bytes = try keyBytes("key")
        if let reason = GrepvineKey.validationError(bytes) { throw .badArgument(reason) }
        return GrepvineKey(bytes)
    }

    func version() throws(GrepvineError) -> GrepvineVersion? {
        guard let text = text("version") else { return nil }
        guard let version = GrepvineVersion(text) else {
            throw .badArgument("version must be the version in an earlier result")
        }
        return version
    }
}
