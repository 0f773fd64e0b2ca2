import GrepvineDistCore
import GrepvineSimulation
import Testing

@Suite("The history checker")
struct HistoryCheckerTests {
    /// Builds a history event by event and feeds it to a checker.
    private struct HistoryBuilder {
        var checker = HistoryChecker(skew: .zero)
        private var time = GrepvineTime(milliseconds: 1_000_000)

        @discardableResult
        mutating func begin(
            _ kind: HistoryChecker.Kind, _ key: GrepvineKey = "k",
            _ level: GrepvineConsistency = .quorum,
            usesMinVersion: Bool = false
        ) -> Int {
            time = time + .milliseconds(10)
            return checker.invoke(
                .init(kind, key, level, usesMinVersion: usesMinVersion), at: time)
        }

        mutating func end(_ call: Int, _ outcome: HistoryChecker.Outcome) {
            time = time + .milliseconds(10)
            checker.complete(call, outcome, at: time)
        }

        mutating func set(_ text: String, _ version: UInt64, _ level: GrepvineConsistency = .quorum)
        {
            end(begin(.set(value: Array(text.utf8), expiry: nil), "k", level), wrote(version))
        }

        mutating func delete(_ version: UInt64) { end(begin(.delete), wrote(version)) }

        mutating func get(_ text: String, _ version: UInt64, _ level: GrepvineConsistency = .quorum)
        {
            end(begin(.get, "k", level), read(text, version))
        }

        mutating func getNothing() { end(begin(.get), .entry(nil)) }

        mutating func advance(_ duration: Duration) { time = time + duration }

        var soon: GrepvineTime { time + .seconds(1) }
    }

