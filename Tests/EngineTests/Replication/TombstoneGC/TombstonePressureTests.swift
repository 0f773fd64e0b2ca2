import GrepvineDistCore
import GrepvineReports
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Tombstones under memory pressure")
struct TombstonePressureTests {
    private let test = TestNode { $0.limits.maxMemory = 1 << 20 }

    @Test("a node accepts a continuous stream of short-lived keys (T4)", .long)
    func shortLived() throws {
        let client = TestRedisClient(test)
        for round in 0..<60 {
            for key in 0..<300 {
                #expect(client.call("SET", "k\(round)-\(key)", "v", "PX", "1000") == "+OK\r\n")
            }
            test.advance(.milliseconds(250))
        }
        #expect(test.metrics.overloaded == 0)
        #expect(test.node.store.recordCount < 8000, "of 18,000 keys")
    }

    @Test("capacity stays the same over repeated cycles of filling and deleting (T4)", .long)
    func refilled() throws {
        let client = TestRedisClient(test)
        let value = String(repeating: "x", count: 100)
        var fits: [Int] = []
        for round in 0..<4 {
            var count = 0
            while client.call("SET", "k\(round)-\(count)", value) == "+OK\r\n" { count += 1 }
            fits.append(count)
            for key in 0..<count { #expect(client.call("DEL", "k\(round)-\(key)") == ":1\r\n") }
            test.advance(.seconds(10))
        }
        let minCount = try #require(fits.min())
        #expect(minCount * 100 >= fits[0] * 97, "\(fits)")
        #expect(test.node.store.statistics.tombstones == 0)
    }

    @Test("an expired value becomes a tombstone after a one-second margin for clock skew")
    func margin() throws {
        let client = TestRedisClient(test)
        #expect(try client.value("SET k v PX 1000") == .simple("OK"))
        test.advance(.milliseconds(1500))
        #expect(try client.value("GET k") == .null)
        #expect(test.node.store.statistics.tombstones == 0)
        test.advance(.milliseconds(700))
        #expect(test.node.store.statistics.tombstones == 1)
    }
}
