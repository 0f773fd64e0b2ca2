import Foundation
import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Loading files")
struct LoadTests {
    @Test("a walk finds each regular file once, in order, and gives a reason for the rest")
    func walk() throws {
        let folder = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-walk-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: folder) }
        for (name, size) in [("b/2.txt", 10), ("b/1.txt", 0), ("a.txt", 5), ("huge", 101)] {
            let file = folder.appendingPathComponent(name)
            try FileManager.default.createDirectory(
                at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
            try Data(repeating: 0x61, count: size).write(to: file)
        }
        try FileManager.default.createSymbolicLink(
            at: folder.appendingPathComponent("b/loop"), withDestinationURL: folder)
        let root = folder.path
        let walk = DocumentWalk(
            [root + "/", root + "/absent"].map { Array($0.utf8) }, maxFileSize: 100)
        #expect(
            walk.files.map { String(decoding: $0.path, as: UTF8.self) }
                == ["a.txt", "b/1.txt", "b/2.txt"].map { "\(root)/\($0)" })
        #expect(walk.totalBytes == 15)
        #expect(
            [walk.skipped, walk.failed, walk.missing].map { left in
                left.map { "\(String(decoding: $0.path, as: UTF8.self)): \($0.reason)" }
            } == [
                ["\(root)/b/loop: a symbolic link"],
                ["\(root)/huge: file is 101 bytes, the limit is 100 (max-value-size)"],
                ["\(root)/absent: No such file or directory"],
            ])
    }

    @Test("a key is the path, stripped and prefixed, and never empty")
    func naming() {
        let plain = PathToKeyMapping(prefix: "", strip: "")
        #expect(plain.key(for: Array("./a/b".utf8)) == "./a/b")
        let both = PathToKeyMapping(prefix: "docs:", strip: "/usr/share/")
        #expect(both.key(for: Array("/usr/share/doc/x".utf8)) == "docs:doc/x")
        #expect(both.key(for: Array("/etc/x".utf8)) == "docs:/etc/x")
        #expect(both.key(for: Array("/usr/share/".utf8)) == nil)
        #expect(plain.key(for: Array(repeating: 0x61, count: 65_536)) == nil)
    }

    @Test(
        "the content type comes from the file extension, or else from the content",
        arguments: [
            ("a/b.JSON", [0], GrepvineContentType.json), ("a.txt", [0], .text),
            ("a.tar.gz", [0x61], .bytes),
            ("README", [0x61], .text), ("core", [0x61, 0], .bytes), ("v1.2/LICENSE", [], .text),
        ] as [(String, [UInt8], GrepvineContentType)])
    func contentTypes(path: String, content: [UInt8], expected: GrepvineContentType) {
        #expect(GrepvineContentType(path: Array(path.utf8), content: content) == expected)
    }

    @Test("progress is a line every five seconds in a log and a rewritten line on a terminal")
    func progress() {
        let second: Int64 = 1_000_000_000
        var log = TransferProgress(
            "file", total: 20, totalBytes: 4096, on: ToolRun.console(isTerminal: false), start: 0)
        for _ in 0..<5 { log.add(bytes: 512) }
        #expect(log.lineIfDue(at: 4 * second) == nil)
        #expect(
            log.lineIfDue(at: 5 * second)
                == "5 of 20 files, 2.5 KiB of 4.0 KiB, 1 file/s, 512 B/s, 15 s left\n")
        #expect(log.lineIfDue(at: 6 * second) == nil)
        var live = TransferProgress(
            "file", total: 1, totalBytes: 0, on: ToolRun.console(isTerminal: true), start: 0)
        live.add(bytes: 0)
        #expect(
            live.lineIfDue(at: second) == "\r\u{1b}[K1 of 1 file, 0 B, 1 file/s, 0 B/s")
    }

    @Test("documents in flight are limited by count and bytes, but one is always allowed")
    func window() async {
        // An item that does not fit has been taken, but waits.
        let cases: [(sizes: [Int], taken: Int)] = [
            ([UploadWindow.maxBytes * 2, 1, 1], 2), ([5 << 20, 4 << 20, 1], 2),
            ([5 << 20, 3 << 20, 1, 1], 3), ([1, 1, 1, 1, 1], 3),
        ]
        for (sizes, taken) in cases {
            let run = await Self.upload(sizes, continues: true)
            #expect(run.count == sizes.count && run.first == taken)
        }
    }

    @Test("a window that may overshoot overlaps two large values, but not three")
    func overshoot() {
        let window = UploadWindow(allowsOvershoot: true)
        let size = 5 << 20
        #expect(window.admits(size: size, inFlight: 1, bytes: size))
        #expect(!window.admits(size: size, inFlight: 2, bytes: 2 * size))
    }

    @Test("after an abort no upload starts, and those in flight are still reported")
    func abortedWindow() async {
        #expect(await Self.upload([1, 1, 1, 1, 1], continues: false) == [3, 3, 3])
        #expect(await Self.upload([5 << 20, 3 << 20, 1], continues: false) == [3, 3])
    }

    /// Returns how many items a window of three had taken at each completion.
    private static func upload(_ sizes: [Int], continues: Bool) async -> [Int] {
        var pending = sizes[...]
        var taken: [Int] = []
        await UploadWindow(maxCount: 3).run { () -> (Int, Int)? in
            pending.popFirst().map { ($0, $0) }
        } upload: { size in
            size
        } completed: { _, _ in
            taken.append(sizes.count - pending.count)
            return continues
        }
        return taken
    }

    private static func report(
        files: Int, _ outcomes: [LoadRun.Outcome], in folder: TemporaryFolder
    ) throws -> LoadReport {
        for number in 0..<files { try Data([1]).write(to: folder.url.appending(path: "\(number)")) }
        var report = LoadReport(DocumentWalk([Array(folder.url.path.utf8)], maxFileSize: 100))
        for outcome in outcomes { report.add(outcome) }
        return report
    }

    @Test("the report lists failed files with their reasons before skipped files")
    func failuresFirst() throws {
        let folder = try TemporaryFolder()
        try FileManager.default.createSymbolicLink(
            at: folder.url.appending(path: "link"), withDestinationURL: folder.url)
        let rejected = (0..<30).map { number in
            LoadRun.Outcome.rejected(
                RejectedPath(path: Array("f\(10 + number)".utf8), reason: "too-large: no"))
        }
        let report = try Self.report(files: 31, [.stored(bytes: 1)] + rejected, in: folder)
        #expect(report.lines.first == "failed f10: too-large: no")
        #expect(
            report.lines.suffix(2) == [
                "failed 10 more: too-large: no",
                "skipped \(folder.url.path)/link: a symbolic link",
            ])
        #expect(report.exitCode == .partial)
        #expect(report.summary(seconds: 1).hasSuffix("skipped 1, failed 30\n"))
    }

    @Test("a load aborts after eight consecutive overloaded replies, but not after fewer")
    func full() throws {
        let folder = try TemporaryFolder()
        let left = LoadRun.Outcome.overloaded(
            RejectedPath(path: [0x61], reason: "overloaded: full"))
        let overloads = [LoadRun.Outcome](repeating: left, count: 7)
        let mixed = try Self.report(
            files: 20, overloads + [.stored(bytes: 1)] + overloads, in: folder)
        #expect(mixed.abortError == nil)
        let ended = try Self.report(files: 20, [.stored(bytes: 1)] + overloads + [left], in: folder)
        #expect(ended.exitCode == .partial)
        #expect(
            ended.lines.last
                == "grepvine: the cluster is not accepting more documents: overloaded: full; "
                + "19 of 20 documents were not stored")
    }

    @Test("exit codes distinguish a missing path from a file that cannot be stored", .long)
    func exitCodes() async throws {
        let folder = try TemporaryFolder()
        try Data(repeating: 1, count: 11).write(to: folder.url.appending(path: "large"))
        let server = ["--server", "127.0.0.1:1", "--timeout", "50ms", "--max-value-size", "10"]
        let absent = await ToolRun(["load", folder.url.path + "/absent"] + server)
        #expect(absent.code == .failure)
        #expect(absent.errors.contains("/absent: No such file or directory"))
        let large = await ToolRun(["load", folder.url.path] + server)
        #expect(large.code == .partial)
        #expect(large.errors.contains("/large: file is 11 bytes, the limit is 10"))
        try Data([1]).write(to: folder.url.appending(path: "small"))
        #expect(await ToolRun(["load", folder.url.path] + server).code == .unreachable)
    }
}
