import GrepvineDataTypes
import GrepvineDistCore
import Testing

@Suite("Mutations")
struct MutationTests {
    private static let now = GrepvineTime(milliseconds: 1000)
    private static let later = GrepvineTime(milliseconds: 3000)

    @Test(
        "a mutation round-trips through an atomic command",
        arguments: [
            GrepvineExpiration.never, .keep, .at(later), .after(.seconds(90)), .after(.seconds(-1)),
        ], [GrepvineConsistency.one, .quorum, .all])
    func roundTrip(_ expiration: GrepvineExpiration, _ level: GrepvineConsistency) throws {
        for change in [Mutation.Change.set([0, 255], .json), .set([], .bytes), .delete, .expire] {
            let decoded = try #require(
                AtomicCommand(Mutation(change, expiration, level: level)).mutation)
            #expect(decoded.change == change && decoded.expiration == expiration)
            #expect(decoded.level == (level == .all ? .all : .quorum))
        }
    }

    @Test("a mutation reports whether the key existed and whether it was written")
    func apply() {
        let lasting = StoredValue([1], .bytes)
        let expiring = StoredValue([1], .bytes, expiry: Self.later)
        let both: Mutation.Effect = [.existed, .written]
        let cases:
            [(StoredValue?, Mutation.Change, GrepvineExpiration, StoredValue?, Mutation.Effect)] = [
                (lasting, .set([1], .bytes), .never, lasting, both),
                (expiring, .set([1], .bytes), .never, lasting, both),
                (
                    expiring, .set([2], .json), .keep, StoredValue([2], .json, expiry: Self.later),
                    both
                ),
                (lasting, .delete, .never, nil, both),
                (nil, .delete, .never, nil, .written),
                (lasting, .expire, .after(.seconds(2)), expiring, both),
                (lasting, .expire, .at(Self.now), nil, both),
                (expiring, .expire, .never, lasting, both),
                (lasting, .expire, .never, lasting, .existed),
                (nil, .expire, .at(Self.later), nil, []),
            ]
        for (before, change, expiration, after, expected) in cases {
            var value = before
            let effect = Mutation(change, expiration, level: .quorum).apply(
                to: &value, now: Self.now)
            #expect(value == after && effect == expected, "\(change), \(expiration)")
        }
    }
}
