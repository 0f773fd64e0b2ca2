import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes

@Suite("Commands on many elements")
struct ElementBatchTests {
    private var random = SeededGenerator(testSeed: 11)

    /// The chunk sizes at which a collection is always small, and at which it has many chunks.
    private static let chunkSizes = [1 << 20, 128]

    /// Returns names, which may repeat, be empty or need escapes. The counts lie on both sides of
    /// the thresholds between single lookups and a sorted batch.
    private mutating func names() -> [String] {
        let count = [1, 3, 9, 40, 250].randomElement(using: &random) ?? 1
        return (0..<count).map { _ in
            let number = Int.random(in: 0..<400, using: &random)
            return number == 0 ? "" : number % 9 == 0 ? "a\t\\\n\(number)" : "m\(number)"
        }
    }

    private func run(_ words: [String], on keyspace: inout Keyspace) -> CommandReply {
        keyspace.run([words.map { Array($0.utf8) }])[0]
    }

    @Test("a hash equals its model after every batch", arguments: chunkSizes)
    mutating func hash(chunkSize: Int) {
        var keyspace = Keyspace(chunkSize: chunkSize)
        var order: [String] = []
        var model: [String: String] = [:]
        for step in 0..<40 {
            let names = names()
            let before = model.count
            if step % 3 < 2 {
                var words = ["hset", "k"]
                for (position, name) in names.enumerated() {
                    words += [name, "\(position % 3)"]
                    if model.updateValue("\(position % 3)", forKey: name) == nil {
                        order.append(name)
                    }
                }
                #expect(run(words, on: &keyspace) == .count(model.count - before))
            } else {
                let command =
                    step % 2 == 0
                    ? ["hdel", "k"] : ["hpexpireat", "k", "5", "fields", "\(names.count)"]
                let existed = names.map { model.removeValue(forKey: $0) != nil }
                order.removeAll { model[$0] == nil }
                let expected: CommandReply =
                    step % 2 == 0
                    ? .count(before - model.count) : .array(existed.map { .integer($0 ? 2 : -2) })
                #expect(run(command + names, on: &keyspace) == expected)
            }
            let asked = self.names()
            let values = asked.map { model[$0].map(CommandReply.text) ?? .null }
            #expect(run(["hmget", "k"] + asked, on: &keyspace) == .array(values))
            let fields = run(["hkeys", "k"], on: &keyspace).elements.map { $0.text() }
            #expect(chunkSize > 128 ? fields == order : fields.sorted() == order.sorted())
        }
    }

    @Test("a sorted set equals its model after every batch", arguments: chunkSizes)
    mutating func sortedSet(chunkSize: Int) {
        var keyspace = Keyspace(chunkSize: chunkSize)
        var model: [String: Int] = [:]
        for step in 0..<40 {
            let names = names()
            let before = model.count
            if step % 4 == 2 {
                for name in names { model[name] = nil }
                #expect(run(["zrem", "k"] + names, on: &keyspace) == .count(before - model.count))
            } else if step % 8 == 7 {
                let low = Int.random(in: 0..<40, using: &random)
                model = model.filter { !(low...low + 25).contains($0.value) }
                let reply = run(["zremrangebyscore", "k", "\(low)", "\(low + 25)"], on: &keyspace)
                #expect(reply == .count(before - model.count))
            } else {
                var words = ["zadd", "k"]
                for name in names {
                    let score = Int.random(in: 0..<60, using: &random)
                    model[name] = score
                    words += ["\(score)", name]
                }
                #expect(run(words, on: &keyspace) == .count(model.count - before))
            }
            let sorted = model.sorted { ($0.value, $0.key) < ($1.value, $1.key) }
            let all = run(["zrange", "k", "0", "-1", "withscores"], on: &keyspace)
            #expect(all.elements.map { $0.text() } == sorted.flatMap { [$0.key, "\($0.value)"] })
            let asked = self.names()
            let scores = asked.map { model[$0].map { CommandReply.double(Double($0)) } ?? .null }
            #expect(run(["zmscore", "k"] + asked, on: &keyspace) == .array(scores))
            // A rank is found through the bounds of the chunks.
            for (rank, member) in sorted.enumerated() where rank % 17 == step % 17 {
                #expect(run(["zrank", "k", member.key], on: &keyspace) == .count(rank))
            }
        }
    }

