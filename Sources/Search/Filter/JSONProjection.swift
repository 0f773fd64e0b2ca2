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

    /// Returns the object on one line, or nil if the text is no object or array or a path reaches a
    /// limit. See `JSONFilter.test` for `isFields`.
    package func object(of document: UnsafeRawBufferPointer, isFields: Bool = false) -> [UInt8]? {
        guard let evaluator = unsafe JSONEvaluator(document, entering: scope, isFields: isFields),
            evaluator.root.isContainer
        else { return nil }
        var object = [UInt8(ascii: "{")]
        for (label, paths) in members {
            var values: [[UInt8]] = []
            for path in paths where values.isEmpty {
                evaluator.reset()
                let isFound = evaluator.forEachNode(of: path) {
                    values.append($0.isContainer ? $0.text : unsafe Array($0.bytes))
                }
                guard isFound != nil else { return nil }
            }
            guard !values.isEmpty else { continue }
            if object.count > 1 { object.append(UInt8(ascii: ",")) }
            object += label
            if !paths[0].isSingular { object.append(UInt8(ascii: "[")) }
            object += values.joined(separator: [UInt8(ascii: ",")])
            if !paths[0].isSingular { object.append(UInt8(ascii: "]")) }
            guard object.count < HitList.maxHitBytes else { return nil }
        }
        return object + [UInt8(ascii: "}")]
    }

    /// Replaces the lines of the last hit with the object of its string, or marks the hit as
    /// untested if the string has none.
    package func apply(toLastOf hits: inout HitList, _ value: UnsafeRawBufferPointer) {
        var totals = hits.entries[hits.count - 1].totals
        guard totals.matchingLines > 0 else { return }
        var object = unsafe object(of: value)
        if object == nil, scope == .encoded, unsafe ValueForms(of: value) == .encoded {
            object = unsafe DecodedValue(value).content?.withUnsafeBytes {
                unsafe self.object(of: $0)
            }
        }
        (totals.matchingLines, totals.matches, totals.binaryOffset) = (
            object == nil ? 0 : 1, 0, nil
        )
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
