import Foundation
import GrepvineDistCore
import GrepvineDocuments
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

/// A temporary directory for the files of imports and exports.
final class ImportDirectory {
    let path = NSTemporaryDirectory() + "grepvine-import-\(UUID().uuidString)"

    init() throws {
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    /// Writes a file in place and returns its path.
    @discardableResult
    func write(_ bytes: some Sequence<UInt8>, to name: String = "input") throws -> RawArgument {
        try Data(bytes).write(to: URL(fileURLWithPath: "\(path)/\(name)"))
        return RawArgument("\(path)/\(name)")
    }

    func read(_ name: String) -> String? {
        try? String(contentsOfFile: "\(path)/\(name)", encoding: .utf8)
    }

    func file(_ text: String) throws -> ImportFile {
        try ImportFile(InputFile(write(text.utf8)), size: text.utf8.count)
    }
}

@Suite("Reading the input of an import")
struct ImportFileTests {
    private func readAll(_ source: inout some ImportSource) throws -> [UInt8] {
        var all: [UInt8] = []
        while let bytes = try source.read() { all += bytes }
        return all
    }

    /// Checks that parts of this size yield the text once, cut at line ends and numbered correctly.
    private func checkParts(of text: String, _ file: ImportFile, size: Int) throws {
        var all: [UInt8] = []
        var line = 1
        for start in stride(from: 0, to: file.size, by: size) {
            let range = start..<min(file.size, start + size)
            guard var reader = try file.lines(startingIn: range) else { continue }
            #expect(reader.offset == all.count && reader.line == line)
            #expect(range.contains(reader.offset) && (all.last ?? 10) == 10)
            let bytes = try readAll(&reader)
            line += bytes.count { $0 == 10 }
            all += bytes
        }
        #expect(all == Array(text.utf8), "parts of \(size) bytes")
    }

    @Test(
        "each line belongs to exactly one part, for every part size",
        arguments: ["a\nbb\n\n\nccc\r\ndddddddddd\ne", "\n", "x", "\nab\n"])
    func parts(_ text: String) throws {
        let directory = try ImportDirectory()
        let file = try directory.file(text)
        for size in 1...file.size { try checkParts(of: text, file, size: size) }
    }

    @Test("lines may end at a block boundary or span a block", .long)
    func blocks() throws {
        let directory = try ImportDirectory()
        let block = ImportFile.blockSize
        let text =
            String(repeating: "a", count: block - 1) + "\nb\n"
            + String(repeating: "c", count: block + 5) + "\nd\n"
        try checkParts(of: text, try directory.file(text), size: block)
    }

    @Test("a file that is changed after it was hashed yields no bytes")
    func changed() throws {
        let directory = try ImportDirectory()
        let file = try directory.file("one\ntwo\n")
        try directory.write("one\ntwO\n".utf8)
        #expect(throws: CommandError.self) { try file.lines(startingIn: 0..<4) }
        try directory.write("one\ntwo\nthree\n".utf8)
        #expect(throws: CommandError.self) { try file.checkSize() }
    }

    @Test("the content and each option that affects the result change the job's identity")
    func fingerprints() throws {
        let directory = try ImportDirectory()
        func fingerprint(_ text: String, _ flags: String...) throws -> String {
            try ImportOptions(ToolRun.values("import", flags).values)
                .fingerprint(content: directory.file(text).digest)
        }
        let all = try [
            fingerprint("a\n"), fingerprint("b\n"), fingerprint("a\n", "--prefix", "p"),
            fingerprint("a\n", "--key", "p"), fingerprint("a\n", "--ttl", "1s"),
            fingerprint("a\n", "--consistency", "ALL"), fingerprint("a\n", "--max-line-size", "9"),
        ]
        #expect(Set(all).count == all.count)
        #expect(try fingerprint("a\n", "--part-size", "1k", "--json") == all[0])
    }

    @Test(
        "a stream decodes every gzip member or zstd frame, and fails if the last one is truncated",
        arguments: [
            "1f8b0800000000000003abaee5020006b0a1dd03000000", "28b52ffd00681900007b7d0a",
            "5e2a4d1801000000ff28b52ffd00681900007b7d0a",
        ])
    func compressed(_ hexadecimal: String) throws {
        let directory = try ImportDirectory()
        let member = try #require([UInt8](hexadecimal: hexadecimal))
        var whole = StreamReader(try InputFile(directory.write(member + member)))
        #expect(try readAll(&whole) == Array("{}\n{}\n".utf8))
        var cut = StreamReader(try InputFile(directory.write(member.dropLast())))
        #expect(throws: CommandError.self) { try readAll(&cut) }
        var text = StreamReader(try InputFile(directory.write(Array("P*M".utf8))))
        #expect(try readAll(&text) == Array("P*M".utf8))
        var tiny = StreamReader(try InputFile(directory.write([0x1f])))
        #expect(try readAll(&tiny) == [0x1f])
    }

    @Test("a batch waits for one in flight that names the same key, or when the window is full")
    func pipeline() async throws {
        let options = try ImportOptions(ToolRun.values("import", ["--key", "id"]).values)
        func batch(_ line: String) throws -> ImportBatch {
            var splitter = DocumentSplitter(maxDocumentSize: 100)
            splitter.append(Array(line.utf8))
            splitter.finish()
            let lines = splitter.nextBatch()
            return ImportBatch(try #require(lines), options)
        }
        var pipeline = BatchPipeline(window: 2, offset: 0, line: 1) { _ in IngestResult(stored: 1) }
        try pipeline.start(batch(#"{"id":7}"#), endOffset: 10, nextLine: 2)
        #expect(try pipeline.mustWait(batch(#"{"n":{},"id":"7"}"#), endOffset: 20))
        #expect(try pipeline.mustWait(batch(#"{"$key":"7","value":""}"#), endOffset: 20))
        #expect(try !pipeline.mustWait(batch(#"{"id":8}"#), endOffset: 20))
        #expect(try pipeline.mustWait(batch(#"{"id":8}"#), endOffset: 100 << 20))
        try pipeline.start(batch(#"{"id":8}"#), endOffset: 20, nextLine: 3)
        #expect(try pipeline.mustWait(batch(#"{"id":9}"#), endOffset: 30))
        #expect(try await pipeline.next()?.endOffset == 10)
        #expect(try await pipeline.next()?.lines == 2..<3)
        try pipeline.start(batch(#"{"id":1}"#), endOffset: 30, nextLine: 9000)
        #expect(try pipeline.mustWait(batch(#"{"id":2}"#), endOffset: 40))
        await pipeline.cancel()
    }

    @Test("the progress bar shows the job's share, and a rate without earlier work")
    func progressBar() {
        var progress = TransferProgress(
            "document", totalBytes: 1000, on: ToolRun.console(isTerminal: true), start: 0)
        progress.update(items: 4, bytes: 400)
        progress.update(items: 5, bytes: 500)
        #expect(
            progress.lineIfDue(at: 1_000_000_000)
                == "\r\u{1b}[K[##########----------] 50%, 5 documents, 100 B/s, 5 s left")
    }
}
