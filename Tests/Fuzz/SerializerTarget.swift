import Glibc
import GrepvineDistCore
import GrepvineDocuments
import GrepvineSearch

/// Transcodes the first part. A document must be one line of valid JSON within the limit, and the
/// condition in the second part must give the same answer in place as on that JSON.
enum SerializerTarget: FuzzTarget {
    static func run(_ input: FuzzInput) {
        let limit = input.has(1) ? 32 : 1 << 16
        let result = input[0].withUnsafeBytes { Serializer.transcode($0, limit: limit) }
        guard case .document(let json, _, let annotations) = result else { return }
        let binary = annotations.binary
        let bounds = binary.flatMap { [$0.lowerBound, $0.upperBound] } + [json.count]
        precondition(bounds == bounds.sorted(), "binary strings overlap or lie outside the JSON")
        precondition(json.count <= limit && !json.contains(10), "not one line within the limit")
        precondition(String(validating: json, as: UTF8.self) != nil, "invalid UTF-8")
        requireJSON(json)
        if binary.isEmpty { checkPrefilter(input, json) }
        for reference in annotations.references {
            precondition(json[reference.offset...].starts(with: #""[Circular]""#.utf8), "no marker")
            if let target = reference.target { requireJSON(Array(json[target])) }
        }
        checkCondition(input.text(1), input[0], json, annotations)
    }

    private static func checkCondition(
        _ text: String, _ stored: [UInt8], _ json: [UInt8], _ annotations: JSONAnnotations
    ) {
        var query = GrepQuery("")
        query.filter.jsonPath = text
        guard var matcher = try? LineMatcher(query), let filter = try? JSONFilter(text) else {
            return
        }
        let kind = DocumentKind.serialized(annotations)
        let value = SerializedValue()
        stored.withUnsafeBytes { stored in
            precondition(value.read(stored), "a document cannot be read in place")
            let expected = json.withUnsafeBytes { filter.evaluateInFull($0, kind) }
            if let expected, let isHit = matcher.selects(value, isReadable: true) {
                precondition(isHit == expected, "a condition has another answer in place")
            }
            guard var extractor = try? JSONExtractor(text) else { return }
            var counts: [[UInt8]: Int] = [:]
            let outcomes = [
                extractor.forEachValue(in: value) { counts[Array($0), default: 0] += 1 },
                json.withUnsafeBytes {
                    extractor.forEachValue(in: $0, kind) { counts[Array($0), default: 0] -= 1 }
                },
            ]
            precondition(
                outcomes.contains(.untested) || counts.values.allSatisfy { $0 == 0 },
                "a path selects other values in place")
        }
    }

    /// Requires that a value is not ruled out for a part of its own document.
    private static func checkPrefilter(_ input: FuzzInput, _ json: [UInt8]) {
        let part = json.dropFirst(Int(input.options) % json.count).prefix(16)
        guard let text = String(validating: part, as: UTF8.self) else { return }
        var query = GrepQuery(text)
        query.options.isLiteral = true
        guard var matcher = try? LineMatcher(query) else { return }
        let value = SerializedValue()
        let isHit = input[0].withUnsafeBytes {
            value.read($0) ? matcher.selects(value, isReadable: true) : false
        }
        precondition(isHit != false, "the prefilter hid a match")
    }

    static func requireJSON(_ json: [UInt8]) {
        do {
            _ = try JSONReader(json, maxDepth: 4096)
        } catch {
            fatalError("invalid JSON: \(error)")
        }
    }

    /// The fixtures of the unit tests, which the real serialisers wrote.
    static var seeds: [[UInt8]] {
        let tests = #filePath.split(separator: "/").dropLast(2).joined(separator: "/")
        let path = "/\(tests)/DistCoreTests/Documents/serialized-values.txt"
        guard let file = fopen(path, "r") else { fatalError("cannot read \(path)") }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        while let byte = UInt8(exactly: fgetc(file)) { bytes.append(byte) }
        let paths = "$.a[1] $.owner.email $[*].*[0] $..email $[9].next.next $[?@.a] $.*==1".words
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
        return lines.enumerated().map { number, line in
            let value = [UInt8](hex: String(line.split(separator: "\t")[1]))
            return FuzzInput.seed(0, [value, Array(paths[number % paths.count].utf8)])
        }
    }

    static let dictionary =
        #"msgpack: json: md5:_ R:1; r:1; C:1:"A":0:{} @compressed __dict__ DateTime .. [*] .owner ==1 ||"#
        .words
        + [#"{"ct": 1}|"#]
}
