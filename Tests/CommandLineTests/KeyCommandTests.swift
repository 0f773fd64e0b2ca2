import Foundation
import Grepvine
import GrepvineDistCore
import GrepvineNodeCore
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineServer
@testable import GrepvineTools

@Suite("Key commands against a node")
struct KeyCommandTests {
    private static let latin1 = RawArgument(Array("caf".utf8) + [0xe9])

    @Test("a binary key and value round-trip")
    func bytes() async throws {
        let node = try SingleNodeFixture()
        #expect(await node.run("set", Self.latin1, Self.latin1).output == "stored\n")
        #expect(await node.run("get", Self.latin1).bytes == Self.latin1.bytes)
        #expect(await node.run("expire", Self.latin1, "36500d").code == .success)
        #expect(await node.run("ttl", Self.latin1).output.hasPrefix("31535"))
        #expect(
            await node.run("keys", RawArgument(Array("--prefix=".utf8) + Self.latin1.bytes)).bytes
                == Self.latin1.bytes + [0x0a])
        #expect(await node.run("del", Self.latin1, Self.latin1, "none").output == "1\n")
        #expect(await node.run("get", Self.latin1).code == .negative)
    }

    @Test("ttl and expire use the key's own expiry for a hash whose fields all expire")
    func expiringFields() async throws {
        let node = try SingleNodeFixture()
        let time = Int64(Date().timeIntervalSince1970 * 1000) + 5_000_000
        try await withGrepvineClient(node.clientConfiguration) { client in
            let hashes = client.keyspace(of: [UInt8].self, contentType: .hash)
            try await hashes.set(
                "h", Array("f\tv\t\(time)\n".utf8),
                expiration: .at(GrepvineTime(milliseconds: time)))
            #expect(await node.run("ttl", "h").output == "never\n")
            #expect(await node.run("expire", "h", "36500d").code == .success)
            #expect(await node.run("ttl", "h").output.hasPrefix("31535"))
            #expect(try await hashes.entry("h")?.expiry?.milliseconds == time)
            #expect(await node.run("expire", "h", "never").code == .success)
            #expect(await node.run("ttl", "h").output == "never\n")
            #expect(try await hashes.entry("h")?.expiry?.milliseconds == time)
        }
    }

    @Test("keys lists keys with any value, and del deletes by prefix")
    func listing() async throws {
        let node = try SingleNodeFixture()
        for (key, value) in [("a/1", ""), ("a/2", "x\ny"), ("a/b/3", "x"), ("b/1", "x")] {
            #expect(await node.run("set", RawArgument(key), RawArgument(value)).code == .success)
        }
        #expect(await node.run("set", "a/0", RawArgument([0, 0xff, 0])).code == .success)
        #expect(await node.run("keys").output == "a/0\na/1\na/2\na/b/3\nb/1\n")
        #expect(await node.run("keys", "-0", "-g", "*1").output == "a/1\0b/1\0")
        #expect(await node.run("keys", "--count", "--prefix", "a/").output == "4\n")
        let unconfirmed = await node.run("del", "--prefix", "a/")
        #expect(unconfirmed.code == .failure)
        #expect(
            unconfirmed.errors.contains(
                "4 keys would be deleted; nothing was deleted; use --yes to confirm"))
        #expect(await node.run("del", "--prefix=a/", "-g", "!*/b/*", "--yes").output == "3\n")
        #expect(await node.run("keys").output == "a/b/3\nb/1\n")
        #expect(await node.run("del", "--prefix", "a/", "b/1").code == .failure)
        #expect(await node.run("del").code == .failure)
        #expect(await node.run("keys", "--prefix", "c").code == .negative)
    }

    @Test("del without --yes shows the first keys and counts the collections")
    func preview() async throws {
        let node = try SingleNodeFixture()
        try await withGrepvineClient(node.clientConfiguration) { client in
            try await client.keyspace(of: String.self, contentType: .hash).set("h", "f\tv\n")
        }
        #expect(await node.run("set", "a", "").code == .success)
        let run = await node.run("del", "-g", "*")
        #expect(run.errors.contains("2 documents match, including 1 whole collection"))
        #expect(run.errors.contains("\n  h (collection)\n  a\n"))
    }

    @Test("lock runs a command under an exclusive lease and returns its exit code")
    func lock() async throws {
        let node = try SingleNodeFixture()
        func lock(_ argv: RawArgument...) async -> ToolRun {
            // The lease must outlast the minutes for which other tests can occupy all threads.
            let server = RawArgument("\(node.server.address)")
            return await ToolRun(raw: ["lock", "--lease", "1h", "--server", server] + argv)
        }
        let script = "test -n \"$GREPVINE_LEASE_TOKEN\" && exit 7"
        #expect(await lock("job", "--", "sh", "-c", RawArgument(script)).code.rawValue == 7)
        // The lease is released when the command exits.
        let refused = try await withGrepvineClient(.init(seeds: [node.server.address])) {
            [address = node.server.address] client in
            try await client.withLease("job", ttl: .seconds(3600), acquireTimeout: .zero) { _ in
                await ToolRun(raw: [
                    "lock", "--server", RawArgument("\(address)"), "--wait", "0s", "job", "--",
                    "true",
                ])
            }
        }
        #expect(refused.code == .negative)
        #expect(refused.errors.contains("lease job is held by another client"))
        let missing = await lock("other", "--", "/nowhere/at-all")
        #expect(missing.code == .failure)
        #expect(missing.errors.contains("/nowhere/at-all: No such file"))
    }

    @Test("grep with two JSON paths finds only documents that match both")
    func jsonPaths() async throws {
        let node = try SingleNodeFixture()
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

    @Test("a node handles the maximum value of each numeric flag")
    func maxFlagValues() async throws {
        let node = try SingleNodeFixture()
        #expect(await node.run("set", "k", "foo\n", "--ttl", "36500d").code == .success)
        let maxInt = RawArgument("\(Int.max)")
        let found = await node.run(
            "grep", "foo", "--limit", maxInt, "-m", maxInt, "-M", maxInt, "-C", "100000",
            "--max-bytes", "1024t", "--max-reply-bytes", "1024t", "--newer-than", "36500d",
            "--timeout", "1d")
        #expect(found.output == "k:foo\n")
        #expect(found.errors == "")
        #expect(await node.run("get", "k", "--timeout", "1d").output == "foo\n")
    }

    @Test("load stops when the node is full and reports the reason and the unstored count", .long)
    func full() async throws {
        let node = try SingleNodeFixture {
            $0.node.limits.maxMemory = 16 << 20
            $0.node.limits.valueCompression = .off
        }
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

    @Test("status reports a healthy node")
    func healthyStatus() async throws {
        let node = try SingleNodeFixture()
        _ = await node.run("set", "k", "v")
        let status = await node.run("status")
        #expect(status.code == .success)
        #expect(status.output.hasPrefix("healthy\n\ncluster grepvine: 1 of 1 member alive"))
        #expect(await node.run("status", "--json").output.hasPrefix("{\"healthy\":true,"))
    }

    @Test("connecting to the wrong port reports the protocol found there, or no listener", .long)
    func wrongPort() async throws {
        let node = try SingleNodeFixture()
        for (port, protocolHint) in [
            (node.server.respPort, "a Redis port"),
            (node.server.httpPort, "an HTTP port"),
        ] {
            let run = await ToolRun(["get", "k", "--server", "127.0.0.1:\(port)"])
            #expect(run.code == .unreachable)
            #expect(
                run.errors
                    == "grepvine: cannot connect to a node at 127.0.0.1:\(port) (\(protocolHint)); "
                    + "use the node's RPC port (--port, default 7946)\n")
        }
        let noListener = await ToolRun(["get", "k", "--server", "127.0.0.1:1"])
        #expect(noListener.code == .unreachable)
        #expect(
            noListener.errors.contains(
                "cannot connect to a node at 127.0.0.1:1 (connection refused); ")
        )
        #expect(noListener.errors.contains("start a local cluster with `grepvine dev`"))
    }
}