    @Test(
        "the pending entries of a stream equal their model after every batch", arguments: chunkSizes
    )
    mutating func stream(chunkSize: Int) {
        var keyspace = Keyspace(chunkSize: chunkSize)
        _ = keyspace.run(
            (1...400).map { ["xadd", "k", "\($0)-0", "a", "b"].map { Array($0.utf8) } })
        _ = keyspace.run("xgroup create k g 0")
        _ = keyspace.run("xreadgroup group g first streams k >")
        var entries = Set(1...400)
        var owners = Dictionary(uniqueKeysWithValues: entries.map { ($0, "first") })
        for step in 0..<18 {
            let count = [1, 9, 60].randomElement(using: &random) ?? 1
            let numbers = (0..<count).map { _ in Int.random(in: 1...410, using: &random) }
            let ids = numbers.map { "\($0)-0" }
            switch step % 3 {
            case 0:
                let deleted = numbers.count { entries.remove($0) != nil }
                #expect(run(["xdel", "k"] + ids, on: &keyspace) == .count(deleted))
            case 1:
                let acknowledged = numbers.count { owners.removeValue(forKey: $0) != nil }
                #expect(run(["xack", "k", "g"] + ids, on: &keyspace) == .count(acknowledged))
            default:
                let claimed = numbers.filter { entries.contains($0) && owners[$0] != nil }
                for number in numbers {
                    owners[number] = claimed.contains(number) ? "c\(step)" : nil
                }
                let reply = run(
                    ["xclaim", "k", "g", "c\(step)", "0"] + ids + ["justid"], on: &keyspace)
                #expect(reply == .array(claimed.map { .text("\($0)-0") }))
            }
            let pending = keyspace.run("xpending k g - + 999").elements
            #expect(
                pending.map { $0.elements.prefix(2).map { $0.text() } }
                    == owners.sorted { $0.key < $1.key }.map { ["\($0.key)-0", $0.value] })
            let counts = Dictionary(grouping: owners.values) { $0 }.map { "[\($0) \($1.count)]" }
            let summary = keyspace.run("xpending k g").elements[3].elements.map { $0.text() }
            #expect(summary.sorted() == counts.sorted())
            #expect(keyspace.run("xlen k") == .count(entries.count))
        }
    }

    @Test("the consumers of a group are listed by name, however many a block changes")
    mutating func consumers() {
        var keyspace = Keyspace(chunkSize: 1 << 20)
        _ = keyspace.run("xgroup create k g 0 mkstream")
        var model: Set<String> = []
        for step in 0..<8 {
            let names = names()
            let deletes = step % 3 == 2
            let replies = keyspace.run(
                names.map { name in
                    ["xgroup", deletes ? "delconsumer" : "createconsumer", "k", "g", name]
                        .map { Array($0.utf8) }
                })
            let expected = names.map { deletes ? false : model.insert($0).inserted }
            if deletes { model.subtract(names) }
            #expect(replies == expected.map { .count($0 ? 1 : 0) })
            let listed = keyspace.run("xinfo consumers k g").elements.map { $0.elements[1].text() }
            #expect(listed == model.sorted())
        }
    }

    @Test("a group whose consumers were stored in the order of their creation opens whole")
    func unsortedConsumers() throws {
        let group = try #require(
            ConsumerGroup(Array("g\t2-0\n@zoe\t7 1 1-0 1-0\n@ada\t8\n@max\t9 1 2-0 2-0\n".utf8)))
        let expected = "g\t2-0\n@ada\t8\n@max\t9 1 2-0 2-0\n@zoe\t7 1 1-0 1-0\n"
        #expect(String(decoding: group.text, as: UTF8.self) == expected)
        #expect(group.consumers[Array("zoe".utf8)]?.seenTime == 7)
    }

    @Test(
        "an edit of a string does not copy it",
        arguments: [
            "append x", "setrange 5 x", "setbit 9 1", "bitfield get u8 0 incrby u8 8 1",
        ])
    func stringEdit(_ line: String) {
        var bytes = [UInt8](repeating: 0, count: 1000)
        bytes.reserveCapacity(2000)
        var value: StoredValue? = StoredValue(exchange(&bytes, with: []))
        func address() -> Int? { value?.bytes.withUnsafeBytes { Int(bitPattern: $0.baseAddress) } }
        let before = address()
        let command = AtomicCommand(line.split(separator: " ").map { Array($0.utf8) })
        #expect(!command.apply(to: &value, .inspection).text().hasPrefix("ERR"))
        #expect(address() == before && value?.bytes.contains { $0 != 0 } == true)
    }

    @Test("a BITFIELD with an invalid operation changes nothing")
    func invalidField() {
        var value: StoredValue? = StoredValue([1])
        let command = AtomicCommand("bitfield", "set", "u8", "0", "7", "get", "u99", "0")
        #expect(command.apply(to: &value, .inspection).text().hasPrefix("ERR Invalid bitfield"))
        #expect(value?.bytes == [1])
    }
}
