import Grepvine
import GrepvineDistCore
import GrepvineDocuments
import GrepvineServer
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("import and export", .long)
struct ImportExportTests {
    private let node: SingleNodeFixture
    private let directory: ImportDirectory

    init() throws {
        node = try SingleNodeFixture()
        directory = try ImportDirectory()
    }

    private func lines(_ count: Int, _ line: (Int) -> String) throws -> RawArgument {
        try directory.write((1...count).map { line($0) + "\n" }.joined().utf8)
    }

    @Test(
        "a record survives encoding and parsing",
        arguments: [[], Array("é\n\"\\\r".utf8), [0, 0, 0], [0xff], Array(0...255)] as [[UInt8]])
    func record(_ bytes: [UInt8]) throws {
        for type in [
            GrepvineContentType.bytes, .json, .sortedSet, GrepvineContentType(rawValue: 7),
        ] {
            let record = ExportRecord(
                key: bytes, contentType: type, expiry: GrepvineTime(milliseconds: .max),
                value: bytes)
            var line: [UInt8] = []
            record.appendLine(to: &line)
            #expect(line.firstIndex(of: 10) == line.count - 1)
            #expect(line.withUnsafeBytes(ExportRecord.isRecord))
            #expect(try ExportRecord(parsing: line) == record)
        }
    }

