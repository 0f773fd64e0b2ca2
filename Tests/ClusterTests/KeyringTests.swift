import Foundation
import Glibc
import Grepvine
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Encrypted gossip", .long)
    struct Keyrings {
        private static let keys = (1...3).map { GrepvineSecretKey.numbered($0) }

        /// Runs `body` on nodes that each read the gossip key from their own file.
        private static func run(
            _ count: Int = 3, arguments: [String] = [], data: Bool = true,
            _ body: (ProcessCluster) async throws -> Void
        ) async throws {
            try await ProcessCluster.run(count, starting: false) { cluster in
                for index in 0..<count {
                    let file = cluster.directory.path + "/key\(index)"
                    try write(0, to: file)
                    cluster.plans[index].arguments += arguments + ["--gossip-key-file", file]
                    if data {
                        cluster.plans[index].arguments += [
                            "--data", cluster.directory.path + "/d\(index)",
                        ]
                    }
                }
                try await body(cluster)
            }
        }

        private static func write(_ key: Int, to file: String) throws {
            try (keys[key].text + "\n").write(toFile: file, atomically: true, encoding: .utf8)
        }

        private static func start(_ cluster: ProcessCluster) async throws {
            for index in cluster.plans.indices { try cluster.start(index) }
            try await cluster.waitReady()
        }

        /// Runs one `grepvine keyring` command, authenticated with the given key.
        private static func keyring(
            _ cluster: ProcessCluster, _ node: Int, _ arguments: [String], with key: Int = 0
        ) async throws -> (code: Int32, output: String) {
            let file = cluster.directory.path + "/operator"
            try write(key, to: file)
            let access = ["--server", "\(cluster.plans[node].address)", "--gossip-key-file", file]
            return try await ServerProcess.run(
                ServerProcess.binary, ["keyring"] + arguments + access)
        }

        private static func report(_ cluster: ProcessCluster, _ node: Int) async throws
            -> KeyringReport
        {
            try await withGrepvineClient(cluster.proxy(node)) { try await $0.keyring() }
        }

        /// The sum over all samples of a metric.
        private static let pings = #"gossip_received_packets_total{kind="ping"}"#

        private static func metric(
            _ cluster: ProcessCluster, _ node: Int, _ name: String
        ) throws -> Int {
            let text = try cluster.http(node, "/metrics").body
            return text.split(separator: "\n").filter { $0.hasPrefix("grepvine_" + name) }
                .compactMap { $0.split(separator: " ").last.flatMap { Int($0) } }.reduce(0, +)
        }

        @Test(
            "key rotation under load drops no datagram and gets no node declared dead (S6)")
        func rotation() async throws {
            try await Self.run { cluster in
                try await Self.start(cluster)
                let names = Self.keys.map { "\($0.id)" }
                let file = cluster.directory.path + "/next"
                try await Self.underLoad(cluster) {
                    for step in 0..<2 {
                        try Self.write(step + 1, to: file)
                        for (node, arguments) in [
                            (step, ["add", "@" + file]), (1, ["use", names[step + 1]]),
                            (2, ["remove", names[step]]),
                        ] {
                            let key = arguments[0] == "remove" ? step + 1 : step
                            let done = try await Self.keyring(cluster, node, arguments, with: key)
                            try #require(done.code == 0, "\(arguments): \(done.output)")
                            // Let some gossip pass with each version of the keyring.
                            let before = try Self.metric(cluster, 0, Self.pings)
                            try await eventually("gossip continues") {
                                try Self.metric(cluster, 0, Self.pings) > before + 4
                            }
                        }
                    }
                }
                for index in 0..<3 {
                    let report = try await Self.report(cluster, index)
                    try #require(report.ring.keys == [Self.keys[2].id])
                    try #require(report.ring.version.number == 6)
                    try #require(report.nodes.map(\.state) == [.current, .current, .current])
                    try #require(try Self.metric(cluster, index, "gossip_rejected_total") == 0)
                    try #require(!cluster.log(index).contains("member-died"))
                    let path = cluster.directory.path + "/d\(index)/keyring"
                    let attributes = try FileManager.default.attributesOfItem(atPath: path)
                    try #require((attributes[.posixPermissions] as? NSNumber)?.intValue == 0o600)
                }
                // The configuration still names the first key, but the persisted keyring is newer.
                try await Self.restart(cluster, 1)
                try #require(cluster.log(1).contains("gossip-key-ignored"))
            }
        }

        /// Runs `body` during continuous QUORUM writes and reads, all of which must succeed.
        private static func underLoad(
            _ cluster: ProcessCluster, _ body: () async throws -> Void
        ) async throws {
            let ports = cluster.plans.map(\.respPort)
            let load = Task.detached {
                var count = 0
                let clients = try ports.map { try RedisTestClient(port: $0) }
                while !Task.isCancelled || count <= 100 {
                    let key = "k\(count % 50)"
                    let value = "v\(count)"
                    guard try clients[count % 3].call("SET", key, value) == .ok,
                        try clients[(count + 1) % 3].call("GET", key).text == value
                    else { throw HarnessError("operation \(count) failed") }
                    count += 1
                }
                return count
            }
            do {
                try await body()
            } catch {
                load.cancel()
                throw error
            }
            load.cancel()
            _ = try await load.value
        }

        /// Kills and restarts a node, and waits until its peers see the new boot epoch. Does not
        /// wait for readiness, because recovery is not under test.
        private static func restart(_ cluster: ProcessCluster, _ index: Int) async throws {
            let name = "n\(index + 1)"
            let others = (0..<3).filter { $0 != index }
            let before = try await member(cluster, name, seenBy: others[0])?.bootEpoch ?? 0
            cluster.kill9(index)
            try cluster.start(index)
            for other in others {
                try await eventually("n\(other + 1) sees the new boot epoch of \(name)") {
                    let seen = try await member(cluster, name, seenBy: other)
                    return seen?.liveness == .alive && seen?.bootEpoch ?? 0 > before
                }
            }
            try await eventually("\(name) answers") {
                try cluster.http(index, "/livez").status == 200
            }
        }

        private static func member(
            _ cluster: ProcessCluster, _ name: String, seenBy index: Int
        ) async throws -> MemberStatus? {
            let members = try await withGrepvineClient(cluster.proxy(index)) {
                try await $0.memberStatuses()
            }
            return members.first { $0.name == name }
        }

        private static func liveness(
            _ cluster: ProcessCluster, _ name: String, seenBy index: Int
        ) async throws -> MemberStatus.Liveness? {
            try await member(cluster, name, seenBy: index)?.liveness
        }

        @Test("a node with the wrong key cannot join, and both sides count and log it (S6)")
        func wrongKey() async throws {
            try await Self.run { cluster in
                let file = cluster.directory.path + "/key2"
                try Self.write(1, to: file)
                for index in 0..<3 { try cluster.start(index) }
                try await eventually("both sides count and log the unknown key") {
                    try cluster.log(0).contains("which is not in this node's keyring")
                        && cluster.log(2).contains("which is not in this node's keyring")
                        && cluster.log(2).contains(
                            "does not have this node's primary gossip key")
                        && Self.metric(
                            cluster, 0, "gossip_rejected_total{reason=\"unknown-key\"}") > 0
                        && Self.metric(
                            cluster, 2, "gossip_rejected_total{reason=\"unknown-key\"}") > 0
                }
                try #require(try cluster.http(0, "/readyz").status == 503)
                for index in [0, 2] {
                    let log = cluster.log(index)
                    try #require(!log.contains(Self.keys[0].text))
                    try #require(!log.contains(Self.keys[1].text))
                }
                // With the right key, the node joins.
                cluster.kill9(2)
                try Self.write(0, to: file)
                try FileManager.default.removeItem(atPath: cluster.directory.path + "/d2/keyring")
                try cluster.start(2)
                try await cluster.waitReady()
            }
        }

        @Test(
            "rotation reports a down node, needs --force, and the node catches up later (S6)")
        func nodeDown() async throws {
            try await Self.run { cluster in
                try await Self.start(cluster)
                cluster.kill9(2)
                let file = cluster.directory.path + "/next"
                try Self.write(1, to: file)
                try await eventually("n3 is declared dead") {
                    try await Self.liveness(cluster, "n3", seenBy: 0) == .dead
                }
                let added = try await Self.keyring(cluster, 0, ["add", "@" + file])
                try #require(added.code == 3)
                try #require(added.output.contains("unreachable"))
                let used = try await Self.keyring(cluster, 0, ["use", "\(Self.keys[1].id)"])
                try #require(used.code == 2)
                try #require(used.output.contains("n3 did not confirm"))
                let forced = try await Self.keyring(
                    cluster, 0, ["use", "\(Self.keys[1].id)", "--force"])
                try #require(forced.code == 3)
                // n3 has only the old key, which is enough to receive the new one.
                try cluster.start(2)
                try await eventually("n3 has the current keyring") {
                    let report = try await Self.report(cluster, 0)
                    return report.nodes.allSatisfy { $0.state == .current }
                }
                try #require(try await Self.report(cluster, 2).ring.primary == Self.keys[1].id)
                let removed = try await Self.keyring(
                    cluster, 1, ["remove", "\(Self.keys[0].id)"], with: 1)
                try #require(removed.code == 0, "\(removed.output)")
            }
        }

        @Test("a keyring change without a cluster key is rejected")
        func unauthorized() async throws {
            try await Self.run(1) { cluster in
                try await Self.start(cluster)
                let file = cluster.directory.path + "/next"
                try Self.write(2, to: file)
                let refused = try await Self.keyring(cluster, 0, ["add", "@" + file], with: 1)
                try #require(refused.code == 2)
                try #require(refused.output.contains("unauthorized"))
                try #require(try await Self.report(cluster, 0).ring.version.number == 0)
            }
        }

        @Test("a rolling restart enables encryption without losing a member (S6)")
        func turningOn() async throws {
            try await Self.run { cluster in
                let plain = cluster.plans
                for index in 0..<3 {
                    cluster.plans[index].arguments += ["--gossip-encryption", "off"]
                }
                try await Self.start(cluster)
                for mode in ["accept", "prefer", "require"] {
                    for index in 0..<3 {
                        cluster.plans[index].arguments = plain[index].arguments
                        cluster.plans[index].arguments += ["--gossip-encryption", mode]
                        try await Self.restart(cluster, index)
                    }
                    for index in 0..<3 {
                        try #require(
                            try Self.metric(cluster, index, "gossip_rejected_total") == 0)
                    }
                }
                for index in 0..<3 {
                    // The last node has only just restarted, and may not have been probed yet.
                    try await eventually("node \(index) has decrypted a ping") {
                        try Self.metric(cluster, index, Self.pings) > 0
                    }
                }
                // When the modes are too far apart, both sides log why they cannot communicate.
                cluster.plans[2].arguments = plain[2].arguments + ["--gossip-encryption", "off"]
                cluster.kill9(2)
                try cluster.start(2)
                try await eventually("both sides log the mismatch") {
                    cluster.log(0).contains(
                        "sends unencrypted gossip, but this node requires encryption")
                        && cluster.log(2).contains("accepts only encrypted gossip")
                }
            }
        }
    }
}

extension GrepvineSecretKey {
    /// Returns a deterministic key that is distinct for each number.
    fileprivate static func numbered(_ number: Int) -> GrepvineSecretKey {
        let digits = String(repeating: "0\(number)", count: size)
        guard let key = GrepvineSecretKey(text: digits) else { preconditionFailure("\(digits)") }
        return key
    }

    /// The key in hexadecimal, as stored in a key file.
    fileprivate var text: String {
        bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
