import Foundation
import TestSupport
import Testing

@testable import GrepvineDistCore
@testable import GrepvineDocuments

@Suite("Schemas compared with Python's jsonschema", .long)
struct SchemaOracleTests {
    private static let python = "/usr/bin/python3"
    private static let script = URL(fileURLWithPath: #filePath)
        .appendingPathComponent("../../Tools/schema-cases.py").standardized.path

    private static func value(_ json: [UInt8]) throws -> SchemaConstant {
        var reader = try JSONReader(document: json, maxDepth: 32)
        return try SchemaConstant(reader.nextValue(), from: &reader)
    }

    @Test(
        "generated documents get the same verdict and the same normal form",
        .enabled("needs python3-jsonschema") {
            (try? await ServerProcess.run(python, ["-c", "import jsonschema"]).code) == 0
        })
    func agrees() async throws {
        let (code, output) = try await ServerProcess.run(Self.python, [Self.script, "1", "400"])
        try #require(code == 0, "\(output.suffix(1000))")
        var rejected = 0
        var unchanged = 0
        var changed = 0
        for line in output.utf8.split(separator: 10) {
            let fields = line.split(separator: 9).map { Array($0) }
            let comment = Comment(rawValue: String(decoding: line, as: UTF8.self))
            let schema = try DocumentSchema(fields[0])
            guard fields[2].elementsEqual("valid".utf8) else {
                #expect(throws: SchemaViolation.self, comment) { try schema.apply(to: fields[1]) }
                rejected += 1
                continue
            }
            let stored = try schema.apply(to: fields[1])
            let original = try Self.value(fields[1])
            let expected = try Self.value(fields[3])
            try #require(try Self.value(stored ?? fields[1]) == expected, comment)
            try #require((stored == nil) == (original == expected), comment)
            try #require(try stored.flatMap { try schema.apply(to: $0) } == nil, comment)
            if stored == nil { unchanged += 1 } else { changed += 1 }
        }
        #expect(min(rejected, unchanged, changed) > 200, "\((rejected, unchanged, changed))")
    }
}
