package import GrepvineDistCore
import GrepvineDocuments

/// The strings that a document must contain to pass a filter, for the index and for a prefilter.
///
/// JSON has one spelling of a string unless it uses the escapes `\u` or `\/`, which can stand for
/// characters that need no escape. A document that contains either pair of bytes may therefore pass
/// the filter without containing the strings. Numbers have many spellings and contribute nothing.
extension JSONFilter {
    /// An AND of ORs of byte strings, not case-folded. A document that passes the filter and has no
    /// `\u` and no `\/` contains a string of each clause, though not necessarily in the same line.
    /// Compared values come before member names, because they are usually rarer.
    package var requiredStrings: [[[UInt8]]] {
        var found: [[UInt8]] = []
        for text in paths.compactMap(\.requiredValue) + paths.flatMap(\.requiredNames)
        where !found.contains(text) { found.append(text) }
        return found.map { [$0] }
    }
}

extension GrepQuery {
    /// The `JSONFilter.requiredStrings` of the query's filter; empty if it has no valid one.
    ///
    /// They are a necessary condition for a hit in every mode, including inverted searches and
    /// `keysWithoutMatch`, because neither inverts the filter. In a collection they hold for each
    /// decoded element that passes the filter. A hit needs such an element, and a chunk without one
    /// contributes nothing to the result.
    package var requiredJSONStrings: [[[UInt8]]] {
        filter.jsonPath.flatMap { try? JSONFilter($0) }?.requiredStrings ?? []
    }
}

extension JSONPath {
    fileprivate var requiredValue: [UInt8]? {
        guard let condition, condition.comparison == .equal else { return nil }
        switch condition.value {
        case .null: return Array("null".utf8)
        case .bool(let value): return Array(String(value).utf8)
        case .text(let text): return Self.quoted(text)
        case .number: return nil
        }
    }

    /// The member names of the path, the innermost first.
    fileprivate var requiredNames: [[UInt8]] {
        steps.reversed().compactMap { step in
            switch step {
            case .name(let name), .descendant(let name): Self.quoted(name)
            case .index, .child, .element: nil
            }
        }
    }

    /// Returns a string in quotes, or nil if JSON must escape one of its characters.
    private static func quoted(_ text: [UInt8]) -> [UInt8]? {
        let quote = UInt8(ascii: "\"")
        let isPlain = text.allSatisfy { $0 >= 0x20 && $0 != quote && $0 != UInt8(ascii: "\\") }
        return isPlain ? [quote] + text + [quote] : nil
    }
}
