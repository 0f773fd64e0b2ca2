import GrepvineDistCore
import GrepvineReports
import GrepvineTransport

/// The type of a setting's value, which determines its syntax and valid range.
package indirect enum SettingKind: Hashable, Sendable {
    /// Any UTF-8 text. The associated value is the placeholder shown in help.
    case text(String)
    /// A name of 1 to 64 bytes, short enough to be sent in gossip.
    case name
    /// Arbitrary bytes, such as a key, key prefix or file name. The associated value is the
    /// placeholder shown in help.
    case raw(String)
    /// `NAME=VALUE` pairs in the format of OpenTelemetry, which the setting's reader checks.
    case pairs
    /// A boolean. Its flag needs no value, and `--no-NAME` turns it off.
    case toggle
    case integer(ClosedRange<Int>)
    /// A byte count, with an optional suffix k, m, g or t (powers of 1024).
    case bytes(ClosedRange<Int>)
    /// A number and a unit: ms, s, m, h or d.
    case duration(ClosedRange<Duration>)
    case choice([String])
    /// One of some words, or a value of another kind.
    case keyword([String], or: SettingKind)
    /// A probability, written as a percentage such as `0.5%`.
    case percentage
    /// A host name or IP address, without a port.
    case host
    /// `host:port`. The port may be omitted if a default is given here.
    case address(port: UInt16?)
    case secretKey
    case list(SettingKind)
    /// A list built by repeating the flag; commas are not separators.
    case repeated(SettingKind)

    package static let port = SettingKind.integer(1...65_535)
    /// A port number, where 0 disables the listener.
    package static let optionalPort = SettingKind.integer(0...65_535)

    /// The RPC address of a node; the port defaults to 7946.
    package static let node = SettingKind.address(port: 7946)

    /// A choice among the cases of an enum, written in lowercase.
    package static func choice<Choice: CaseIterable & RawRepresentable<String>>(
        of type: Choice.Type
    ) -> SettingKind {
        .choice(type.allCases.map { $0.rawValue.lowercased() })
    }

    /// The placeholder for the value in help; nil for a toggle.
    package var placeholder: String? {
        switch self {
        case .text(let name), .raw(let name): name
        case .name: "NAME"
        case .pairs: "NAME=VALUE,…"
        case .toggle: nil
        case .integer(0...65_535), .integer(1...65_535): "PORT"
        case .integer: "NUMBER"
        case .bytes: "BYTES"
        case .duration: "DURATION"
        case .choice(let choices): choices.joined(separator: "|")
        case .keyword(let words, let kind):
            ([kind.placeholder ?? "VALUE"] + words).joined(separator: "|")
        case .percentage: "PERCENT"
        case .host: "HOST"
        case .address(let port): port == nil ? "HOST:PORT" : "HOST[:PORT]"
        case .secretKey: "KEY"
        case .list(.choice): "WORD,…"
        case .list(let kind): (kind.placeholder ?? "VALUE") + ",…"
        case .repeated(let kind): kind.placeholder
        }
    }

    /// A description of the valid values, phrased to follow "expected" in an error message.
    package var expectedDescription: String {
        switch self {
        case .text, .raw, .pairs: "text"
        case .name: "text of 1 to 64 bytes"
        case .toggle: "true or false"
        case .integer(let range):
            range.upperBound == .max
                ? "an integer of at least \(range.lowerBound)"
                : "an integer from \(range.lowerBound) to \(range.upperBound)"
        case .bytes(let range):
            "a size from \(ByteSizeFormat.text(range.lowerBound)) to "
                + "\(ByteSizeFormat.text(range.upperBound)), such as "
                + (range.contains(512 << 10) ? "512k or 8m" : "64m or 2g")
        case .duration(let range):
            "a duration from \(DurationFormat.text(range.lowerBound)) to"
                + " \(DurationFormat.text(range.upperBound)), such as "
                + (range.contains(.milliseconds(500)) ? "500ms, 2s or 5m" : "2s or 5m")
        case .choice(let choices): choices.alternatives
        case .keyword(let words, let kind):
            "\(words.joined(separator: ", ")), or \(kind.expectedDescription)"
        case .percentage: "a percentage from 0% to 100%, such as 0.5%"
        case .host: "a host name or an IP address, without a port"
        case .address(let port):
            port.map { "HOST:PORT, or HOST for port \($0)" } ?? "HOST:PORT"
        case .secretKey: "32 bytes in base64 or hexadecimal"
        case .list(let kind): "a comma-separated list, each \(kind.expectedDescription)"
        case .repeated(let kind): kind.expectedDescription
        }
    }

    /// Splits an argument into values: the non-empty elements of a comma-separated list, otherwise
    /// the argument itself.
    func parts(of argument: RawArgument) -> [RawArgument] {
        guard case .list = self, let text = argument.text else { return [argument] }
        return text.split(separator: ",").map { RawArgument($0.trimmed) }.filter { !$0.isEmpty }
    }

    /// Returns whether a single value is valid for this kind.
    func accepts(_ argument: RawArgument) -> Bool {
        if case .raw = elementKind { return true }
        return argument.text.map(accepts) ?? false
    }

    /// Whether a value is a name, a path or other text that has no syntax to catch a mistake.
    var isFreeText: Bool {
        switch elementKind {
        case .text, .raw, .name: true
        default: false
        }
    }

    /// The port to use for an address that omits it.
    package var defaultPort: UInt16? {
        if case .address(let port) = elementKind { port } else { nil }
    }

    /// Whether the setting holds several values, so that repeating its flag appends to them.
    package var isList: Bool { elementKind != self }

    package var isBytes: Bool { if case .bytes = self { true } else { false } }

    /// Returns a setting's value in canonical form: lowercase if it is one of a fixed set of
    /// choices, otherwise unchanged.
    func canonical(_ part: RawArgument) -> RawArgument {
        guard case .choice = elementKind, let text = part.text else { return part }
        return RawArgument(text.lowercased())
    }

    /// The kind of a single value: for a list, that of its elements.
    private var elementKind: SettingKind {
        switch self {
        case .list(let kind), .repeated(let kind): kind
        default: self
        }
    }

    private func accepts(_ part: String) -> Bool {
        switch self {
        case .text, .raw, .pairs: true
        case .name: (1...64).contains(part.utf8.count)
        case .toggle: BoolFormat.parse(part) != nil
        case .integer(let range): Int(part).map(range.contains) ?? false
        case .bytes(let range): ByteSizeFormat.parse(part).map(range.contains) ?? false
        case .duration(let range): DurationFormat.parse(part).map(range.contains) ?? false
        case .choice(let choices): choices.contains(part.lowercased())
        case .keyword(let words, let kind): words.contains(part.lowercased()) || kind.accepts(part)
        case .percentage: PercentFormat.parse(part) != nil
        case .host: GrepvineAddress.isValid(host: part)
        case .address(let port): AddressFormat.parse(part, port: port) != nil
        case .secretKey: GrepvineSecretKey(text: part) != nil
        case .list(let kind), .repeated(let kind): kind.accepts(part)
        }
    }
}

extension StringProtocol {
    /// The string without leading and trailing whitespace.
    package var trimmed: String {
        var rest = drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest = rest.dropLast() }
        return String(rest)
    }
}
