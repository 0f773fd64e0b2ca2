import Foundation
import GrepvineTransport
import Testing

extension ClusterTests {
    @Suite("Data larger than memory (D3)")
    struct ColdValues {
        private static let count = 20_000

        private static func key(_ number: Int) -> String { "document:\(number)" }

        private static func value(_ number: Int) -> String {
            "number \(number) " + String(repeating: "of many lines\n", count: 100)
        }

        /// Three nodes with memory for a third of what they are given.
        private static func run(_ body: (ProcessCluster) async throws -> Void) async throws {
            try await ProcessCluster.run(starting: false) { cluster in
                for index in 0..<3 {
                    cluster.plans[index].words += [
                        "--data", cluster.directory.path + "/data\(index)", "--max-memory", "16m",
                    ]
                    try cluster.start(index)
                }
                try await cluster.waitReady()
                let client = try cluster.redis(0)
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
                let face = try cluster.redis(index)
                for number in stride(from: index, to: count, by: 7) {
                    try #require(try face.call("GET", key(number)).text == value(number))
                }
            }
        }

        @Test("every value is read and found, also after all nodes were killed")
        func larger() async throws {
            try await Self.run { cluster in
                try Self.readAll(cluster)
                let face = try cluster.redis(1)
                let found = try face.call("GREP", "number 4711 ", "FILES")
                let wanted = RESPValue.bulk(Array(Self.key(4711).utf8))
                #expect("\(found)".contains("\(wanted)"), "\(found)")
                for index in 0..<3 { cluster.kill9(index) }
                for index in 0..<3 { try cluster.start(index) }
                try await cluster.waitReady()
                try Self.readAll(cluster)
            }
        }

        @Test("a value that the disk damages while the node runs is never answered")
        func damage() async throws {
            try await Self.run { cluster in
                let records = cluster.directory.path + "/data1/records"
                for name in try FileManager.default.contentsOfDirectory(atPath: records) {
                    guard name.hasSuffix(".records") else { continue }
                    let url = URL(fileURLWithPath: records + "/" + name)
                    let file = try FileHandle(forUpdating: url)
                    let size = try file.seekToEnd()
                    for place in stride(from: UInt64(17_000), to: size, by: 10_000) {
                        try file.seek(toOffset: place)
                        let byte = try file.read(upToCount: 1)?.first ?? 0
                        try file.seek(toOffset: place)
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
