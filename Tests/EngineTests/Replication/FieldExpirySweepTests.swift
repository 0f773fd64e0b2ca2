import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The expired fields of a large hash")
struct FieldExpirySweepTests {
    private static let fields = (0..<300).map { "field\($0)" }
    private let client = TestRedisClient(TestNode { $0.limits.chunkSize = 1024 })

    init() {
        _ = client.complete(
            ["HSET", "h"] + Self.fields.flatMap { [$0, "a value of some length"] })
    }

    private var chunkCount: Int { client.test.node.store.chunkNames(of: "h").count }

    private func expire(_ fields: ArraySlice<String>, after milliseconds: Int) {
        _ = client.complete(
            ["HPEXPIRE", "h", "\(milliseconds)", "FIELDS", "\(fields.count)"] + fields)
    }

    @Test("are removed when their time has come", arguments: [1, 150, 299])
    func someFields(count: Int) {
        // The sweep has seen the hash without expiries.
        client.test.advance(.seconds(1))
        expire(Self.fields.prefix(count), after: 1000)
        client.test.advance(.milliseconds(900))
        #expect(client.call("HLEN", "h") == ":300\r\n")
        client.test.advance(.seconds(1))
        #expect(client.call("HLEN", "h") == ":\(300 - count)\r\n")
    }

    @Test("take the key and its chunks with them")
    func allFields() {
        expire(Self.fields.prefix(100), after: 500)
        expire(Self.fields.dropFirst(100), after: 1500)
        #expect(chunkCount > 1)
        client.test.advance(.seconds(3))
        #expect(client.run("HLEN h", "EXISTS h") == ":0\r\n:0\r\n")
        #expect(chunkCount == 0)
    }

    @Test("cause no write if they were made persistent in time")
    func persistedField() {
        expire(Self.fields[...], after: 100_000)
        expire(Self.fields.prefix(1), after: 500)
        _ = client.complete(["HPERSIST", "h", "FIELDS", "1", Self.fields[0]])
        let version = client.test.node.store.find("h")?.version
        client.test.advance(.seconds(2))
        let current = client.test.node.store.find("h")?.version
        #expect(current == version && client.call("HLEN", "h") == ":300\r\n")
    }
}
