import Foundation
import GrepvineClient
import Testing

@Suite("Conditional writes and counters", .timeLimit(.minutes(5)))
struct ConditionalWriteTests {
    @Test("a write happens only if its condition holds, and returns the stored version")
    func conditions() async throws {
        try await withSingleNode { client in
            #expect(try await client.set("k", "a", if: .present) == nil)
            let first = try #require(try await client.set("k", "a", if: .absent))
            #expect(try await client.get("k")?.version == first)
            #expect(try await client.set("k", "b", if: .absent) == nil)
            let second = try #require(try await client.set("k", "c", if: .version(first)))
            #expect(try await client.set("k", "d", if: .version(first)) == nil)
            #expect(try await client.delete("k", if: .version(first)) == nil)
            #expect(try await client.get("k")?.text == "c")
            let deletion = try #require(try await client.delete("k", if: .version(second)))
            #expect(first < second && second < deletion)
            #expect(try await client.get("k", atLeast: deletion) == nil)
            #expect(try await client.set("k", "e", if: .version(deletion)) == nil)
            #expect(try await client.set("k", "f", if: .absent) != nil)
        }
    }

    @Test("a write of an equal value changes the version, and a rejected write does not")
    func equalValue() async throws {
        try await withSingleNode(maxValueSize: 1024) { client in
            let first = try await client.set("k", "a").version
            let large = [UInt8](repeating: 1, count: 2000)
            let error = await thrown { try await client.set("k", large, if: .version(first)) }
            #expect(error?.code == .tooLarge)
            let second = try #require(try await client.set("k", "a", if: .version(first)))
            #expect(try await client.set("k", "b", if: .version(first)) == nil)
            let third = try await client.update("k") { $0?.value }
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
                        ("\(number)", try await client.set("k", "\(number)", if: .absent))
                    }
                }
                return try await group.collected().filter { $0.1 != nil }
            }
            let entry = try await client.get("k")
            #expect(winners.map(\.0) == [entry?.text] && winners.map(\.1) == [entry?.version])
        }
    }

    @Test("a conditional write stores the content type and expiry like a plain one")
    func typeAndExpiry() async throws {
        try await withSingleNode { client in
            let time = GrepvineTime.now + .seconds(1000)
            _ = try await client.set("k", json: [1], if: .absent, expiration: .at(time))
            var entry = try await client.get("k")
            #expect(entry?.contentType == .json && entry?.expiry == time)
            _ = try await client.set("k", "text", if: .present, expiration: .keep)
            entry = try await client.get("k")
            #expect(entry?.contentType == .text && entry?.expiry == time)
            _ = try await client.set("k", Data([1]), if: .present)
            entry = try await client.get("k")
            #expect(entry?.contentType == .bytes && entry?.expiry == nil && entry?.value == [1])
            for past in [GrepvineExpiration.after(.zero), .at(GrepvineTime(milliseconds: -5))] {
                #expect(try await client.set("old", [1], if: .absent, expiration: past) != nil)
                #expect(try await client.get("old") == nil)
            }
        }
    }

    @Test("an invalid conditional write fails with the code of a plain one")
    func invalid() async throws {
        try await withSingleNode(maxValueSize: 1024) { client in
            let large = [UInt8](repeating: 1, count: 2000)
            let error = await thrown { try await client.set("k", large, if: .absent) }
            #expect(error?.code == .tooLarge)
            let hash = await thrown {
                try await client.set("k", "v", if: .absent, contentType: .hash)
            }
            #expect(hash?.code == .badRequest)
            let none = await thrown { try await client.update("k", maxAttempts: -1) { _ in [1] } }
            #expect(none?.code == .badRequest)
            let entry = try await client.get("k")
            #expect(entry == nil)
        }
    }

    @Test("only the increment that creates a counter sets its expiry")
    func counterExpiry() async throws {
        try await withSingleNode { client in
            #expect(try await client.increment("n", by: 5, expiringAfter: .seconds(100)) == 5)
            let expiry = try #require(try await client.get("n")?.expiry)
            #expect(try await client.increment("n", expiringAfter: .seconds(9000)) == 6)
            #expect(try await client.get("n")?.expiry == expiry)

            try await client.set("word", "one")
            let failure = await thrown {
                try await client.increment("word", expiringAfter: .seconds(100))
            }
            #expect(failure?.code == .badRequest)
            #expect(try await client.ttl("word") == .unlimited)

            for ttl in [Duration.zero, .microseconds(999), .seconds(Int64.max)] {
                let failure = await thrown { try await client.increment("m", expiringAfter: ttl) }
                #expect(failure?.code == .badRequest)
            }
            #expect(try await client.get("m") == nil)
        }
    }

    @Test("a typed update stores a missing key as JSON and loses no concurrent change")
    func typedUpdate() async throws {
        try await withSingleNode { client in
            let version = try await client.update("k", as: [Int].self) { $0 ?? [] }
            let entry = try await client.get("k")
            #expect(entry?.contentType == .json && entry?.version == version)
            try await withThrowingTaskGroup(of: GrepvineVersion.self) { group in
                for number in 0..<10 {
                    group.addTask {
                        try await client.update("k", as: [Int].self) { ($0 ?? []) + [number] }
                    }
                }
                let versions = try await group.collected()
                #expect(Set(versions).count == 10)
            }
            #expect(try await client.get("k", as: [Int].self)?.sorted() == Array(0..<10))
            let wrong = await thrown { try await client.update("k", as: String.self) { _ in "" } }
            #expect(wrong?.code == .badValue)
            try await client.update("k", as: [Int].self) { _ in nil }
            #expect(try await client.get("k") == nil)
        }
    }
}
