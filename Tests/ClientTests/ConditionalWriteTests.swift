import Foundation
import Grepvine
import Testing

@Suite("Conditional writes and counters", .timeLimit(.minutes(5)))
struct ConditionalWriteTests {
    @Test("a write happens only if its condition holds, and returns the stored version")
    func conditions() async throws {
        try await withSingleNode { client in
            #expect(try await client.strings.set("k", "a", if: .present) == nil)
            let first = try #require(try await client.strings.set("k", "a", if: .absent)).version
            #expect(try await client.strings.entry("k")?.version == first)
            #expect(try await client.strings.set("k", "b", if: .absent) == nil)
            let second = try #require(try await client.strings.set("k", "c", if: .version(first)))
                .version
            #expect(try await client.strings.set("k", "d", if: .version(first)) == nil)
            #expect(try await client.strings.delete("k", if: .version(first)) == nil)
            #expect(try await client.strings.get("k") == "c")
            let deletion = try #require(try await client.strings.delete("k", if: .version(second)))
                .version
            #expect(first < second && second < deletion)
            #expect(try await client.strings.entry("k", atLeast: deletion) == nil)
            #expect(try await client.strings.set("k", "e", if: .version(deletion)) == nil)
            #expect(try await client.strings.set("k", "f", if: .absent) != nil)
        }
    }

    @Test("a write of an equal value changes the version, and a rejected write does not")
    func equalValue() async throws {
        try await withSingleNode(maxValueSize: 1024) { client in
            let first = try await client.strings.set("k", "a").version
            let large = [UInt8](repeating: 1, count: 2000)
            let error = await thrown { try await client.bytes.set("k", large, if: .version(first)) }
            #expect(error?.code == .tooLarge)
            let second = try #require(try await client.strings.set("k", "a", if: .version(first)))
                .version
            #expect(try await client.strings.set("k", "b", if: .version(first)) == nil)
            try await client.strings.update("k") { $0 }
            let third = try #require(try await client.strings.entry("k")).version
            #expect(first < second && second < third)
        }
    }

    @Test("exactly one of many concurrent creations succeeds")
    func oneWinner() async throws {
        try await withSingleNode { client in
            let winners = try await withThrowingTaskGroup(of: (String, GrepvineVersion?).self) {
                group in
                for number in 0..<50 {
                    group.addTask {
                        (
                            "\(number)",
                            try await client.strings.set("k", "\(number)", if: .absent)?.version
                        )
                    }
                }
                return try await group.collected().filter { $0.1 != nil }
            }
            let entry = try await client.strings.entry("k")
            #expect(winners.map(\.0) == [entry?.value] && winners.map(\.1) == [entry?.version])
        }
    }

    @Test("a conditional write stores the content type and expiry like a plain one")
    func typeAndExpiry() async throws {
        try await withSingleNode { client in
            let time = GrepvineTime(Date()) + .seconds(1000)
            _ = try await client.keyspace(of: [Int].self).set(
                "k", [1], expiration: .at(time), if: .absent)
            var entry = try await client.bytes.entry("k")
            #expect(entry?.contentType == .json && entry?.expiry == time)
            _ = try await client.strings.set("k", "text", expiration: .keep, if: .present)
            entry = try await client.bytes.entry("k")
            #expect(entry?.contentType == .text && entry?.expiry == time)
            _ = try await client.keyspace(of: Data.self).set("k", Data([1]), if: .present)
            entry = try await client.bytes.entry("k")
            #expect(entry?.contentType == .bytes && entry?.expiry == nil && entry?.value == [1])
            for past in [GrepvineExpiration.after(.zero), .at(GrepvineTime(milliseconds: -5))] {
                #expect(
                    try await client.bytes.set("old", [1], expiration: past, if: .absent) != nil)
                #expect(try await client.strings.get("old") == nil)
            }
        }
    }

    @Test("an invalid conditional write fails with the code of a plain one")
    func invalid() async throws {
        try await withSingleNode(maxValueSize: 1024) { client in
            let large = [UInt8](repeating: 1, count: 2000)
            let error = await thrown { try await client.bytes.set("k", large, if: .absent) }
            #expect(error?.code == .tooLarge)
            let hash = await thrown {
                try await client.keyspace(of: String.self, contentType: .hash).set(
                    "k", "v", if: .absent)
            }
            #expect(hash?.code == .badRequest)
            let none = await thrown {
                try await client.bytes.update("k", maxAttempts: -1) { _ in [1] }
            }
            #expect(none?.code == .badRequest)
            let entry = try await client.bytes.entry("k")
            #expect(entry == nil)
        }
    }

    @Test("only the increment that creates a counter sets its expiry")
    func counterExpiry() async throws {
        try await withSingleNode { client in
            #expect(
                try await client.strings.increment("n", by: 5, expiringAfter: .seconds(100)) == 5)
            let expiry = try #require(try await client.strings.entry("n")?.expiry)
            #expect(try await client.strings.increment("n", expiringAfter: .seconds(9000)) == 6)
            #expect(try await client.strings.entry("n")?.expiry == expiry)

            try await client.strings.set("word", "one")
            let failure = await thrown {
                try await client.strings.increment("word", expiringAfter: .seconds(100))
            }
            #expect(failure?.code == .badRequest)
            let word = try await client.strings.entry("word")
            #expect(word?.value == "one" && word?.expiry == nil)

            for ttl in [Duration.zero, .microseconds(999), .seconds(Int64.max)] {
                let failure = await thrown {
                    try await client.strings.increment("m", expiringAfter: ttl)
                }
                #expect(failure?.code == .badRequest)
            }
            #expect(try await client.strings.get("m") == nil)
        }
    }

    @Test("a typed update stores a missing key as JSON and loses no concurrent change")
    func typedUpdate() async throws {
        try await withSingleNode { client in
            let lists = client.keyspace(of: [Int].self)
            let created = try await lists.update("k") { $0 ?? [] }
            let entry = try await client.bytes.entry("k")
            #expect(entry?.contentType == .json && created == [])
            try await withThrowingTaskGroup(of: [Int]?.self) { group in
                for number in 0..<10 {
                    group.addTask {
                        try await lists.update("k") { ($0 ?? []) + [number] }
                    }
                }
                let results = try await group.collected()
                #expect(Set(results.map { $0?.count }) == Set(1...10))
            }
            #expect(try await lists.get("k")?.sorted() == Array(0..<10))
            let wrong = await thrown {
                try await client.keyspace(of: Int.self).update("k") { _ in 0 }
            }
            #expect(wrong?.code == .badValue)
            try await lists.update("k") { _ in nil }
            #expect(try await client.strings.get("k") == nil)
        }
    }
}
