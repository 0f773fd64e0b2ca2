package import GrepvineDistCore
import GrepvineJSON

/// Formats a log event as one line, without the line feed. The caller supplies the time.
package enum LogLineFormatter {
    /// Formats the event as text:
    /// `2026-01-02T03:04:05.678Z info  n1 member-joined member=n2 partitions=341`
    package static func text(_ event: LogEvent, node: String, at time: GrepvineTime) -> [UInt8] {
        var line = Array(time.rfc3339.utf8)
        line.append(.space)
        line += event.level.name.utf8
        line += Array(repeating: .space, count: max(0, 7 - event.level.name.utf8.count))
        line.append(.space)
        appendWord(node, to: &line)
        line.append(.space)
        line += event.name.utf8
        for field in event.fields {
            line.append(.space)
            line += field.name.utf8
            line.append(UInt8(ascii: "="))
            appendWord(field.value.plain, to: &line)
        }
        return line
    }

    /// Formats the event as a JSON object. The first field that would exceed `limit` bytes and all
    /// later ones are replaced by `"truncated":true`.
    package static func json(
        _ event: LogEvent, node: String, at time: GrepvineTime, limit: Int = .max
    ) -> [UInt8] {
        let fieldLimit = limit - truncationLength
        var line: [UInt8] = []
        JSONWriter.append(to: &line) { json in
            json.object { json in
                json.member("time", time.rfc3339)
                json.member("level", event.level.name)
                json.member("node", node)
                json.member("event", event.name)
                for field in event.fields {
                    let fits = json.write(within: fieldLimit) {
                        write(field.name, field.value, to: &$0)
                    }
                    guard fits else { return json.member("truncated", true) }
                }
            }
        }
        return line
    }

    /// The bytes reserved for the end of a truncated line.
    private static let truncationLength = #","truncated":true}"#.utf8.count

    /// Appends `text`, quoted unless it is a single plain word.
    private static func appendWord(_ text: String, to line: inout [UInt8]) {
        let isPlain =
            !text.isEmpty
            && text.utf8.allSatisfy {
                $0 > .space && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "=") && $0 != 0x7f
            }
        line += (isPlain ? text : JSONWriter.quoted(text)).utf8
    }

    private static func write(_ name: String, _ value: LogValue, to json: inout JSONWriter) {
        if case .text(let text) = value {
            json.member(name, text)
        } else {
            json.member(name, literal: value.plain)
        }
    }
}

extension LogValue {
    /// The value as unquoted text. Durations are in milliseconds with up to three decimals.
    package var plain: String {
        switch self {
        case .text(let text): return text
        case .integer(let number): return String(number)
        case .flag(let value): return value ? "true" : "false"
        case .duration(let duration):
            let micros = duration.wholeNanoseconds / 1000
            return micros % 1000 == 0 ? "\(micros / 1000)" : micros.fixedPoint(decimals: 3)
        }
    }
}

extension UInt8 {
    fileprivate static let space = UInt8(ascii: " ")
}
