import GrepvineDocuments
import GrepvineJSON
import GrepvineTools

/// A JSON configuration file. Settings are nested objects or dotted keys; comments and trailing
/// commas are allowed.
struct ConfigurationFile {
    let path: String
    /// The settings as dotted keys and text values, sorted by key.
    let entries: [(key: String, text: String)]

    init(path: String, bytes: [UInt8]) throws(CommandError) {
        self.path = path
        let root: JSONValue
        do throws(JSONError) {
            root = try JSONValue(decoding: Self.withoutExtensions(bytes))
        } catch {
            let line = bytes.prefix(error.offset).count { $0 == UInt8(ascii: "\n") } + 1
            throw CommandError("\(path): line \(line): invalid JSON: \(error.reason)")
        }
        guard case .object = root else { throw CommandError("\(path): must be a JSON object") }
        entries = try Self.flatten(root, at: "", in: path).sorted { $0.key < $1.key }
        for (entry, next) in zip(entries, entries.dropFirst()) where entry.key == next.key {
            throw CommandError("\(path): \(entry.key) is set twice")
        }
    }

    /// Applies the file's settings to `values`. Settings of other commands are ignored, so that
    /// nodes and client commands can share one file.
    func apply(to values: inout ResolvedSettings) throws(CommandError) {
        let known = Setting.all.compactMap(\.key)
        for (key, text) in entries {
            try require(
                known.contains(key),
                "\(path): unknown setting `\(key)`"
                    + SpellingSuggestion.hint(for: key, among: known, format: { "`\($0)`" }))
            guard let setting = values.settings.first(where: { $0.key == key }) else { continue }
            try values.set(setting, to: RawArgument(text), from: .file(path))
        }
    }

    private static func flatten(_ value: JSONValue, at key: String, in path: String)
        throws(CommandError) -> [(key: String, text: String)]
    {
        switch value {
        case .object(let members):
            var entries: [(key: String, text: String)] = []
            for member in members {
                let name = key.isEmpty ? member.name : "\(key).\(member.name)"
                entries += try flatten(member.value, at: name, in: path)
            }
            return entries
        case .array(let elements):
            let texts = elements.compactMap(\.scalar)
            try require(
                texts.count == elements.count,
                "\(path): \(key): an array may contain only strings, numbers and booleans")
            return [(key, texts.joined(separator: ","))]
        default:
            if let text = value.scalar { return [(key, text)] }
            throw CommandError("\(path): \(key): null is not allowed")
        }
    }

    /// Overwrites comments and trailing commas with spaces, so that errors keep their positions.
    static func withoutExtensions(_ file: [UInt8]) -> [UInt8] {
        var text = file
        var index = 0
        var isInString = false
        // The last byte of the latest token, and the position of a comma that follows a value.
        var previous = "[" as Unicode.Scalar
        var comma = Int?.none
        while index < text.count {
            let character = Unicode.Scalar(text[index])
            if !isInString, let end = endOfComment(at: index, in: file) {
                for position in index..<end { text[position] = 0x20 }
            } else if character > " " {
                if character == "\"" { isInString.toggle() }
                if character == "\\" { index += 1 }
                if let comma, character == "]" || character == "}" { text[comma] = 0x20 }
                let followsValue = !isInString && !"[{,:".unicodeScalars.contains(previous)
                previous = character
                comma = character == "," && followsValue ? index : nil
            }
            index += 1
        }
        return text
    }

    private static func endOfComment(at start: Int, in file: [UInt8]) -> Int? {
        let rest = file[start...]
        if rest.starts(with: "//".utf8) {
            return rest.firstIndex { $0 == 0x0a || $0 == 0x0d } ?? rest.endIndex
        }
        guard rest.starts(with: "/*".utf8) else { return nil }
        return rest.indices.dropFirst(2).first { rest[$0...].starts(with: "*/".utf8) }.map {
            $0 + 2
        }
    }
}

extension JSONValue {
    /// The value as it would be written on a command line; nil for null, arrays and objects.
    fileprivate var scalar: String? {
        switch self {
        case .bool(let value): "\(value)"
        case .number(let value): Int(exactly: value).map { "\($0)" } ?? "\(value)"
        case .text(let value): value
        case .null, .array, .object: nil
        }
    }
}
