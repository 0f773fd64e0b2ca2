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
            root = try JSONValue(decoding: bytes, options: [.comments, .trailingCommas])
        } catch {
            let line = bytes.prefix(error.offset).count { $0 == UInt8(ascii: "\n") } + 1
            throw CommandError("\(path): line \(line): invalid JSON: \(error.reason)")
        }
        guard case .object = root else { throw CommandError("\(path): must be a JSON object") }
        var entries: [(key: String, text: String)] = []
        do throws(CommandError) {
            try Self.flatten(root, at: "", into: &entries)
        } catch {
            throw CommandError("\(path): \(error.message)")
        }
        self.entries = entries.sorted { $0.key < $1.key }
        for (entry, next) in zip(self.entries, self.entries.dropFirst()) where entry.key == next.key
        {
            throw CommandError("\(path): \(entry.key) is set twice")
        }
    }

    /// Applies the file's settings to `values`. Settings of other commands are ignored, so that
    /// nodes and client commands can share one file.
    func apply(to values: inout ResolvedSettings) throws(CommandError) {
        let known = Setting.all.compactMap(\.key)
        for (key, text) in entries {
            guard known.contains(key) else {
                throw CommandError(
                    "\(path): unknown setting `\(key)`"
                        + SpellingSuggestion.hint(for: key, among: known, format: { "`\($0)`" }))
            }
            guard let setting = values.settings.first(where: { $0.key == key }) else { continue }
            try values.set(setting, to: RawArgument(text), from: .file(path))
        }
    }

    private static func flatten(
        _ value: JSONValue, at key: String, into entries: inout [(key: String, text: String)]
    ) throws(CommandError) {
        switch value {
        case .object(let members):
            for member in members {
                let name = key.isEmpty ? member.name : "\(key).\(member.name)"
                try flatten(member.value, at: name, into: &entries)
            }
        case .array(let elements):
            var texts: [String] = []
            for element in elements {
                guard let text = element.scalar else {
                    throw CommandError(
                        "\(key): an array may contain only strings, numbers and booleans")
                }
                texts.append(text)
            }
            entries.append((key, texts.joined(separator: ",")))
        default:
            guard let text = value.scalar else { throw CommandError("\(key): null is not allowed") }
            entries.append((key, text))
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
