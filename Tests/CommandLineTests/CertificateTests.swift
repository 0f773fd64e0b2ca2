import Foundation
import Grepvine
import GrepvineServer
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Certificates and TLS in commands", .timeLimit(.minutes(5)))
final class CertificateTests {
    private let directory = CertificateDirectory(NSTemporaryDirectory() + "certs-\(UUID())")
    private var path: String { directory.path }

    deinit { directory.remove() }

    private func read(_ name: String) throws -> String {
        try String(contentsOfFile: "\(path)/\(name)", encoding: .utf8)
    }

    private func hosts(_ name: String) throws -> [String] {
        try CertificateAuthority.hosts(of: read(name))
    }

    private func secureNode() throws -> SingleNodeFixture {
        try SingleNodeFixture { $0.tls = .node(directory: path) }
    }

    @Test("certs create writes usable certificates, private keys, and never overwrites")
    func create() async throws {
        let run = await ToolRun(["certs", "create", path, "--hosts", "a,10.0.0.2,*.b.example,a"])
        #expect(run.code == .success)
        let names = try FileManager.default.contentsOfDirectory(atPath: path)
        let stems = ["ca", "node", "node-a", "node-10.0.0.2", "admin"]
        let files: [String] = stems.flatMap { ["\($0).pem", "\($0)-key.pem"] }
        #expect(Set(names) == Set(files).union(["gossip.key"]))
        for name in names where name.contains("key") {
            let attributes = try FileManager.default.attributesOfItem(atPath: "\(path)/\(name)")
            #expect(attributes[.posixPermissions] as? Int == 0o600, "\(name)")
        }
        let loopback = ["localhost", "127.0.0.1", "::1"]
        #expect(try hosts("node.pem") == ["a", "10.0.0.2", "*.b.example"] + loopback)
        #expect(try hosts("node-a.pem") == ["a"] + loopback)
        _ = try TLSContext(.node(directory: path)).verifyAsNode(named: "node")
        let administrator = try TLSContext(.client(directory: path))
        #expect(throws: TLSError.self) { try administrator.verifyAsNode(named: "admin") }
        let key = try read("ca-key.pem")
        #expect(await ToolRun(["certs", "create", path]).errors.contains("already exists"))
        #expect(try read("ca-key.pem") == key)
    }

    @Test("an invalid host writes nothing", arguments: ["a,DNS:b", "../a", "a..b", "", "key"])
    func invalidHost(_ host: String) {
        #expect(throws: CertificateError.self) { try self.directory.create(hosts: [host]) }
        #expect(!FileManager.default.fileExists(atPath: path))
    }

    @Test("certs client issues a certificate for a user, but not for a node")
    func client() async throws {
        try directory.create()
        #expect(await ToolRun(["certs", "client", path, "alice"]).code == .success)
        #expect(try hosts("client-alice.pem") == [])
        for name in ["alice", "node", "../bob"] {
            #expect(await ToolRun(["certs", "client", path, name]).code == .failure, "\(name)")
        }
    }

    @Test("certs renew keeps the authority, the keys and the hosts")
    func renew() async throws {
        try directory.create(hosts: ["a"], lifetime: .seconds(-60))
        let kept = ["ca.pem", "node-key.pem", "admin-key.pem", "gossip.key"]
        let before = try kept.map(read)
        #expect(await ToolRun(["certs", "renew", path]).code == .success)
        #expect(try kept.map(read) == before)
        #expect(try hosts("node.pem").first == "a")
        _ = try TLSContext(.node(directory: path)).verifyAsNode(named: "node")
        #expect(await ToolRun(["certs", "renew", path, "--hosts", "b"]).code == .success)
        #expect(try [hosts("node.pem").first, hosts("node-b.pem").first] == ["b", "b"])
        #expect(try hosts("node.pem").contains("a"))
        try FileManager.default.removeItem(atPath: path + "/node.pem")
        #expect(await ToolRun(["certs", "renew", path, "--hosts", "b"]).code == .success)
        #expect(try hosts("node.pem") == ["b"] + CertificateDirectory.loopbackHosts)
    }

    @Test("an expired authority is refused, and an expiring one named", arguments: [-60, 3600])
    func oldAuthority(seconds: Int) async throws {
        try directory.create()
        try directory.write(CertificateAuthority(lifetime: .seconds(seconds)).root, as: "ca")
        let expected: ExitCode = seconds < 0 ? .failure : .success
        for arguments in [["certs", "renew", path], ["certs", "client", path, "alice"]] {
            let run = await ToolRun(arguments)
            #expect(run.code == expected && run.errors.contains("expire"), "\(run.errors)")
        }
    }

