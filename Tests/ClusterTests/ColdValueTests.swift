import Foundation
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Data larger than memory (D3)", .long)
    struct ColdValues {
        private static let count = 20_000

        private static func key(_ number: Int) -> String { "document:\(number)" }

        private static func value(_ number: Int) -> String {
            "number \(number) " + String(repeating: "of many lines\n", count: 100)
        }

        /// Runs `body` on three nodes loaded with more data than fits in their memory.
        private static func run(_ body: (ProcessCluster) async throws -> Void) async throws {
            try await ProcessCluster.run(starting: false) { cluster in
                for index in 0..<3 {
                    cluster.plans[index].arguments += [
                        "--data", cluster.directory.path + "/data\(index)", "--max-memory", "16m",
                        "--value-compression", "off",
                    ]
                    try cluster.start(index)
                }
                try await cluster.waitReady()
                let client = try cluster.redis(0)
                try #require(try client.call("CONSISTENCY", "ALL") == .ok)
                for start in stride(from: 0, to: count, by: 100) {
                    for number in start..<start + 100 {
                        try client.socket.write(
                            RedisTestClient.command(["SET", key(number), value(number)]))
                    }
                    for _ in 0..<100 { try #require(try client.reply() == .ok) }
                }
                try await body(cluster)
            }
        }

        private static func readAll(_ cluster: ProcessCluster) throws {
            for index in 0..<3 {
                let redis = try cluster.redis(index)
                for number in stride(from: index, to: count, by: 7) {
                    try #require(try redis.call("GET", key(number)).text == value(number))
                }
            }
        }

        @Test("GET and GREP find cold values, and GET still does after all nodes are killed")
        func largerThanMemory() async throws {
            try await Self.run { cluster in
                try Self.readAll(cluster)
                let redis = try cluster.redis(1)
                let found = try redis.call("GREP", "number 4711 ", "FILES")
                let wanted = RESPValue.bulk(Array(Self.key(4711).utf8))
                #expect("\(found)".contains("\(wanted)"), "\(found)")
                for index in 0..<3 { cluster.kill9(index) }
                for index in 0..<3 { try cluster.start(index) }
                try await cluster.waitReady()
                try Self.readAll(cluster)
            }
        }

        @Test("a value corrupted on disk while the node runs is never returned")
        func corruption() async throws {
            try await Self.run { cluster in
                let records = cluster.directory.path + "/data1/records"
                for name in try FileManager.default.contentsOfDirectory(atPath: records) {
                    guard name.hasSuffix(".records") else { continue }
                    let url = URL(fileURLWithPath: records + "/" + name)
                    let file = try FileHandle(forUpdating: url)
                    let size = try file.seekToEnd()
                    for offset in stride(from: UInt64(17_000), to: size, by: 10_000) {
                        try file.seek(toOffset: offset)
                        let byte = try file.read(upToCount: 1)?.first ?? 0
                        try file.seek(toOffset: offset)
                        try file.write(contentsOf: Data([byte ^ 4]))
                    }
                    try file.close()
                }
                try Self.readAll(cluster)
                #expect(cluster.log(1).contains("\"event\":\"record-corrupt\""))
            }
        }
    }
}
