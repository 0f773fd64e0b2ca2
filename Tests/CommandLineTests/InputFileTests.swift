import Foundation
import Grepvine
import GrepvineDistCore
import GrepvineServer
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Files as people save them", .timeLimit(.minutes(5)))
struct InputFileTests {
    private let folder: TemporaryFolder

    init() throws { folder = try TemporaryFolder() }

    private func save(_ bytes: [UInt8], as name: String = "input") throws -> String {
        let url = folder.url.appendingPathComponent(name)
        try Data(bytes).write(to: url)
        return url.path
    }

    /// A console that reads real files.
    private static var console: Console {
        Console(
            output: BufferedOutput(isTerminal: false), errors: BufferedOutput(isTerminal: false),
            variables: [:], hostName: "box", readFile: Console.process().readFile)
    }

    private func run(_ words: [String]) async -> (code: ExitCode, text: String) {
        let console = Self.console
        let code = await CommandLineTool.run(words.map { RawArgument($0) }, on: console)
        let bytes = console.output.written + console.errors.written
        return (code, String(decoding: bytes, as: UTF8.self))
    }

    @Test("a configuration file gives the same settings in every form")
    func configuration() async throws {
        let lines = ["{ // a comment", #"  "name": "größe","#, #"  "seeds": ["a", "b."],"#, "}"]
        for form in SavedForm.all {
            let result = await run(["config", "show", "--config", try save(form.bytes(lines))])
            #expect(result.code == .success, "\(form)")
            #expect(result.text.contains(" größe ") && result.text.contains(" a,b. "), "\(form)")
        }
    }

    @Test("a password, a token and a gossip key are the same in every form")
    func secrets() throws {
        let key = GrepvineSecretKey.random()
        for form in SavedForm.all {
            let password = try save(form.bytes(["größe 1", ""]))
            let values = try ToolRun.values("user add", ["--password-file", password]).values
            #expect(try CredentialLoader.newPassword(values, Self.console) == "größe 1", "\(form)")

            let token = try save(form.bytes([" ", "abc "]))
            let login = try ToolRun.values("get", ["--token-file", token]).values
            let credentials = try CredentialLoader.configured(login, Self.console)
            #expect(credentials?.value.secret == Array("abc".utf8), "\(form)")

            let keys = try save(form.bytes(["# primary", key.bytes.base64 + " "]))
            #expect(try GossipKeyLoader.readKeys(RawArgument(keys), Self.console) == [key])
        }
    }

    @Test("certificates and keys are the same in every form")
    func certificates() throws {
        let directory = CertificateDirectory(folder.url.path + "/certs")
        try directory.create()
        for form in SavedForm.all {
            func saved(_ name: String) throws -> String {
                let text = try String(contentsOfFile: "\(directory.path)/\(name)", encoding: .utf8)
                return try save(form.bytes(text.split(separator: "\n").map(String.init)), as: name)
            }
            let files = GrepvineTLSConfiguration(
                caFile: try saved("ca.pem"), certificateFile: try saved("node.pem"),
                keyFile: try saved("node-key.pem"))
            #expect(try TLSContext(files).verifyAsNode(named: "node") > 0, "\(form)")
        }
    }

    @Test("patterns and schemas are the same in every form, and values keep their bytes")
    func withNode() async throws {
        let node = try SingleNodeFixture()
        let server = ["--server", "\(node.server.address)", "--timeout", "120s"]
        for name in ["ann", "zoë", "eve"] { _ = await run(["set", name, "to \(name)."] + server) }
        for form in SavedForm.all where form.endsLastLine {
            let patterns = try save(form.bytes(["to ann", "to zoë"]))
            let found = await run(["grep", "-lF", "--sort", "path", "-f", patterns] + server)
            #expect(found.text == "ann\nzoë\n", "\(form)")

            let bytes = form.bytes([#"{"const":"#, #""é"}"#])
            let schema = try save(bytes)
            _ = await run(["rule", "delete", "r/"] + server)
            _ = await run(["rule", "set", "r/", "--schema", schema] + server)
            let shown = await run(["rule", "show", "r/"] + server)
            #expect(shown.text.contains(#"{"const":"é"}"#), "\(form)")

            _ = await run(["set", "value", "@" + schema] + server)
            #expect(await node.run("get", "value").bytes == bytes, "\(form)")
        }
        let spaced = await run(["grep", "-l", "-f", try save(Array("ann\n\n".utf8))] + server)
        #expect(spaced.text.contains("line 2 is empty, so it matches every line"))
        let marked = try save(ByteOrderMark.utf8.encode("{}"))
        let refused = await run(["set", "j", "@" + marked, "--type", "json"] + server)
        #expect(refused.code == .failure && refused.text.contains("byte order mark"))
    }

    @Test(
        "an ambiguous password is refused with the cause, but without the name of its file",
        arguments: [
            (Array("secret \r\n".utf8), "white space"), (Array("secret\nb\n".utf8), "one line"),
            (Array("secret\u{200b}".utf8), "U+200B"), (Array("secret".utf8) + [0xe9], "as UTF-8"),
            ("secret".utf8.flatMap { [$0, 0] }, "as UTF-8"), ([0xff, 0xfe, 0x73], "UTF-16LE"),
        ] as [([UInt8], String)])
    func ambiguousPassword(bytes: [UInt8], cause: String) throws {
        let values = try ToolRun.values("user add", ["--password-file", try save(bytes)]).values
        let error = #expect(throws: CommandError.self) {
            try CredentialLoader.newPassword(values, Self.console)
        }
        let message = error?.message ?? ""
        #expect(message.contains(cause), "\(message)")
        #expect(!message.contains(folder.url.path))
    }

    @Test("a file above the limit is refused unread, and a stream when it passes the limit")
    func limits() throws {
        let path = RawArgument(try save([UInt8](repeating: 1, count: 1000)))
        #expect(try InputFile(path).readAll(limit: 1000).count == 1000)
        let file = try InputFile(path)
        #expect(throws: CommandError.self) { try file.readAll(limit: 999) }
        #expect(file.bytesRead == 0)
        let stream = try InputFile("/dev/zero")
        #expect(throws: CommandError.self) { try stream.readAll(limit: 1 << 20) }
        #expect(stream.bytesRead < 2 << 20)
    }
}
