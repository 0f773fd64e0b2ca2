import GrepvineDistCore
import Testing

@testable import GrepvineSimulation

@Suite("The checker of followers")
struct FollowerCheckerTests {
    private static func version(_ number: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: number), origin: 2)
    }

    private static func change(
        _ kind: GrepvineChange.Kind, _ number: UInt64, value: String = "v", expiry: Int64? = nil
    ) -> GrepvineChange {
        GrepvineChange(
            key: "k", version: version(number), kind: kind, contentType: .text,
            expiry: expiry.map { GrepvineTime(milliseconds: $0) }, value: Array(value.utf8))
    }

    private static func final(_ number: UInt64?) -> FinalKeyState {
        let record = number.map {
            Record(key: "k", version: version($0), contentType: .text, value: Array("v".utf8))
        }
        return FinalKeyState(
            stored: record, isRequired: true, time: GrepvineTime(milliseconds: 100))
    }

    private static func compare(
        _ change: GrepvineChange?, with final: FinalKeyState, isGrep: Bool = false
    ) -> FollowerCopy.Verdict {
        var copy = FollowerCopy()
        var query = ChangeQuery()
        query.includesValues = true
        query.includesExpiries = true
        if isGrep { query.grep = GrepQuery("v") }
        if let change { _ = copy.apply(change, stream: 1) }
        return copy.compare("k", with: final, for: query)
    }

    @Test("repeated and reversed versions are detected, and the copy keeps the newest")
    func order() {
        var copy = FollowerCopy()
        func apply(_ change: GrepvineChange, stream: Int) -> FollowerCopy.Anomaly? {
            copy.apply(change, stream: stream)
        }
        #expect(apply(Self.change(.set, 2), stream: 1) == nil)
        #expect(
            apply(Self.change(.set, 2), stream: 1) == .init(isReversal: false, isWithinStream: true)
        )
        #expect(
            apply(Self.change(.set, 1), stream: 2) == .init(isReversal: true, isWithinStream: false)
        )
        #expect(apply(Self.change(.expire, 2), stream: 2) == nil)
        #expect(
            apply(Self.change(.set, 2), stream: 2) == .init(isReversal: true, isWithinStream: true))
        #expect(copy.states["k"]?.change.kind == .expire)
        copy.flush(upTo: Self.version(3))
        #expect(copy.states.isEmpty)
        #expect(apply(Self.change(.set, 3), stream: 2)?.isReversal == true)
    }

    @Test(
        "a copy that differs from the cluster is detected",
        arguments: [
            (change(.set, 2), 2, nil), (change(.delete, 2), nil, nil),
            (nil, 2, "missed"), (change(.set, 1), 2, "missed"), (change(.delete, 3), 2, "missed"),
            (change(.set, 2), nil, "removal"), (change(.set, 2, value: "w"), 2, "wrong value"),
            (change(.set, 2, expiry: 500), 2, "wrong expiry"),
            (change(.set, 2, expiry: 50), nil, "missed the expiry"),
        ] as [(GrepvineChange?, UInt64?, String?)])
    func differences(_ known: GrepvineChange?, stored: UInt64?, fault: String?) {
        let verdict = Self.compare(known, with: Self.final(stored))
        #expect(fault.map { "\(verdict)".contains($0) } ?? (verdict == .agrees), "\(verdict)")
    }

    @Test("a missed match and a missed delete of an unknown key are detected")
    func omissions() {
        #expect(Self.compare(Self.change(.set, 2), with: Self.final(2), isGrep: true) == .agrees)
        #expect(Self.compare(Self.change(.set, 1), with: Self.final(2), isGrep: true) != .agrees)
        var deleted = Self.final(nil)
        deleted.acknowledged = Self.version(1)
        #expect(Self.compare(nil, with: deleted) != .agrees)
    }

    @Test("only a version that no quorum had can have been lost")
    func lostVersions() {
        var final = Self.final(nil)
        final.mayLoseAbove = Self.version(2)
        #expect(Self.compare(Self.change(.set, 3), with: final) == .hasLostVersion)
        #expect(
            Self.compare(Self.change(.set, 2), with: final)
                == .differs("missed the removal of the key"))
    }

    @Test(
        "a change that contradicts the acknowledged writes is detected",
        arguments: [
            (change(.set, 1), true), (change(.delete, 2), true), (change(.set, 2), false),
            (change(.set, 1, value: "w"), false), (change(.set, 1, expiry: 5), false),
            (change(.delete, 1), false), (change(.expire, 1), false),
        ] as [(GrepvineChange, Bool)])
    func history(_ change: GrepvineChange, isValid: Bool) {
        var history = QuorumGrepChecker()
        #expect(history.fault(of: change) != nil)
        let writes: [HistoryChecker.Kind] = [.set(value: Array("v".utf8), expiry: nil), .delete]
        for (call, kind) in writes.enumerated() {
            history.invoke(.init(kind, "k", .quorum), call)
            let receipt = GrepvineWriteReceipt(
                version: Self.version(UInt64(call) + 1), acks: 2, owners: 3, existed: true)
            history.complete(call, of: "k", .written(receipt))
        }
        #expect((history.fault(of: change) == nil) == isValid)
    }
}