    @Test("commands and both benchmarks work over TLS", .long)
    func commands() async throws {
        try directory.create()
        let node = try secureNode()
        let tls = RawArgument(path)
        let large = RawArgument(String(repeating: "v", count: 3 << 20))
        #expect(await node.run("set", "k", large, "--tls-dir", tls).errors == "")
        #expect(await node.run("get", "k", "--tls-dir", tls).bytes.starts(with: large.bytes))
        let bench = [
            "bench", "--tls-dir", path, "--keys", "10", "--clients", "2", "--seconds", "1",
            "--rounds", "1", "--test", "get", "--keep-keys", "--prefix",
        ]
        let direct = ["d/", "--mode", "direct", "--server", "\(node.server.address)"]
        #expect(await ToolRun(bench + direct).code == .success)
        #expect(await node.run("keys", "-c", "--prefix", "d/", "--tls-dir", tls).output == "10\n")
    }

    @Test("a mismatch of TLS and plaintext is reported without a timeout")
    func mismatch() async throws {
        try directory.create()
        let secure = try secureNode()
        let plain = try SingleNodeFixture()
        #expect(await secure.run("get", "k").errors.contains("TLS"))
        let run = await plain.run("get", "k", "--tls-dir", RawArgument(path))
        #expect(run.errors.contains("does the node use TLS?"))
        let keyOnly = await plain.run("get", "k", "--tls-cert", "a.pem", "--tls-key", "a-key.pem")
        #expect(keyOnly.errors.contains("require --tls-ca"))
    }

    @Test("a node's certificate is refused for another host or authority")
    func refusedNode() async throws {
        try directory.create()
        try directory.write(CertificateAuthority().root, as: "other")
        let node = try SingleNodeFixture {
            $0.tls = .node(directory: path)
            $0.node.clientHost = "localhost"
        }
        let unlisted = try SingleNodeFixture {
            $0.tls = .node(directory: path)
            $0.listenHost = "127.0.0.2"
        }
        let untrusted = await node.run("get", "k", "--tls-ca", RawArgument(path + "/other.pem"))
        #expect(untrusted.errors.contains("tls-failed") && untrusted.errors.contains("verify"))
        let misnamed = await unlisted.run("get", "k", "--tls-dir", RawArgument(path))
        #expect(misnamed.errors.contains("tls-failed") && misnamed.errors.contains("mismatch"))
        let missing = await node.run("get", "k", "--tls-ca", "/no/such.pem")
        #expect(missing.errors.contains("bad-configuration: tls: /no/such.pem"))
    }

    @Test("a running client uses a renewed certificate when it reconnects")
    func reload() async throws {
        try directory.create()
        try directory.write(
            directory.authority().issue("admin", lifetime: .seconds(-60)), as: "admin")
        let node = try secureNode()
        var configuration = node.clientConfiguration
        configuration.tls = .client(directory: path)
        try await withGrepvineClient(configuration) { [directory] client in
            let failure = await #expect(throws: GrepvineError.self) {
                try await client.strings.get("k")
            }
            #expect(failure?.message.contains("expired") == true)
            try directory.renew()
            let deadline = ContinuousClock.now + .seconds(120)
            while (try? await client.strings.set("k", "v")) == nil { try #require(.now < deadline) }
        }
    }

    @Test("dev --secure requires TLS, and its examples name the certificates")
    func dev() async throws {
        let base = Int.random(in: 20_000..<30_000)
        let flags = ["--secure", "--nodes", "2", "--port", "\(base)", "--resp-port", "0"]
        let values = try ToolRun.values("dev", flags + ["--http-port", "0"]).values
        let certificates = try #require(try DevCluster.certificates(values))
        defer { certificates.remove() }
        let servers = try DevCluster.servers(values, certificates: certificates)
        let threads = try servers.map { try $0.start() }
        defer {
            for server in servers { server.stop() }
            for thread in threads { thread.join() }
        }
        try #require(await DevCluster.waitUntilReady(servers, before: Interruption()))
        let example = try #require(
            DevCluster.banner(servers).split(separator: "\n").first { $0.contains("grepvine set") })
        let argv = example.split(separator: " ").dropFirst().map(String.init)
        #expect(await ToolRun(argv).code == .success)
        #expect(await ToolRun(argv.dropLast(2)).code != .success)
    }
}
