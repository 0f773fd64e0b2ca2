import Foundation
import Grepvine
import Testing

@Suite("Typed IDs and codecs", .timeLimit(.minutes(5)))
struct TypedIDTests {
    private enum Region: String, GrepvineID { case north, south }
    private enum Priority: Int32, GrepvineID {
        case low = -1
        case high = 1
    }

    /// A value that is not `Codable`.
    private struct Point: Equatable {
        struct WrongLength: Error {}

        var x: UInt8
        var y: UInt8

        static let codec = GrepvineCodec<Point>(
            encode: { [$0.x, $0.y] },
            decode: { bytes in
                guard bytes.count == 2 else { throw WrongLength() }
                return Point(x: bytes[0], y: bytes[1])
            })
    }

    private func expectRoundTrip<ID: GrepvineID>(
        of id: ID, as text: String, _ client: GrepvineClient
    ) async throws {
        let names = client.keyspace("\(ID.self):", of: String.self, id: ID.self)
        let written = try await names.set([id: "lamp"])
        let matches = try await names.values(matching: "lamp").collected()
        #expect(Array(written.receipts.keys) == [id] && matches.map(\.id) == [id])
        #expect(try await client.strings.get("\(ID.self):\(text)") == "lamp")
        #expect(try await names.get([id]) == [id: "lamp"])
        #expect(try await names.ids().collected() == [id])
        #expect(try await Array(names.delete([id]).receipts.keys) == [id])
        #expect(try await names.get(id) == nil)
    }

    @Test("an ID is stored as its text, and results have the caller's IDs")
    func roundTrips() async throws {
        try await withSingleNode { client in
            let text = "0f8fad5b-d9cb-469f-a165-70867728950e"
            try await expectRoundTrip(of: #require(UUID(uuidString: text)), as: text, client)
            try await expectRoundTrip(of: Int32.min, as: "-2147483648", client)
            try await expectRoundTrip(of: UInt32.max, as: "4294967295", client)
            try await expectRoundTrip(of: UInt8(7), as: "7", client)
            try await expectRoundTrip(of: Int128(1) << 64, as: "18446744073709551616", client)
            try await expectRoundTrip(of: Region.south, as: "south", client)
            try await expectRoundTrip(of: Priority.low, as: "-1", client)
            try await expectRoundTrip(of: Data("raw".utf8), as: "raw", client)
        }
    }

    @Test("a key that no ID has is outside the keyspace, also for a deletion by prefix")
    func foreignKeys() async throws {
        try await withSingleNode { client in
            let values = ["n:7": "1", "n:007": "2", "n:+7": "3", "n:count": "4"]
            try await client.strings.set(values).throwIfFailed()
            let numbers = client.keyspace("n:", of: Int.self, id: Int.self)
            #expect(try await numbers.ids().collected() == [7])
            #expect(try await numbers.values(matching: "[0-9]").collected().map(\.value) == [1])
            #expect(try await numbers.delete(prefix: "") == 1)
            let left = try await client.strings.ids().collected()
            #expect(left == ["n:+7", "n:007", "n:count"])
        }
    }

    @Test("a value can have a codec of its own, whose errors are bad values")
    func codec() async throws {
        try await withSingleNode { client in
            let points = client.keyspace("p:", id: Int.self, codec: Point.codec)
            #expect(try await points.getOrCompute(1) { Point(x: 3, y: 4) } == Point(x: 3, y: 4))
            let moved = try await points.update(1) { $0.map { Point(x: $0.x + 1, y: $0.y) } }
            #expect(moved == Point(x: 4, y: 4))
            #expect(try await client.bytes.get("p:1") == [4, 4])
            try await client.bytes.set("p:2", [1])
            #expect(await thrown { try await points.get(2) }?.code == .badValue)
        }
    }

    @Test("seeds can be text, and an invalid port is a bad configuration")
    func textSeeds() async throws {
        let configuration = GrepvineClientConfiguration(
            seeds: ["127.0.0.1:7000", "cache.internal", "[::1]:7001", "[::2]", "::3"])
        #expect(
            configuration.seeds.map(\.description)
                == [
                    "127.0.0.1:7000", "cache.internal:7946", "[::1]:7001", "[::2]:7946",
                    "[::3]:7946",
                ])
        for seed in ["host:70000", "host:", ""] {
            let failure = await thrown {
                try await withGrepvineClient(.init(seeds: [seed])) { _ in }
            }
            #expect(failure?.code == .badConfiguration)
        }
    }
}
