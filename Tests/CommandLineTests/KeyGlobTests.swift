import GrepvineDistCore
import GrepvineServer
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Selecting keys by glob and database")
struct KeyGlobTests {
    private static let keys = ["@db1/s:1", "@db1/t", "@db12/s:1", "p/s:1", "s:1", "s:a/b", "{u}x"]

    private static let selections: [(flags: String, keys: String)] = [
        ("-g s:*", "s:1 s:a/b"), ("-g s:a?b", "s:a/b"), ("-g {u}*", "{u}x"),
        ("-g s:[^a]", "s:1"), ("-g *1", "p/s:1 s:1"), ("-g [", ""),
        ("-g s:* -g !*b", "s:1"), ("-g !*b -g s:*", "s:1 s:a/b"),
        ("-g !s:*", "@db1/t p/s:1 {u}x"), ("-g !@db1/* -g !*s:*", "{u}x"),
        ("--db 1", "@db1/s:1 @db1/t"), ("--db 0", "p/s:1 s:1 s:a/b {u}x"),
        ("--db 1 -g s:*", "@db1/s:1"), ("--db 1 --prefix t", "@db1/t"),
        ("--prefix @db12/ -g s:*", "@db12/s:1"),
    ]

    private let directory: ImportDirectory

    init() throws { directory = try ImportDirectory() }

    private static func fill(_ node: SingleNodeFixture) async {
        for key in keys { #expect(await node.run("set", RawArgument(key), "v").code == .success) }
    }

    @Test("keys and grep select the same names as KEYS", .long)
    func selection() async throws {
        let node = try SingleNodeFixture()
        await Self.fill(node)
        for (flags, keys) in Self.selections {
            for command in ["keys", "grep -l v"] {
                let line = "\(command) \(flags) --server \(node.server.address)"
                let words = line.split(separator: " ").map { RawArgument(String($0)) }
                let run = await ToolRun(raw: words)
                let found = run.output.split(separator: "\n").joined(separator: " ")
                #expect(found == keys, "\(line)")
            }
        }
        #expect(await node.run("keys", "--prefix", "s:*").errors.contains("not a wildcard"))
        #expect(await node.run("keys", "-g", "@db1/*").errors.contains("--db"))
        let long = RawArgument(String(repeating: "x", count: 70_000))
        #expect(await node.run("keys", "-g", long).errors.contains("the limit is"))
        #expect(await node.run("keys", "--prefix", long).errors.contains("the limit is"))
    }

    @Test("names that only resemble the prefix of a database belong to database 0")
    func namesWithAtSign() async throws {
        let node = try SingleNodeFixture()
        for key in ["@ann", "@db01/a", "@db16/a", "@db2/a"] {
            #expect(await node.run("set", RawArgument(key), "v").code == .success)
        }
        #expect(await node.run("keys", "-g", "*").output == "@ann\n@db01/a\n@db16/a\n")
        #expect(await node.run("del", "--prefix", "@", "--yes").output == "3\n")
        #expect(await node.run("keys").output == "@db2/a\n")
    }

    @Test("an empty exclusion or a list of patterns does not widen a deletion")
    func widenedDeletions() async throws {
        let node = try SingleNodeFixture()
        await Self.fill(node)
        #expect(await node.run("del", "-g", "!", "--yes").errors.contains("protects no key"))
        let job = await node.run("grep", "v", "-g", "!", "--delete", "--yes")
        #expect(job.errors.contains("protects no key"))
        let joined = await node.run("grep", "-e", "[a", "-e", "v]", "--delete", "--yes")
        #expect(joined.errors.contains("`[a` is malformed"))
        #expect(await node.run("grep", "-F", "-e", "v|\u{301}", "-e", "x").code == .negative)
        #expect(await node.run("keys", "--count").output == "7\n")
    }

    @Test("a change refuses a prefix that ends inside the prefix of a database")
    func unfinishedDatabasePrefix() async throws {
        let node = try SingleNodeFixture()
        await Self.fill(node)
        let commands = [
            "del --yes", "del -g !t --yes", "grep v --delete --yes", "grep v --expire 1s --yes",
            "restore absent --overwrite",
        ]
        for command in commands {
            for prefix in ["@db", "@db1", "@db12"] {
                let line = "\(command) --prefix \(prefix) --server \(node.server.address)"
                let words = line.split(separator: " ").map { RawArgument(String($0)) }
                let run = await ToolRun(raw: words)
                #expect(run.errors.contains("several databases"), "\(line)")
            }
        }
        #expect(await node.run("del", "--db", "0", "--prefix", "@db1", "--yes").output == "0\n")
        #expect(await node.run("del", "--prefix", "@db1/", "--yes").output == "2\n")
        #expect(await node.run("keys", "--count").output == "5\n")
    }

    @Test("a restore with the selection of a deletion undoes it")
    func deleteAndRestore() async throws {
        let node = try SingleNodeFixture()
        await Self.fill(node)
        let path = RawArgument(directory.path + "/backup")
        #expect(await node.run("backup", "create", path).code == .success)
        #expect(await node.run("del", "-g", "", "--yes").code != .success)
        #expect(await node.run("del", "-g", "s:*", "--yes").output == "2\n")
        #expect(await node.run("del", "--db", "1", "t").output == "1\n")
        #expect(await node.run("restore", path, "--db", "1").code == .failure)
        #expect(await node.run("restore", path, "--prefix", "none").code == .negative)
        #expect(await node.run("restore", path, "-g", "s:*").output.hasPrefix("restored 2 keys"))
        #expect(await node.run("restore", path, "--db", "1", "--prefix", "t").code == .success)
        #expect(await node.run("keys", "--count").output == "7\n")
    }
}
