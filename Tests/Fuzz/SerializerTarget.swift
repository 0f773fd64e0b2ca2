import Glibc
import GrepvineDistCore
import GrepvineDocuments
import GrepvineSearch

/// Transcodes the first part. A document must be one line of valid JSON within the limit.
enum SerializerTarget: FuzzTarget {
    static func run(_ input: FuzzInput) {
        let limit = input.has(1) ? 32 : 1 << 16
        let result = input[0].withUnsafeBytes { Serializer.transcode($0, limit: limit) }
        guard case .document(let json, _, let binary) = result else { return }
        let bounds = binary.flatMap { [$0.lowerBound, $0.upperBound] } + [json.count]
        precondition(bounds == bounds.sorted(), "binary strings overlap or lie outside the JSON")
        precondition(json.count <= limit && !json.contains(10), "not one line within the limit")
        precondition(String(validating: json, as: UTF8.self) != nil, "invalid UTF-8")
        requireJSON(json)
        if binary.isEmpty { checkPrefilter(input, json) }
    }

    /// Requires that a value is not ruled out for a part of its own document.
    private static func checkPrefilter(_ input: FuzzInput, _ json: [UInt8]) {
        let part = json.dropFirst(Int(input.options) % json.count).prefix(16)
        guard let text = String(validating: part, as: UTF8.self) else { return }
        var query = GrepQuery(text)
        query.options.isLiteral = true
        guard var matcher = try? LineMatcher(query) else { return }
        let isRuledOut = input[0].withUnsafeBytes { matcher.rulesOut(serialized: $0) }
        precondition(!isRuledOut, "the prefilter hid a match")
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
        return String(decoding: bytes, as: UTF8.self).split(separator: "\n").map { line in
            FuzzInput.seed(0, [[UInt8](hex: String(line.split(separator: "\t")[1]))])
        }
    }

    static let dictionary =
        #"msgpack: json: md5:_ R:1; r:1; C:1:"A":0:{} @compressed __dict__ DateTime"#.words
        + [#"{"ct": 1}|"#]
}
