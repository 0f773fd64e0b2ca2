import GrepvineDistCore
import GrepvineTransport

/// What the text of a setting must look like.
indirect enum SettingKind: Hashable, Sendable {
    /// Any text; the word stands for it in help.
    case text(String)
    /// A short text that is not empty, as gossip carries it.
    case name
    /// Text or any other bytes: a key, the beginning of one, or the name of a file.
    case raw(String)
    /// On or off. On the command line it takes no value, and `--no-NAME` turns it off.
    case toggle
    case integer(ClosedRange<Int>)
    /// Bytes, with an optional suffix k, m, g or t (powers of 1024).
    case bytes(ClosedRange<Int>)
    /// A number and a unit: ms, s, m, h or d.
    case duration(ClosedRange<Duration>)
    case choice([String])
    /// A number and a percent sign.
    case chance
    /// A name or a number of a machine, without a port.
    case host
    /// `host:port`; the port may be left out when there is one to assume.
    case address(port: UInt16?)
    /// A gossip key.
    case secretKey
    /// Comma-separated.
    case list(SettingKind)
    /// Given once per value on the command line; commas mean nothing.
    case repeated(SettingKind)

    static let port = SettingKind.integer(1...65_535)
    /// 0 means that the door stays shut.
    static let optionalPort = SettingKind.integer(0...65_535)

    /// Where nodes listen; the port is theirs unless another one is named.
    static let node = SettingKind.address(port: 7946)

    /// Any of the words that a type of the node knows.
    static func choice<Choice: CaseIterable & RawRepresentable<String>>(
        of type: Choice.Type
    ) -> SettingKind {
        .choice(type.allCases.map { $0.rawValue.lowercased() })
    }

    /// What stands for the value in help; nil for a toggle.
    var placeholder: String? {
        switch self {
        case .text(let word), .raw(let word): word
        case .name: "NAME"
        case .toggle: nil
        case .integer(0...65_535), .integer(1...65_535): "PORT"
        case .integer: "NUMBER"
        case .bytes: "BYTES"
        case .duration: "DURATION"
        case .choice(let words): words.joined(separator: "|")
        case .chance: "PERCENT"
        case .host: "HOST"
        case .address(let port): port == nil ? "HOST:PORT" : "HOST[:PORT]"
        case .secretKey: "KEY"
        case .list(.choice): "WORD,…"
        case .list(let kind): (kind.placeholder ?? "VALUE") + ",…"
        case .repeated(let kind): kind.placeholder
        }
    }

    /// Completes "must be …".
    var allowed: String {
        switch self {
        case .text, .raw: "text"
        case .name: "text of 1 to 64 bytes"
        case .toggle: "true or false"
        case .integer(let range):
            range.upperBound == .max
                ? "a whole number of at least \(range.lowerBound)"
                : "a whole number from \(range.lowerBound) to \(range.upperBound)"
        case .bytes(let range):
            "a size from \(ByteText.text(range.lowerBound)) to "
                + "\(ByteText.text(range.upperBound)), such as "
                + (range.contains(512 << 10) ? "512k or 8m" : "64m or 2g")
        case .duration(let range):
            "a time from \(DurationText.text(range.lowerBound)) to "
                + "\(DurationText.text(range.upperBound)), such as "
                + (range.contains(.milliseconds(500)) ? "500ms, 2s or 5m" : "2s or 5m")
        case .choice(let words):
            words.count < 2
                ? words.joined()
                : words.dropLast().joined(separator: ", ") + " or " + words[words.count - 1]
        case .chance: "from 0% to 100%, such as 0.5%"
        case .host: "a host name or an IP address, without a port"
        case .address(let port):
            port.map { "HOST:PORT, or HOST for port \($0)" } ?? "HOST:PORT"
        case .secretKey: "32 bytes as base64 or hexadecimal digits"
        case .list(let kind): "a comma-separated list, each \(kind.allowed)"
        case .repeated(let kind): kind.allowed
        }
    }

    /// The values in one text: several for a list, none for an empty one.
    func parts(of word: Word) -> [Word] {
        guard case .list = self, let text = word.text else { return [word] }
        return text.split(separator: ",").map { Word($0.trimmed) }
    }

    /// Whether one part is as it must be.
    func accepts(_ word: Word) -> Bool {
        if case .raw = unit { return true }
        return word.text.map(accepts) ?? false
    }

    /// The port of an address that names none.
    var assumedPort: UInt16? {
        if case .address(let port) = unit { port } else { nil }
    }

    /// Giving the flag again adds values.
    var isList: Bool { unit != self }

    var isBytes: Bool { if case .bytes = self { true } else { false } }

    /// The part as the rest of the program knows it: words of a choice may come in any case.
    func canonical(_ part: Word) -> Word {
        guard case .choice = unit, let text = part.text else { return part }
        return Word(text.lowercased())
    }

    /// The kind of a single value: for a list, that of its elements.
    private var unit: SettingKind {
        switch self {
        case .list(let kind), .repeated(let kind): kind
        default: self
        }
    }

    private func accepts(_ part: String) -> Bool {
        switch self {
        case .text, .raw: true
        case .name: (1...64).contains(part.utf8.count)
        case .toggle: ToggleText.parse(part) != nil
        case .integer(let range): Int(part).map(range.contains) ?? false
        case .bytes(let range): ByteText.parse(part).map(range.contains) ?? false
        case .duration(let range): DurationText.parse(part).map(range.contains) ?? false
        case .choice(let words): words.contains(part.lowercased())
        case .chance: ChanceText.parse(part) != nil
        case .host: AddressText.isHost(part)
        case .address(let port): AddressText.parse(part, port: port) != nil
        case .secretKey: SecretKey(text: part) != nil
        case .list(let kind), .repeated(let kind): kind.accepts(part)
        }
    }
}

extension StringProtocol {
    /// Without spaces at either end.
    var trimmed: String {
        var rest = self[...]
        while rest.first?.isWhitespace == true { rest = rest.dropFirst() }
        while rest.last?.isWhitespace == true { rest = rest.dropLast() }
        return String(rest)
    }
}
