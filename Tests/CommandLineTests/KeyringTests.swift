import GrepvineDistCore
import GrepvineJSON
import GrepvineTransport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Gossip keys on the command line")
struct KeyringTests {
    private static let key = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
    private static let other = String(repeating: "ab", count: 32)

    @Test("generated keys are valid and distinct")
    func generate() async {
        let runs = [
            await ToolRun(["keyring", "generate"]), await ToolRun(["keyring", "generate"]),
        ]
        for run in runs {
            #expect(run.code == .success)
            #expect(GrepvineSecretKey(text: run.output.trimmed) != nil)
        }
        #expect(runs[0].output != runs[1].output)
    }

    @Test("a key is never printed, in config show or in an error message")
    func hidden() async {
        let shown = await ToolRun(
            ["config", "show"], variables: ["GREPVINE_GOSSIP_KEY": Self.key])
        #expect(shown.code == .success)
        #expect(shown.output.contains("hidden"))
        #expect(!shown.output.contains(Self.key))
        let bad = Self.key.replacing("=", with: "!")
        for run in [
            await ToolRun(["serve", "--gossip-key", bad]),
            await ToolRun(["serve"], variables: ["GREPVINE_GOSSIP_KEY": bad]),
            await ToolRun(["keyring", "add", bad]),
        ] {
            #expect(run.code == .failure)
            #expect(run.errors.contains("32 bytes"))
            #expect(!run.errors.contains(bad.prefix(20)))
        }
    }

    @Test("a key file has one key per line, allows comments, and errors give the line number")
    func files() throws {
        let console = ToolRun.console(files: [
            "good": "# now\n\(Self.key)\n\n  \(Self.other)  \n", "bad": "\(Self.key)\nnonsense\n",
        ])
        let keys = try GossipKeyLoader.readKeys("good", console)
        #expect(
            keys.map(\.id) == [Self.key, Self.other].compactMap { GrepvineSecretKey(text: $0)?.id })
        let error = #expect(throws: CommandError.self) {
            try GossipKeyLoader.readKeys("bad", console)
        }
        #expect(error?.message.hasPrefix("bad: line 2: invalid key") == true)
        #expect(error?.message.contains("nonsense") == false)
    }

    @Test(
        "a key file with no keys, too many keys or duplicates is rejected",
        arguments: [
            "", "\(other)\n\(other)\n",
            "\(key)\n\(other)\n"
                + (1...2).map { "0\($0)" }.map {
                    String(repeating: $0, count: 32) + "\n"
                }.joined(),
        ])
    func counts(_ text: String) async {
        let run = await ToolRun(
            ["serve", "--gossip-key-file", "keys"], files: ["keys": text])
        #expect(run.code == .failure)
        #expect(run.errors.hasPrefix("grepvine: keys: found "))
        #expect(run.errors.contains("; expected 1 to 3 distinct keys"))
    }

    @Test("encryption without a key and a keyring change without a current key are rejected")
    func missing() async {
        let serve = await ToolRun(["serve", "--gossip-encryption", "accept"])
        #expect(serve.code == .failure)
        #expect(serve.errors.contains("requires a key"))
        let add = await ToolRun(["keyring", "add", Self.key])
        #expect(add.code == .failure)
        #expect(add.errors.contains("a current gossip key is required"))
    }

    @Test("the table and JSON list key IDs and mark the primary key")
    func listing() throws {
        let names = [KeyID(rawValue: 1), KeyID(rawValue: 2)]
        let ring = try #require(KeyringMetadata(number: 4, keys: names, primary: names[1]))
        let report = KeyringReport(
            ring: ring,
            nodes: [
                .init(
                    id: NodeID(high: 1 << 60, low: 0), name: "n1", state: .current, ring: ring),
                .init(id: NodeID(high: 2 << 60, low: 0), name: "n2", state: .silent, ring: nil),
            ])
        #expect(
            KeyringFormatter.table(report) == """
                node  keyring  version  keys                id
                n1    current  4        00000001 *00000002  10000000
                n2    silent   -        -                   20000000

                """)
        #expect(
            JSONWriter.line(encoding: report).hasPrefix(
                #"{"keyring":{"version":4,"primary":"00000002","keys":["00000001","00000002"]}"#))
        #expect(JSONWriter.line(encoding: report).contains(#""state":"silent","keyring":null"#))
    }

    @Test("a key is identified by its printed ID, by a key file or by the key itself")
    func names() throws {
        let console = ToolRun.console(files: ["k": Self.key])
        let id = try #require(GrepvineSecretKey(text: Self.key)).id
        #expect(try GossipKeyLoader.keyID("\(id)", console) == id)
        #expect(try GossipKeyLoader.keyID("@k", console) == id)
        #expect(try GossipKeyLoader.keyID(RawArgument(Self.key), console) == id)
    }
}