    @Test(
        "a malformed record, or one of an internal type, is refused",
        arguments: [
            #""type":"13","value":"""#, #""type":"21","value":"""#, #""type":"text""#,
            #""value":1"#, #""value":{"bytes":"!"}"#, #""value":"","expires":1.5"#,
            #""value":"","value":"""#, #""value":"","ttl":1"#, #""value":""}{"#,
        ])
    func malformed(_ members: String) {
        #expect(throws: ExportRecord.FormatError.self) {
            try ExportRecord(parsing: Array(#"{"$key":"k",\#(members)}"#.utf8))
        }
    }

    @Test("rejected lines have their line numbers in the file, and the others are stored")
    func rejections() async throws {
        let bad = [1: "nonsense", 150: "[]", 151: "", 299: #"{"other":1}"#]
        let long = #"{"id":"\#(String(repeating: "x", count: 3000))"}"#
        let path = try lines(300) { $0 == 200 ? long : bad[$0] ?? #"{"id":\#($0)}"# }
        let run = await node.run(
            "import", path, "--key", "id", "--part-size", "1k", "--max-line-size", "100")
        #expect(run.code == .partial)
        #expect(run.output.hasPrefix("imported 295 documents, 4 rejected"))
        for text in ["1: invalid-json", "150: not-an-object", "200: too-large", "299: missing-key"]
        {
            #expect(run.errors.contains("\(path):\(text)"), "\(run.errors)")
        }
        #expect(await node.run("keys", "--count").output == "295\n")
    }

    @Test("lines of text keep their bytes, and their keys and versions ascend")
    func text() async throws {
        let texts: [String] = ["[1]", "", " a \r ", #"{"$key":"k","value":""}"#]
        var values: [[UInt8]] = texts.map { Array($0.utf8) }
        values += [[UInt8](repeating: 0xff, count: 2000), [0x7a]]
        let path = try directory.write(values.joined(separator: [10]))
        let run = await node.run("import", path, "--format", "lines", "--part-size", "1k")
        #expect(run.code == .success, "\(run.errors)")
        let keys: [Substring] = await node.run("keys").output.split(separator: "\n")
        #expect(keys.count == values.count)
        try await withGrepvineClient(node.clientConfiguration) { [values] client in
            var previous = GrepvineVersion.zero
            for (key, value) in zip(keys, values) {
                let entry = try #require(try await client.bytes.entry(String(key)))
                #expect(entry.value == value && entry.contentType == .text)
                #expect(entry.version.clock > previous.clock)
                previous = entry.version
            }
        }
    }

    @Test("several files are imported in turn, without the CR of their line ends")
    func severalFiles() async throws {
        let paths = try [
            directory.write("a\r\n\r\nb\r\r\n".utf8, to: "first"),
            directory.write("c\r".utf8, to: "second"),
        ]
        for wrong in ["/missing", "/usr"] as [RawArgument] {
            let refused = await node.run("import", paths[0], wrong, "--format", "lines")
            #expect(refused.code == .failure && refused.errors.contains("\(wrong): "))
        }
        #expect(await node.run("keys", "--count").output == "0\n")
        let run = await node.run("import", paths[0], paths[1], "--format", "lines")
        #expect(run.code == .success && run.output.contains("\(paths[1]): imported 1 "))
        let lines = await node.run("grep", "-IN", "").bytes.split(separator: 10)
        #expect(Set(lines.map { Array($0) }) == [[97], [98, 13], [99, 13]])
    }

    @Test("CSV gets one hint instead of an error for each line")
    func wrongFormat() async throws {
        // In a debug build, decoding a full batch takes longer than a time slice.
        let path = try lines(4200) { "\($0),text" }
        let run = await node.run("import", path)
        let notes: [Substring] = run.errors.split(separator: "\n")
        #expect(run.code == .partial && run.errors.contains("--format csv"))
        #expect(notes.filter { $0.contains("\(path)") }.count == 1)
    }

    @Test(
        "an RDB file is refused with advice, but text that begins like one is not",
        arguments: ["REDIS0011", "VALKEY080"])
    func rdbFile(_ header: String) async throws {
        let bytes: [UInt8] = Array(header.utf8) + [0xfa, 9, 10]
        let path = try directory.write(bytes)
        let run = await node.run("import", path)
        #expect(run.code == .failure && run.errors.contains("import --from"))
        let text = try lines(1) { "\(header) line \($0)" }
        #expect(await node.run("import", text, "--format", "lines").code == .success)
    }

    @Test("a file in a binary format is named before any file is stored")
    func binaryFile() async throws {
        let text = try directory.write("a\n".utf8, to: "first")
        let packed = try directory.write([0xfd] + Array("7zXZ\0\nb\n".utf8), to: "second")
        let run = await node.run("import", text, packed, "--format", "lines")
        #expect(run.code == .failure && run.errors.contains("compressed with xz"), "\(run.errors)")
        #expect(await node.run("keys", "--count").output == "0\n")
    }

    @Test("a file with a byte order mark is read in its encoding, in all of its parts")
    func marks() async throws {
        let text = "\u{feff}" + (1...300).map { "é \($0)\r\n" }.joined()
        let wide: [UInt8] = text.utf16.flatMap { [UInt8($0 & 0xff), UInt8($0 >> 8)] }
        for bytes in [Array(text.utf8), wide] {
            let path = try directory.write(bytes)
            let run = await node.run("import", path, "--format", "lines", "--part-size", "1k")
            #expect(run.output.hasPrefix("imported 300 documents, 0 rejected"), "\(run.errors)")
        }
        #expect(await node.run("grep", "--total", "^é \\d+$").output == "600\n")
    }

    @Test("an indented object is one document, even after many parts of NDJSON")
    func indentedObject() async throws {
        let order = "{\n  \"id\": 0,\n  \"items\": [\n    {\"id\": 2, \"n\": 1}\n  ]\n}"
        let path = try lines(300) { $0 == 299 ? order : #"{"id":\#($0)}"# }
        let run = await node.run("import", path, "--key", "id", "--part-size", "1k")
        #expect(run.output.hasPrefix("imported 300 documents, 0 rejected, in"), "\(run.errors)")
        #expect(await node.run("get", "0").output.hasPrefix(order))
        #expect(await node.run("get", "2").output.hasPrefix(#"{"id":2}"#))
    }

    @Test("repeated keys are reported, also across files")
    func repeatedKeys() async throws {
        let path = try lines(30) { #"{"id":\#($0 % 3)}"# }
        let table = try directory.write("id\n2\n3\n".utf8, to: "more.CSV")
        let run = await node.run("import", path, table, "--key", "id")
        #expect(run.code == .success && run.errors.contains("first in line 4"), "\(run.errors)")
        #expect(run.output.contains("30 documents, 0 rejected, 27 with a repeated key"))
        #expect(run.output.contains("2 documents, 0 rejected, 1 with a repeated key"))
    }

    @Test("a table is checked to its end before its first row is stored")
    func table() async throws {
        let rows = Array(("$key;value\n" + (1...5000).map { "k\($0);1,5\n" }.joined()).utf8)
        let path = try directory.write(rows + [0xe9, 0x3b, 0x31], to: "t.csv")
        let refused = await node.run("import", path)
        #expect(refused.code == .failure, "\(refused.errors)")
        #expect(refused.errors.contains("t.csv: line 5002: the text is not UTF-8"))
        #expect(await node.run("keys", "--count").output == "0\n")
        try directory.write(rows.prefix(18), to: "t.csv")
        let run = await node.run("import", path, "--key", "$key", "--numeric", "value")
        #expect(run.code == .success, "\(run.errors)")
        #expect(await node.run("get", "k1").output.hasPrefix(#"{"$key":"k1","value":1.5}"#))
        let json = await node.run("import", path, "--format", "json", "--numeric", "value")
        #expect(json.code == .failure && json.errors.contains("--numeric requires"))
    }

    @Test("an array is imported, with keys from a nested member")
    func array() async throws {
        let text = #"[\#n{"u":{"id":1},"id":9},\#n{"u.id":2},{"x":{"u":{"id":3}}}]"#
        let path = try directory.write(text.utf8)
        #expect(
            await node.run("import", path, "--key", "u.id").errors.contains(
                ": element 3: missing-key"))
        #expect(await node.run("keys").output == "1\n2\n")
    }

    @Test("a record that wrongly claims to be JSON keeps its value and loses that type")
    func mislabelledRecord() async throws {
        let path = try lines(1) { _ in #"{"$key":"k","type":"json","value":"cut"}"# }
        #expect(await node.run("import", path).code == .success)
        let exported = await node.run("export").output
        #expect(exported.contains("cut") && !exported.contains("json"))
    }

    @Test("a sender starts with one batch in flight, and allows more only after prompt replies")
    func window() async throws {
        let options = try ImportOptions(ToolRun.values("import", []).values)
        var splitter = DocumentSplitter(maxDocumentSize: 100)
        splitter.append(Array("{}".utf8))
        splitter.finish()
        let lines = splitter.nextBatch()
        let batch = ImportBatch(try #require(lines), options)
        for (timeout, expected) in [(Duration.seconds(600), 2), (.nanoseconds(1), 1)] {
            var configuration = node.clientConfiguration
            configuration.timeout = timeout
            try await withGrepvineClient(configuration) { client in
                let sender = BatchSender(
                    client: client, nodes: configuration.seeds,
                    template: options.emptyBatch(stem: []), retries: RetryPolicy(limit: .zero))
                #expect(sender.window == 1)
                for _ in 0..<3 { _ = try? await sender.send(batch) }
                #expect(sender.window == expected)
            }
        }
    }

    @Test("the last line with a key wins, across batches and parts")
    func duplicates() async throws {
        let path = try lines(9000) { #"{"id":\#($0 % 2),"n":\#($0)}"# }
        #expect(
            await node.run("import", path, "--key", "id", "--part-size", "100k").code == .success)
        #expect(await node.run("get", "0").output == #"{"id":0,"n":9000}"#)
        #expect(await node.run("get", "1").output == #"{"id":1,"n":8999}"#)
    }

    @Test("a second import of a file writes everything again, under the same generated keys")
    func repeated() async throws {
        let path = try lines(200) { #"{"n":\#($0)}"# }
        #expect(await node.run("import", path, "--prefix", "p/").code == .success)
        let before = await node.run("export").output
        #expect(await node.run("del", "--prefix", "p/", "--yes").code == .success)
        for size: RawArgument in ["1k", "2k"] {
            let run = await node.run("import", path, "--prefix", "p/", "--part-size", size)
            #expect(run.code == .success && run.errors.contains("importing it again"))
            #expect(await node.run("export").output == before)
        }
        let documents = await node.run("export", "--documents")
        #expect(documents.output == directory.read("input"))
    }

    @Test("an export restores keys, bytes, content types and expiry times")
    func roundTrip() async throws {
        let list = Array(
            String(repeating: String(repeating: "e", count: 99) + "\n", count: 900).utf8)
        let records: [(key: [UInt8], type: GrepvineContentType, value: [UInt8])] = [
            ([0, 10, 0xfe], .bytes, Array(0...255)), (Array("empty".utf8), .text, []),
            (Array("json".utf8), .json, Array("{\n \"a\": 1\n}\n".utf8)),
            (Array("large".utf8), .list, list), (Array("small".utf8), .list, Array("a\nb\n".utf8)),
        ]
        let expiry = GrepvineTime(milliseconds: 4_000_000_000_123)
        try await withGrepvineClient(node.clientConfiguration) { client in
            for (index, (key, type, value)) in records.enumerated() {
                try await client.keyspace(of: [UInt8].self, id: [UInt8].self, contentType: type)
                    .set(
                        key, value, expiration: index % 2 == 1 ? .at(expiry) : .never)
            }
        }
        let path = RawArgument(directory.path + "/export")
        #expect(await node.run("export", path).output.hasPrefix("exported 5 keys"))
        let other = try SingleNodeFixture()
        let run = await other.run("import", path)
        #expect(run.code == .success, "\(run.errors)")
        try await withGrepvineClient(other.clientConfiguration) { client in
            for (index, (key, type, value)) in records.enumerated() {
                let entry = try #require(try await client.allKeys.entry(GrepvineKey(key)))
                #expect(entry.value == value && entry.contentType == type)
                #expect(entry.expiry == (index % 2 == 1 ? expiry : nil))
            }
        }
        #expect(await other.run("export").output == directory.read("export"))
    }

    @Test("a large hash or set is exported alike, in whichever order it was filled")
    func largeTables() async throws {
        let other = try SingleNodeFixture()
        let names = [""] + (1...3000).map { "member \($0) of a collection with several chunks" }
        for (target, names) in [(node, names), (other, names.reversed())] {
            try await withGrepvineClient(target.clientConfiguration) { client in
                _ = try await client.execute(["SADD", "set"] + names)
                let fields = names.flatMap { [$0, $0] }
                _ = try await client.execute(["HSET", "hash"] + fields)
            }
        }
        let exported = await node.run("export").output
        #expect(await other.run("export").output == exported)
        #expect(exported.contains(#""type":"set","value":"\nmember 1 of"#))
        #expect(exported.split(separator: "member").count == 3 * 3000 + 1)
    }

    @Test(
        "a hash whose fields all expire keeps its own expiry time, or its lack of one",
        arguments: [10, 600, 1500], [nil, 4_000_000_000, 5_000_000_000] as [Int?])
    func expiringFields(count: Int, expiry: Int?) async throws {
        let names = (0..<count).reversed().map { "f\(1000 + $0)" }
        let fields = names.flatMap { [$0, String(repeating: "v", count: 100)] }
        let commands: [[String]] = [
            ["HSET", "h"] + fields, ["HEXPIREAT", "h", "4000000000", "FIELDS", "\(count)"] + names,
            expiry.map { ["EXPIREAT", "h", "\($0)"] } ?? ["PERSIST", "h"],
        ]
        let before = try await withGrepvineClient(node.clientConfiguration) { client in
            for words in commands { _ = try await client.execute(words) }
            return try await client.execute(["PEXPIRETIME", "h"])
        }
        let path = RawArgument(directory.path + "/export")
        #expect(await node.run("export", path).code == .success)
        let other = try SingleNodeFixture()
        #expect(await other.run("import", path).code == .success)
        let after = try await withGrepvineClient(other.clientConfiguration) { client in
            try await client.execute(["PEXPIRETIME", "h"])
        }
        #expect(after == before)
        #expect(await other.run("export").output == directory.read("export"))
    }

    @Test("an incomplete or failed export keeps the old file and does not exit with 0")
    func incomplete() async throws {
        _ = await node.run("set", "a", "{\n\"n\":1}")
        _ = await node.run("set", "b", "plain text")
        let path = try directory.write("old".utf8, to: "out")
        let run = await node.run("export", path, "--documents")
        #expect(run.code == .partial && run.errors.contains(#""b" was not exported"#))
        #expect(directory.read("out") == "old" && directory.read("out.partial") == "{\"n\":1}\n")
        #expect(
            await ToolRun(raw: ["export", path, "--server", "127.0.0.1:1"]).code == .unreachable)
        #expect(directory.read("out") == "old" && directory.read("out.partial") == nil)
        #expect(await node.run("export", "/dev/full").code == .failure)
        #expect(await node.run("export", path, "--documents", "--glob", "a").code == .success)
        #expect(directory.read("out") == "{\"n\":1}\n")
    }

    @Test("an import that fills the node counts the documents of its failed batches")
    func fullNode() async throws {
        let small = try SingleNodeFixture {
            $0.node.limits.maxMemory = 16 << 20
            $0.node.limits.valueCompression = .off
        }
        let text = String(repeating: "v", count: 20_000)
        let path = try lines(900) { _ in #"{"text":"\#(text)"}"# }
        let run = await small.run("import", path, "--retry-for", "0s")
        #expect(run.code == .failure, "\(run.errors)")
        #expect(!run.errors.contains("nothing was written"))
        let notes: [Substring] = run.errors.split(separator: "\n")
        let found = notes.first { $0.hasPrefix("grepvine: this run stored") }
        let note = try #require(found)
        let counts: [Int] = note.split(separator: " ").compactMap { Int($0) }
        let keys: [Substring] = await small.run("keys").output.split(separator: "\n")
        let least = counts[0]
        let most = counts.reduce(0, +)
        #expect(least > 0)
        #expect((least...most).contains(keys.count), "\(keys.count) keys; \(note)")
    }

    @Test("an importer continues after the checkpoint, and waits for a part that another holds")
    func sharing() async throws {
        let path = try lines(400) { #"{"id":\#(1000 + $0)}"# }
        let file = try ImportFile(InputFile(path), size: 400 * 12)
        let options = try ImportOptions(ToolRun.values("import", ["--key", "id"]).values)
        let fingerprint = options.fingerprint(content: file.digest)
        let work = ImportJob(name: "", size: file.size, fingerprint: fingerprint, partSize: 1200)
        let id = "import-\(fingerprint.prefix(24))"
        let address = node.server.address
        try await withGrepvineClient(GrepvineClientConfiguration(seeds: [address])) { client in
            _ = try await client.job(.create(.importFile(work), id: id))
            let lease = try #require(try await client.job(.claim(id, worker: "other")).lease)
            async let importing = ToolRun(raw: [
                "import", path, "--key", "id", "--server", "\(address)",
            ])
            let deadline = ContinuousClock.now + .seconds(60)
            let half = JobProgress(cursor: 600, counts: JobCounts(applied: 50))
            while try await client.job(.report(lease, half, .checkpoint)).job.doneParts < 3 {
                try #require(ContinuousClock.now < deadline)
                try await Task.sleep(for: .milliseconds(20))
            }
            _ = try await client.job(.report(lease, half, .release))
            let run = await importing
            #expect(run.code == .success)
            #expect(run.output.hasPrefix("imported 400 documents (350 by this run)"))
        }
        #expect(await node.run("keys", "--count").output == "350\n")
    }
}
