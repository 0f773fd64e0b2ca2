package import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON

/// Builds the object of `GrepQuery.fields` from a document (docs/design/grep.md).
package struct JSONProjection: Sendable {
    /// Each field's name as a JSON string with a colon, and its paths in order of preference.
    private var members: [(label: [UInt8], paths: [JSONQuery])] = []
    private let scope: EmbeddedDocuments.Scope

    /// Returns nil if the query has no fields.
    package init?(_ query: GrepQuery) throws(PatternError) {
        guard !query.fields.isEmpty else { return nil }
        scope = query.target == .rawValues ? .json : .encoded
        for (index, field) in query.fields.enumerated()
        where !query.fields[..<index].contains(field) {
            let paths = [try JSONQuery(field: field), JSONQuery(dottedName: field)]
            members.append((Array("\(JSONWriter.quoted(field)):".utf8), paths.compactMap(\.self)))
        }
    }

    /// Returns the object on one line. Returns nil if the text is no object or array, if a path
    /// reaches a limit, or if a field is missing and may be in a string that could not be read.
    package func object(of document: UnsafeRawBufferPointer, _ kind: DocumentKind) -> [UInt8]? {
        guard let evaluator = unsafe JSONEvaluator(document, kind, entering: scope),
            evaluator.root.isContainer
        else { return nil }
        var object = [UInt8(ascii: "{")]
        for (label, paths) in members {
            var values = [UInt8]()
            var count = 0
            for path in paths where count == 0 {
                evaluator.reset()
                let isComplete = evaluator.forEachNode(of: path) { node in
                    // A path can select a large value many times.
                    guard object.count + values.count < HitList.maxHitBytes else { return }
                    if count > 0 { values.append(UInt8(ascii: ",")) }
                    if node.isContainer {
                        values += node.text
                    } else {
                        unsafe values.append(raw: node.bytes)
                    }
                    count += 1
                }
                guard isComplete == true || count > 0 else { return nil }
            }
            guard count > 0 else { continue }
            if object.count > 1 { object.append(UInt8(ascii: ",")) }
            object += label
            object +=
                paths[0].isSingular ? values : [UInt8(ascii: "[")] + values + [UInt8(ascii: "]")]
            guard object.count < HitList.maxHitBytes else { return nil }
        }
        object.append(UInt8(ascii: "}"))
        return object.allSatisfy { $0 < 0x7f } ? object : Self.printable(object)
    }

    /// Replaces invalid UTF-8, which is not JSON, and escapes the control characters that JSON
    /// allows but a terminal would obey.
    private static func printable(_ object: [UInt8]) -> [UInt8] {
        var text: [UInt8] = []
        for scalar in String(decoding: object, as: UTF8.self).unicodeScalars {
            if (0x7f...0x9f).contains(scalar.value) {
                text += "\\u00\(String(scalar.value, radix: 16))".utf8
            } else {
                UTF8Decoding.forEachByte(of: scalar.value) { text.append($0) }
            }
        }
        return text
    }

    /// Replaces the lines of the last hit with the object of its string, or marks the hit as
    /// untested if the string has none.
    package func apply(toLastOf hits: inout HitList, _ value: UnsafeRawBufferPointer) {
        var totals = hits.entries[hits.count - 1].totals
        guard totals.matchingLines > 0 else { return }
        var object = unsafe object(of: value, .json)
        if object == nil, scope == .encoded, unsafe ValueForms(of: value) == .encoded,
            let text = unsafe DecodedValue(value).documentText
        {
            object = unsafe text.json.withUnsafeBytes { unsafe self.object(of: $0, text.kind) }
        }
        totals.matchingLines = object == nil ? 0 : 1
        totals.matches = 0
        totals.binaryOffset = nil
        totals.encodings.remove(.jsonEscapes)
        if object == nil, !totals.encodings.isUnreadable { totals.encodings = .untested }
        hits.replaceLast(totals, lines: object.map(Self.block) ?? [])
    }

    /// Returns the lines of a hit that consists of one object, as a block of `HitLineCodec`.
    package static func block(of object: [UInt8]) -> [UInt8] {
        HitLineCodec.encode([
            .init(number: 1, offset: 0, text: object, isMatch: true, hasLineFeed: false)
        ])
    }
}
