package import GrepvineDistCore

/// The declaration of one grep option for all front ends: its spellings, its help and its setter.
package final class GrepOption: Sendable {
    package typealias SetNumber = @Sendable (inout GrepRequestBuilder, Int) -> Void
    package typealias SetBytes = @Sendable (inout GrepQuery, [UInt8]) -> Void

    package enum Kind: Sendable {
        case flag(@Sendable (inout GrepRequestBuilder) -> Void)
        case number(ClosedRange<Int>, SetNumber)
        case bytes(SetBytes)
        /// A key and one of its versions: two arguments in a Redis command, `KEY=VERSION` over
        /// HTTP.
        case keyVersion(@Sendable (inout GrepQuery, GrepQuery.KeyVersion) -> Void)
        case text(
            Syntax, maxLength: Int = GrepFilter.maxTextLength,
            @Sendable (inout GrepQuery, String) throws(GrepOptionError) -> Void)
    }

    /// The form of a text value.
    package enum Syntax: Sendable {
        /// Free text, with its placeholder in help.
        case any(String)
        case choice([String])
        /// An age or a time. The command line also accepts local times.
        case time
    }

    /// The purpose of an option, which decides whether jobs and MCP's other tools accept it.
    package enum Role: CaseIterable, Sendable {
        /// Tests the text of a document.
        case content
        /// Tests the time of the last write.
        case age
        /// Selects keys, or the form in which documents are searched.
        case selection
        /// Bounds one search, or chooses its replicas.
        case extent
        /// Shapes the result.
        case output
    }

    /// The name of an option on the command line or in MCP, and what is different there.
    package struct Spelling: ExpressibleByStringLiteral, Sendable {
        package let name: String
        package let short: Character?
        /// The largest number or the longest text, in place of the option's own limit.
        package let max: Int?
        /// Whether a flag's number may have a suffix such as k or m.
        package let isSize: Bool
        /// Whether an MCP argument is an array.
        package let isList: Bool
        /// Whether a repeated flag overrides the earlier one, as in ripgrep.
        package let lastWins: Bool
        fileprivate let note: String?

        init(
            _ name: String, short: Character? = nil, max: Int? = nil, isSize: Bool = false,
            isList: Bool = false, lastWins: Bool = false, note: String? = nil
        ) {
            self.name = name
            self.short = short
            self.max = max
            self.note = note
            self.isSize = isSize
            self.isList = isList
            self.lastWins = lastWins
        }

        package init(stringLiteral name: String) { self.init(name) }
    }

    /// The name in a URL query or a JSON object. A Redis command takes it in any case.
    package let name: String
    package let flag: Spelling?
    package let mcp: Spelling?
    package let role: Role
    package let isRepeatable: Bool
    package let kind: Kind
    package let help: String

    init(
        _ name: String, flag: Spelling?, mcp: Spelling? = nil, _ role: Role,
        isRepeatable: Bool = false, _ kind: Kind, _ help: String
    ) {
        self.name = name
        self.flag = flag
        self.mcp = mcp
        self.role = role
        self.isRepeatable = isRepeatable
        self.kind = kind
        self.help = help
    }

    /// Returns the help, followed by the note of a spelling.
    package func help(for spelling: Spelling) -> String {
        spelling.note.map { "\(help) \($0)" } ?? help
    }

    /// Number of arguments that follow the option's name in a Redis command.
    package var argumentCount: Int {
        switch kind {
        case .flag: 0
        case .number, .bytes, .text: 1
        case .keyVersion: 2
        }
    }

    var jsonKind: String {
        switch kind {
        case .flag: "true or false"
        case .number: "a number"
        case .bytes, .text, .keyVersion:
            isRepeatable ? "a string or an array of strings" : "a string"
        }
    }

    /// Returns the option with the given lower-case name.
    package static func named(_ name: String) throws(GrepOptionError) -> GrepOption {
        if let option = table.first(where: { $0.name == name }) { return option }
        let names = table.map(\.name).joined(separator: ", ")
        throw GrepOptionError("unknown option '\(name.prefix(64))'; valid options are \(names)")
    }
}
