import TestSupport
import Testing

@testable import GrepvineDistCore
@testable import GrepvineDocuments

@Suite("Splitting and scanning of documents")
struct DocumentSplitterTests {
    /// Returns `line:text` for each document, then `line!code` for each error.
    private func split(_ text: String, step: Int, flushes: Bool) -> [String] {
        var splitter = DocumentSplitter(maxDocumentSize: 24)
        let input = Array(text.utf8)
        for start in stride(from: 0, to: input.count, by: step) {
            splitter.append(Array(input[start...].prefix(step)))
            if flushes { splitter.flush() }
        }
        splitter.finish()
        var found: [String] = []
        var errors: [String] = []
        while let batch = splitter.nextBatch() {
            for entry in batch.documents.entries {
                let bytes = batch.documents.bytes[entry.range]
                #expect(input[Int(entry.ordinal)...].starts(with: bytes))
                found.append("\(entry.line):\(String(decoding: bytes, as: UTF8.self))")
            }
            errors += batch.rejections.errors.map { "\($0.line)!\($0.code)" }
        }
        #expect(splitter.heldBytes == 0)
        return found + errors
    }

    private static let full = String(repeating: "x", count: 24)
    private static let inputs: [(String, [String])] = [
        ("", []), (" \r\n\n", []), ("{}", ["1:{}"]), ("[ ]\n", []),
        ("\n {} \r\n\r\n[1]\nlast line", ["2:{}", "4:[1]", "5:last line"]),
        (
            "\(full)\r\n\(full)y\n{}\n\(full)\(full)",
            ["1:\(full)", "3:{}", "2!too-large", "4!too-large"]
        ),
        ("\n[{\"a\":[1,2]} ,\n \"],\\\"\\\\\", 3]", [#"1:{"a":[1,2]}"#, #"2:"],\"\\""#, "3:3"]),
        ("\u{feff}{}\n{}", ["1:{}", "2:{}"]), ("\u{feff}[1,2]", ["1:1", "2:2"]),
        ("\u{fefb}{}", ["1:\u{fefb}{}"]),
        ("[ 5 of \"9\n{}", ["1:[ 5 of \"9", "2:{}"]), ("[\r\n{}\n]", ["1:{}"]),
        ("[09:00,5] up\n{}", ["1:[09:00,5] up", "2:{}"]), ("\n[INFO] {}", ["2:[INFO] {}"]),
        ("[main {x\n{}", ["1:[main {x", "2:{}"]), ("[1,\n{}]", ["1:1", "2:{}"]),
        ("[1,,2,]", ["1:1", "3:2", "2!invalid-json", "4!invalid-json"]),
        ("[{},{", ["1:{}", "2:{", "2!invalid-json"]),
        ("[1]\n[2]\n{}", ["1:1", "2:2", "3:{}"]),
        ("[\"\(full)\",{}]", ["2:{}", "1!too-large"]),
        ("{\n \"a\":[\n  {}\n ]\n}\n{}", ["1:{\n \"a\":[\n  {}\n ]\n}", "6:{}"]),
        ("{}\r\n{\r\n\t\"}\":1\r\n}{\n}\n", ["1:{}", "2:{\r\n\t\"}\":1\r\n}", "4:{\n}"]),
        ("{\"a\":[\n{},\n{}\n]}", ["1:{\"a\":[\n{},\n{}\n]}"]),
        ("{\"a\":{}\n,\"b\":\n{}\n}", ["1:{\"a\":{}\n,\"b\":\n{}\n}"]),
        ("x = {\n \"a\":\n {}\n}\n{}", ["1:x = {\n \"a\":\n {}\n}", "5:{}"]),
        ("{\n \"a\":[\n  {}\n{\n}", ["1:{\n \"a\":[\n  {}", "4:{\n}"]),
        ("{\n \"a\":[\n  {}\n", ["1:{\n \"a\":[\n  {}"]),
        ("{\n \"\(full)\":\n {}\n}\n{}", ["5:{}", "1!too-large"]),
        ("{\"a\":1,\n{}", ["1:{\"a\":1,", "2:{}"]), ("{\"a\n{}", ["1:{\"a", "2:{}"]),
        ("{\"a\":\n{}\n\n{}\n{}", ["1:{\"a\":", "2:{}", "4:{}", "5:{}"]),
        (" {\"a\":[\n {}\n {}", ["1:{\"a\":[", "2:{}", "3:{}"]),
    ]

    @Test("the documents do not depend on how the input arrives", arguments: inputs)
    func splits(_ text: String, _ expected: [String]) {
        for step in [1, 2, 7, 1000] {
            for flushes in [false, true] {
                #expect(split(text, step: step, flushes: flushes) == expected, "\(step)")
            }
        }
    }

    @Test("a batch is bounded, and ends where a second splitter can continue")
    func batches() throws {
        var splitter = DocumentSplitter(maxDocumentSize: 100, offset: 10, line: 5)
        splitter.append(Array(String(repeating: "{}\n", count: 5000).utf8))
        let next = splitter.nextBatch()
        let first = try #require(next)
        #expect(first.documents.count == DocumentSplitter.batchCount)
        #expect((first.endOffset, first.nextLine) == (10 + 3 * 4096, 5 + 4096))
        #expect(!splitter.hasBatch)
    }

    /// The start of a file in hexadecimal, and a word that names its format.
    private static let binaryStarts: [(String, String)] = [
        ("fd377a585a00", "xz"), ("425a6839314159265359", "bzip2"), ("04224d18", "LZ4"),
        ("1f8b08", "gzip"), ("28b52ffd", "zstd"), ("502a4d18", "zstd"), ("789c", "zlib"),
        ("5d000080", "lzma"), ("504b0304", "zip"), ("377abcaf271c", "7z"), ("d0cf11e0", ".xls"),
        ("5041523115", "Parquet"), ("524544495330303131fa", "RDB"),
        ("61" + String(repeating: "00", count: 256) + "7573746172", "tar"),
    ]

    @Test("a binary format is named, and none of its lines is a document", arguments: binaryStarts)
    func binaryFormats(_ start: String, _ name: String) throws {
        let input = try #require([UInt8](hexadecimal: start)) + Array("\n{}\n".utf8)
        for syntax in [DocumentSplitter.Syntax.text, .json, .table(TableOptions())] {
            var splitter = DocumentSplitter(maxDocumentSize: 1000, syntax: syntax)
            for byte in input { splitter.append([byte]) }
            splitter.finish()
            #expect(splitter.failure?.reason.contains(name) == true && !splitter.hasBatch)
        }
    }

    @Test(
        "text that begins like a binary format, or has NUL bytes, keeps its lines",
        arguments: ["BZh9 up", "PK", "PAR1 ok", "x^2", "\0\0\0log", "REDIS0011 is a version"])
    func textLikeBinary(_ line: String) {
        var splitter = DocumentSplitter(maxDocumentSize: 100, syntax: .text)
        splitter.append(Array((line + "\n").utf8))
        splitter.flush()
        let batch = splitter.nextBatch()
        #expect(batch?.documents.bytes == Array(line.utf8))
    }

    @Test("repeated keys are counted exactly at first, and later in a sample of bounded size")
    func repeatedKeys() {
        var generator = SeededGenerator(testSeed: 1)
        let hashes = (0..<5000).map { _ in generator.next() }
        var few = RepeatedKeyCounter(capacity: 100)
        for hash in Array(hashes[..<200]) + [hashes[0], hashes[199]] { few.add(hash) }
        #expect(few.count == 2)
        var many = RepeatedKeyCounter(capacity: 100)
        for hash in hashes { many.add(hash) }
        #expect(many.count == 0 && !many.isExact)
        for hash in hashes { many.add(hash) }
        #expect(many.count > 20 && many.heldBytes < 8000)
    }

    @Test("an endless line takes no more memory than the largest document")
    func endlessLine() {
        var splitter = DocumentSplitter(maxDocumentSize: 100)
        for _ in 0..<50 { splitter.append(Array(repeating: 0x61, count: 64)) }
        #expect(splitter.heldBytes <= 101)
    }

    private static let documents: [(String, String)] = [
        (#"{"id":"a"}"#, "p/a"), (#"{"x":{"id":1},"id":-12}"#, "p/-12"),
        (#"{"id":123456789012345678901234567890}"#, "p/123456789012345678901234567890"),
        (#"{"\u0069d":"é\n\u00e9 and more text"}"#, "p/é\né and more text"),
        (#"{"id":"a","id":"b","i":1,"idx":2}"#, "p/b"),
        (#"{"x":{"id":1}}"#, "missing-key"), (#"{"id":1.5}"#, "invalid-key"),
        (#"{"id":""}"#, "invalid-key"), (#"{"id":["a"]}"#, "invalid-key"), ("[1]", "not-an-object"),
        (#"{"id":"a"} x"#, "invalid-json"), (#"{"id":"a long unterminated"#, "invalid-json"),
        ("{\"id\":\"a long text\twith a tab\"}", "invalid-json"), ("tr", "invalid-json"),
        (String(repeating: "[", count: 5000), "invalid-json"),
    ]

    @Test("a document gives its key or an error, whatever follows it", arguments: documents)
    func scans(_ text: String, _ expected: String) {
        var batch = IngestBatch(prefix: Array("p/".utf8), keys: .field(Array("id".utf8)))
        batch.documents.append(Array(text.utf8), line: 1, ordinal: 0)
        batch.documents.append(Array(#"ue"}         "#.utf8), line: 2, ordinal: 1)
        var scanner = IngestScanner(batch)
        do {
            try scanner.scan(batch.documents.entries[0])
            #expect(String(decoding: scanner.key, as: UTF8.self) == expected)
        } catch {
            #expect(error.code == expected)
        }
    }

    @Test(
        "the scanner accepts a damaged document, and finds its key, as a reader of all values does",
        .long)
    func agreesWithReader() {
        let samples = [
            #"{"a":[1,-2.5e+3,{"b":null,"id":[]},{}],"id":"k","c":"x\"\u00e9\\ long text"}"#,
            #"{ "id" : -10 , "t" : [ true , false , [ 0 ] ] }"#,
        ]
        let alphabet = Array("{}[]\":,\\ \t\0ue.-01".utf8)
        var generator = SeededGenerator(testSeed: 1)
        var accepted = 0
        for round in 0..<10_000 {
            var text = Array(samples[round % 2].utf8)
            for _ in 0..<round % 3 {
                let start = Int.random(in: text.indices, using: &generator)
                let end = start + Int.random(in: 0...1, using: &generator)
                let inserted = Int.random(in: 0...1, using: &generator)
                text[start..<end] = alphabet.shuffled(using: &generator).prefix(inserted)
            }
            var batch = IngestBatch(prefix: [], keys: .field(Array("id".utf8)))
            batch.documents.append(text, line: 1, ordinal: 0)
            var scanner = IngestScanner(batch)
            let key = (try? scanner.scan(batch.documents.entries[0])).map { scanner.key }
            if key != nil { accepted += 1 }
            #expect(key == Self.id(in: text), "\(String(decoding: text, as: UTF8.self))")
        }
        #expect((4000..<9000).contains(accepted))
    }

    private static func id(in text: [UInt8]) -> [UInt8]? {
        guard var reader = try? JSONReader(text, maxDepth: 9, allowsLoneSurrogates: true),
            reader.nextValue() == .object
        else { return nil }
        var id: [UInt8] = []
        while reader.nextMember() {
            var value = reader
            reader.skipValue()
            guard value.string == Array("id".utf8) else { continue }
            let token = value.nextValue()
            let isInteger = token == .number && !value.token.contains { ".eE".utf8.contains($0) }
            id = token == .string ? value.string : isInteger ? Array(value.token) : []
        }
        return id.isEmpty ? nil : id
    }

    @Test("a result keeps the errors of the lowest lines, and shortens their reasons")
    func boundedErrors() {
        var result = IngestResult()
        for line in (1...30).reversed() {
            let reason = String(repeating: "r", count: 999)
            result.reject(IngestError(line: line, code: "c", reason: reason))
        }
        #expect(result.rejected == 30 && result.errors.map(\.line) == Array(1...10))
        #expect(result.errors[0].reason.count == IngestError.maxReasonLength + 1)
    }
}
