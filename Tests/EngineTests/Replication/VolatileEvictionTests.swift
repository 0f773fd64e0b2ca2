import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
@testable import NodeTestSupport

@Suite("Eviction of keys with an expiry")
struct VolatileEvictionTests {
    @Test("keys without an expiry displace the cache, and then fill the memory (E1)")
    func filling() {
        let test = TestNode {
            $0.limits.maxMemory = 4 << 20
            $0.limits.eviction = .volatileS3fifo
            $0.limits.valueCompression = .off
        }
        test.advance(.milliseconds(200))
        let client = TestRedisClient(test)
        let value = String(repeating: "x", count: 4000)
        _ = client.call("SET", "kept", value, "EX", "1000")
        _ = client.call("PERSIST", "kept")
        for key in 0..<1500 {
            #expect(client.call("SET", "c\(key)", value, "EX", "1000").hasPrefix("+OK"))
        }
        #expect(client.call("EXISTS", "c0").hasPrefix(":0"))
        let stored = (0..<900).filter { client.call("SET", "k\($0)", value).hasPrefix("+OK") }
        #expect((500..<900).contains(stored.count))
        #expect(stored.allSatisfy { client.call("EXISTS", "k\($0)").hasPrefix(":1") })
        #expect(client.call("SET", "more", value).hasPrefix("-OOM"))
        #expect(client.call("DEL", "kept").hasPrefix(":1"))
        #expect(client.call("CONFIG", "GET", "maxmemory-policy").contains("volatile-s3fifo"))
        let hasHistory = test.node.store.hasEvicted
        #expect(!hasHistory)
    }
}
