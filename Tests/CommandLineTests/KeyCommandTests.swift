import Foundation
import GrepvineEngine
import Testing

@testable import GrepvineServer
@testable import grepvine

@Suite("Commands about keys, on a node")
struct KeyCommandTests {
    private static let latin = RawArgument(Array("caf".utf8) + [0xe9])

    @Test("a key and a value that are no text come back as they went in")
    func bytes() async throws {
        let node = try OneNode()
        #expect(await node.run("set", Self.latin, Self.latin).output == "stored\n")
        #expect(await node.run("get", Self.latin).bytes == Self.latin.bytes)
        #expect(await node.run("expire", Self.latin, "36500d").code == .success)
        #expect(await node.run("ttl", Self.latin).output.hasPrefix("31535"))
        #expect(
            await node.run("keys", RawArgument(Array("--prefix=".utf8) + Self.latin.bytes)).bytes
                == Self.latin.bytes + [0x0a])
        #expect(await node.run("del", Self.latin, Self.latin, "none").output == "1\n")
        #expect(await node.run("get", Self.latin).code == .negative)
    }

    @Test("keys lists what is there whatever its value, and del takes what a prefix chooses")
    func listing() async throws {
        let node = try OneNode()
        for (key, value) in [("a/1", ""), ("a/2", "x\ny"), ("a/b/3", "x"), ("b/1", "x")] {
            #expect(await node.run("set", RawArgument(key), RawArgument(value)).code == .success)
        }
        #expect(await node.run("set", "a/0", RawArgument([0, 0xff, 0])).code == .success)
        #expect(await node.run("keys").output == "a/0\na/1\na/2\na/b/3\nb/1\n")
        #expect(await node.run("keys", "-0", "-g", "*1").output == "a/1\0b/1\0")
        #expect(await node.run("keys", "--count", "--prefix", "a/").output == "4\n")
        let asked = await node.run("del", "--prefix", "a/")
        #expect(asked.code == .failure)
        #expect(
            asked.errors.contains(
                "4 keys would be deleted; nothing was deleted; use --yes to confirm"))
        #expect(await node.run("del", "--prefix=a/", "-g", "!b/", "--yes").output == "3\n")
        #expect(await node.run("keys").output == "a/b/3\nb/1\n")
        #expect(await node.run("del", "--prefix", "a/", "b/1").code == .failure)
        #expect(await node.run("del").code == .failure)
        #expect(await node.run("keys", "--prefix", "c").code == .negative)
    }

    @Test("lock runs a command beside nobody else, and answers its exit code")
    func lock() async throws {
        let node = try OneNode()
        func lock(_ words: RawArgument...) async -> ToolRun {
            await ToolRun(raw: ["lock", "--server", RawArgument("\(node.server.address)")] + words)
        }
        let script = "test -n \"$GREPVINE_LEASE_TOKEN\" && exit 7"
        #expect(await lock("job", "--", "sh", "-c", RawArgument(script)).code.rawValue == 7)
        // The lease has ended with the command.
        #expect(await node.run("get", "job").code == .negative)
        #expect(await node.run("set", "job", "somebody").code == .success)
        let refused = await lock("--wait", "0s", "job", "--", "true")
        #expect(refused.code == .negative)
        #expect(refused.errors.contains("lease job is held by another client"))
        let missing = await lock("other", "--", "/nowhere/at-all")
        #expect(missing.code == .failure)
        #expect(missing.errors.contains("/nowhere/at-all: No such file"))
    }

    @Test("documents that both JSON paths choose are found, and no others")
    func jsonPaths() async throws {
        let node = try OneNode()
        let folder = try TemporaryFolder()
        for number in 0..<10 {
            let text = "{\"n\": \(number), \"even\": \(number.isMultiple(of: 2)), \"sku\": \"x\"}"
            try Data(text.utf8).write(to: folder.url.appending(path: "\(number).json"))
        }
        let path = RawArgument(folder.url.path + "/")
        let load = await node.run("load", path, "--strip", path)
        #expect(load.code == .success)
        let found = await node.run(
            "grep", "-l", "sku", "--json-path", "$.n > 5", "--json-path", "$.even == true")
        #expect(found.output == "6.json\n8.json\n")
    }

    @Test("the largest numbers that flags take do no harm to a node")
    func largest() async throws {
        let node = try OneNode()
        #expect(await node.run("set", "k", "foo\n", "--ttl", "36500d").code == .success)
        let most = RawArgument("\(Int.max)")
        let found = await node.run(
            "grep", "foo", "--limit", most, "-m", most, "-M", most, "-C", "100000",
            "--max-bytes", "1024t", "--max-reply-bytes", "1024t", "--newer-than", "36500d",
            "--timeout", "1d")
        #expect(found.output == "k:foo\n")
        #expect(found.errors == "")
        #expect(await node.run("get", "k", "--timeout", "1d").output == "foo\n")
    }

    @Test("a load ends when the node takes nothing more, and says why and how much is missing")
    func full() async throws {
        let node = try OneNode { $0.node.limits.maxMemory = 16 << 20 }
        let folder = try TemporaryFolder()
        for number in 0..<40 {
            try Data(count: 1 << 20).write(to: folder.url.appending(path: "\(number)"))
        }
        let load = await node.run("load", RawArgument(folder.url.path))
        #expect(load.code == .partial)
        let last = load.errors.split(separator: "\n").last ?? ""
        #expect(
            last.hasPrefix("grepvine: the cluster is not accepting more documents: overloaded: "))
        #expect(last.hasSuffix(" of 40 documents were not stored"))
    }

    @Test("one screen says that a node is well")
    func well() async throws {
        let node = try OneNode()
        _ = await node.run("set", "k", "v")
        let status = await node.run("status")
        #expect(status.code == .success)
        #expect(status.output.hasPrefix("healthy\n\ncluster grepvine: 1 of 1 members alive"))
        #expect(await node.run("status", "--json").output.hasPrefix("{\"healthy\":true,"))
    }

    @Test("whoever names a wrong port is told what listens there, or that nobody does")
    func wrongPort() async throws {
        let node = try OneNode()
        for (port, what) in [
            (node.server.respPort, "a Redis port"),
            (node.server.httpPort, "an HTTP port"),
        ] {
            let run = await ToolRun(["get", "k", "--server", "127.0.0.1:\(port)"])
            #expect(run.code == .unreachable)
            #expect(
                run.errors == "grepvine: cannot connect to a node at 127.0.0.1:\(port) (\(what)); "
                    + "use the node's RPC port (--port, default 7946)\n")
        }
        let nobody = await ToolRun(["get", "k", "--server", "127.0.0.1:1"])
        #expect(nobody.code == .unreachable)
        #expect(
            nobody.errors.contains("cannot connect to a node at 127.0.0.1:1 (connection refused); ")
        )
        #expect(nobody.errors.contains("start a local cluster with `grepvine dev`"))
    }
}
