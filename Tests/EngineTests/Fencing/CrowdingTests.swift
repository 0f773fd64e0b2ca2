import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("Tombstones that take too much memory")
struct CrowdingTests {
    private let test = TestNode { $0.limits.maxMemory = 1 << 20 }

    @Test("a node takes short-lived keys for as long as they come, and refuses none (T4)")
    func shortLived() throws {
        let face = TestFace(test)
        for round in 0..<60 {
            for key in 0..<300 {
                #expect(face.call("SET", "k\(round)-\(key)", "v", "PX", "1000") == "+OK\r\n")
            }
            test.advance(.milliseconds(250))
        }
        #expect(test.metrics.overloaded == 0)
        #expect(test.metrics.tombstoneGC.purged > 10_000)
    }

    @Test("what is full, deleted and filled again takes as much each time (T4)")
    func refilled() throws {
        let face = TestFace(test)
        let value = String(repeating: "x", count: 100)
        var fits: [Int] = []
        for round in 0..<4 {
            var count = 0
            while face.call("SET", "k\(round)-\(count)", value) == "+OK\r\n" { count += 1 }
            fits.append(count)
            for key in 0..<count { #expect(face.call("DEL", "k\(round)-\(key)") == ":1\r\n") }
            test.advance(.seconds(10))
        }
        let least = try #require(fits.min())
        #expect(least * 100 >= fits[0] * 97, "\(fits)")
        #expect(test.node.store.statistics.tombstones == 0)
    }

    @Test("a value is given up a second after its time, by when no right clock lets it live")
    func margin() throws {
        let face = TestFace(test)
        #expect(try face.value("SET k v PX 1000") == .simple("OK"))
        test.advance(.milliseconds(1500))
        #expect(try face.value("GET k") == .null)
        #expect(test.node.store.statistics.tombstones == 0)
        test.advance(.milliseconds(700))
        #expect(test.node.store.statistics.tombstones == 1)
    }
}
