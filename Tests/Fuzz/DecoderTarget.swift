import GrepvineDistCore
import GrepvineSearch

/// Decodes the second part as a value and as an element, and searches it for the first part.
enum DecoderTarget: FuzzTarget {
    static func run(_ input: FuzzInput) {
        let limit = input.has(1) ? 10 : 1 << 16
        input[1].withUnsafeBytes { value in
            let middle = value.count / 2
            _ = DecodedValue(element: value, columns: [0..<middle, middle..<value.count]).text
            _ = ValueForms(ofStoredElements: value)
            precondition(
                ValueForms(ofText: value).map { $0 == ValueForms(of: value) } ?? true,
                "the probe of text disagrees with the full one")
            let isPlain = DecodedValue(value, limit: limit).text.elementsEqual(value)
            precondition(
                isPlain || ValueForms(of: value) == .encoded, "the probe missed an encoding")
        }
        var query = GrepQuery(input.text(0))
        query.options.isLiteral = true
        query.options.ignoresCase = input.has(2)
        query.options.wholeWords = input.has(4)
        query.options.inverted = input.has(8)
        query.contextBefore = input.has(16) ? 1 : 0
        let isFound = finds(query, in: input[1])
        guard !query.options.inverted else { return }
        query.target = .rawValues
        precondition(isFound || !finds(query, in: input[1]), "decoding hid a match")
    }

    private static func finds(_ query: GrepQuery, in bytes: [UInt8]) -> Bool {
        guard var matcher = try? LineMatcher(query) else { return false }
        var hits: HitList = []
        _ = bytes.withUnsafeBytes { value in
            withUnsafeBytes(of: UInt8(ascii: "k")) { key in
                matcher.search(value: value, key: key, version: .zero, after: nil, into: &hits)
            }
        }
        return hits.contains { $0.matchingLines > 0 }
    }

    private static let streams = [
        "789c4b54c84b4d4dc949e582500029d30566",  // zlib
        "1f8b08000000000002034b54c84b4d4dc949e58250003576af0e0f000000",  // gzip
        "28b52ffd200f79000061206e6565646c650a6e6565646c65",  // zstd
        "04224d186040820f00008061206e6565646c650a6e6565646c6500000000",  // LZ4 frame
        "00010200020f000000f00061206e6565646c650a6e6565646c65",  // GLIDE's LZ4 block
        "789cab98e31d72c2dbd7f7a4e7d3a60006cdcbac69004cb20791",  // zlib twice
        "28b52ffd003803001061",  // 128 KiB in zstd
        "fd377a585a000004e6d6b44602002101",  // the start of xz
        "425a6839314159265359a5135f650000",  // the start of bzip2
    ]

    static var seeds: [[UInt8]] {
        let json = Array(#"{"a":"\u006eeedle \ud83d\ude00\n\/","b":"{\"c\":\"\\u00eb\"}"}"#.utf8)
        let header: [UInt8] = [0, 17, 1]
        var values: [[UInt8]] = []
        for value in streams.map({ [UInt8](hex: $0) }) + [json] {
            let base64 = Base64URL.encoded(value)
            values += [value, header + value, value + value]
            values += [Array(base64.utf8), Array(#"{"body":"\#(base64)"}"#.utf8)]
        }
        return values.map { FuzzInput.seed(0, [Array("needle".utf8), $0]) }
    }

    static let dictionary = #"\" \\ \/ \n \u0000 \u002b \ud800 \udc00 == eJw H4sI KLUv IDAT"#.words
}