    private static func version(_ number: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: number), origin: 1)
    }

    private static func wrote(_ number: UInt64, acks: Int = 2) -> HistoryChecker.Outcome {
        .written(GrepvineWriteReceipt(version: version(number), acks: acks, owners: 3))
    }

    private static func read(
        _ text: String, _ number: UInt64, expiry: GrepvineTime? = nil
    ) -> HistoryChecker.Outcome {
        .entry(
            StoredEntry(
                value: Array(text.utf8), contentType: .text, version: version(number),
                expiry: expiry, mayBeStale: false))
    }

    private func violations(_ play: (inout HistoryBuilder) -> Void) -> [String] {
        var builder = HistoryBuilder()
        play(&builder)
        return builder.checker.violations
    }

    @Test("a valid history has no violations")
    func acceptsValidHistory() {
        let found = violations { builder in
            builder.getNothing()
            builder.set("a", 10)
            builder.get("a", 10)
            builder.set("b", 20)
            builder.get("b", 20)
            builder.delete(30)
            builder.getNothing()
            builder.set("c", 40)
            builder.get("c", 40)
        }
        #expect(found == [])
    }

    @Test("a read older than a completed write is a violation")
    func lostWrite() {
        #expect(
            violations {
                $0.set("a", 10)
                $0.set("b", 20)
                $0.get("a", 10)
            }.count == 1)
    }

    @Test("a lost value and an undone delete are violations")
    func lostValue() {
        #expect(
            violations {
                $0.set("a", 10)
                $0.getNothing()
            }.count == 1)
        #expect(
            violations {
                $0.set("a", 10)
                $0.delete(20)
                $0.get("a", 10)
            }.count == 1)
    }

    @Test("a write with a lower version than a completed write is a violation")
    func misorderedWrite() {
        #expect(
            violations {
                $0.set("a", 20)
                $0.set("b", 10)
            }.count == 1)
        #expect(
            violations {
                $0.set("a", 20)
                $0.delete(10)
            }.count == 1)
    }

    @Test("non-monotonic reads are a violation even if the write was not acknowledged")
    func backwards() {
        let found = violations { builder in
            builder.set("a", 10)
            builder.begin(.set(value: Array("b".utf8), expiry: nil))
            builder.get("b", 20)
            builder.get("a", 10)
        }
        #expect(found.count == 1)
    }

    @Test("reads concurrent with a write may return the old or the new value")
    func overlap() {
        let found = violations { builder in
            builder.set("a", 10)
            let write = builder.begin(.set(value: Array("b".utf8), expiry: nil))
            let early = builder.begin(.get)
            let late = builder.begin(.get)
            builder.end(late, Self.read("b", 20))
            builder.end(early, Self.read("a", 10))
            builder.end(write, Self.wrote(20))
        }
        #expect(found == [])
    }

    @Test("at ONE, reads may be stale but must return a value that was written")
    func weak() {
        let found = violations { builder in
            builder.set("a", 20)
            builder.set("b", 10, .one)
            builder.get("b", 10, .one)
            builder.get("a", 20)
        }
        #expect(found == [])
        #expect(violations { $0.get("never written", 10, .one) }.count == 1)
    }

    @Test("a read at ONE with a minimum version must see completed QUORUM writes (R4)")
    func minVersions() {
        let right = violations { builder in
            builder.set("a", 10)
            builder.set("b", 20, .one)
            let call = builder.begin(.get, "k", .one, usesMinVersion: true)
            builder.end(call, Self.read("a", 10))
        }
        #expect(right == [])
        let wrong = violations { builder in
            builder.set("a", 10)
            builder.set("b", 20)
            let older = builder.begin(.get, "k", .one, usesMinVersion: true)
            builder.end(older, Self.read("a", 10))
            let nothing = builder.begin(.get, "k", .one, usesMinVersion: true)
            builder.end(nothing, .entry(nil))
        }
        #expect(wrong.count == 2)
    }

    @Test("one version with two values, or another key's value, is a violation")
    func versions() {
        let twoValues = violations { builder in
            builder.begin(.set(value: Array("a".utf8), expiry: nil))
            builder.begin(.set(value: Array("b".utf8), expiry: nil))
            builder.get("a", 10)
            builder.get("b", 10)
        }
        #expect(twoValues.count == 1)
        let otherKey = violations { builder in
            builder.begin(.set(value: Array("a".utf8), expiry: nil), "other")
            builder.get("a", 10)
        }
        #expect(otherKey.count == 1)
    }

    @Test("reading a definitely failed write is a violation, before or after the failure")
    func denied() {
        let failure = HistoryChecker.Outcome.failed(GrepvineError.notApplied(.unavailable, "no"))
        let before = violations { builder in
            let write = builder.begin(.set(value: Array("a".utf8), expiry: nil))
            builder.end(write, failure)
            builder.get("a", 10)
        }
        let after = violations { builder in
            let write = builder.begin(.set(value: Array("a".utf8), expiry: nil))
            builder.get("a", 10)
            builder.end(write, failure)
        }
        #expect(before.count == 1)
        #expect(after.count == 1)
    }

    @Test("a definite failure of a write that a replica has stored is a violation without a read")
    func stored() {
        let found = [true, false].map { isDefinite in
            violations { builder in
                let write = builder.begin(.set(value: Array("a".utf8), expiry: nil))
                builder.checker.recordStored(Array("a".utf8))
                builder.end(write, .failed(GrepvineError(.timedOut, "no", isDefinite: isDefinite)))
            }
        }
        #expect(found.map(\.count) == [1, 0])
    }

    @Test("too few or too many acks are a violation", arguments: [1, 4])
    func acks(_ count: Int) {
        let found = violations { builder in
            let write = builder.begin(.set(value: Array("a".utf8), expiry: nil))
            builder.end(write, Self.wrote(10, acks: count))
        }
        #expect(found.count == 1)
    }

    @Test("a value must be present before its expiry, and no version may appear after it")
    func expiry() {
        func history(wait: Duration, _ then: (inout HistoryBuilder) -> Void) -> [String] {
            violations { builder in
                builder.set("a", 10)
                let expiry = builder.soon
                let write = builder.begin(.set(value: Array("b".utf8), expiry: expiry))
                builder.end(write, Self.wrote(20))
                builder.advance(wait)
                then(&builder)
            }
        }
        #expect(history(wait: .seconds(2)) { $0.getNothing() } == [])
        #expect(history(wait: .zero) { $0.getNothing() }.count == 1)
        #expect(history(wait: .seconds(2)) { $0.get("a", 10) }.count == 1)
        let late = history(wait: .seconds(2)) { builder in
            let expired = builder.soon + .seconds(-2)
            builder.end(builder.begin(.get), Self.read("b", 20, expiry: expired))
        }
        #expect(late.count == 1)
    }

    @Test("a value that reappears after a read found it deleted is a violation")
    func resurrection() {
        let found = violations { builder in
            builder.set("a", 10)
            builder.begin(.delete)
            builder.get("a", 10)
            builder.getNothing()
            builder.get("a", 10)
        }
        #expect(found.count == 1)
        let expired = violations { builder in
            builder.set("a", 10)
            builder.begin(.expire(builder.soon + .seconds(-1)))
            builder.getNothing()
            builder.get("a", 10)
        }
        #expect(expired == [], "another node's clock may be behind")
    }

    @Test("a delete with an unknown outcome explains a missing value; a failed one does not")
    func unknownDelete() {
        #expect(
            violations {
                $0.set("a", 10)
                $0.begin(.delete)
                $0.getNothing()
            } == [])
        let failed = violations { builder in
            builder.set("a", 10)
            builder.end(
                builder.begin(.delete), .failed(GrepvineError.notApplied(.unavailable, "no")))
            builder.getNothing()
        }
        #expect(failed.count == 1)
    }
}
