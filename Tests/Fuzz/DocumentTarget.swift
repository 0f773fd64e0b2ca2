import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineSearch

/// Reads the first part as a document: its time, the fields that the second part names, and the
/// edits at that path, with the third part as the new value. Each result must be valid JSON.
enum DocumentTarget: FuzzTarget {
    static func run(_ input: FuzzInput) {
        var query = GrepQuery("")
        query.fields = input.text(1).split(separator: ",").map(String.init)
        query.target = input.has(1) ? .rawValues : .values
        input[0].withUnsafeBytes { document in
            _ = RecordTime(document)?.wall
            for var extractor in (try? JSONExtractor.all(timeField: input.text(1), isRaw: false))
                ?? []
            {
                _ = extractor.forEachValue(inString: document) { _ = RecordTime($0)?.wall }
            }
            let object = (try? JSONProjection(query))?.object(
                of: document, input.has(2) ? .fields : .json)
            // An unpaired surrogate is copied, which JSON allows but the strict reader rejects.
            guard let object, !String(decoding: object, as: UTF8.self).lowercased().contains("\\ud")
            else { return }
            SerializerTarget.requireJSON(object)
        }
        edit(input)
    }

    private static func edit(_ input: FuzzInput) {
        guard let path = try? JSONQuery(input.text(1)), let patch = try? MergePatch(input[2]),
            let ranges = input[0].withUnsafeBytes({ path.ranges(in: $0) })
        else { return }
        var edits: [JSONEditor.Edit] = [.merge(patch)]
        if !ranges.contains(where: { input[0][..<$0.lowerBound].allSatisfy { $0 <= 0x20 } }) {
            edits.append(.remove)
        }
        for edit in edits {
            let byOffset = ranges.map { ($0.lowerBound, edit) }
            let result = try? JSONEditor.apply(byOffset, to: input[0], maxSize: 1 << 16)
            if let result { SerializerTarget.requireJSON(result.text) }
        }
        guard (try? JSONEditor.apply([], to: input[0], maxSize: .max)) != nil,
            let text = try? JSONEditor.replace(
                ranges.map { ($0, input[2]) }, in: input[0], maxSize: 1 << 16)
        else { return }
        SerializerTarget.requireJSON(text)
    }

    static var seeds: [[UInt8]] {
        let record =
            #"{"t":"2026-01-02T03:04:05.5+01:00","a":[1,{"b":"x"}],"a.b":1.7e9,"log":"{\"t\":1}"}"#
        let paths = "t a.b t,log.t $.a[*] $..b $.a[?@.b] $.log.t $".words
        let times = "2026-01-02T03:04:05Z 1767323045 1767323045123456789 1.767323045e9".words
        return paths.map { FuzzInput.seed(0, text: [record, $0, #"{"b":null,"c":{"d":[]}}"#]) }
            + times.map { FuzzInput.seed(0, text: [$0]) }
    }

    static let dictionary =
        #"null [] {} \u0000 \ud800 e127 e-128 -23:59 :60 9999- 1970- .. [*] [-1] [?@"#.words
}
