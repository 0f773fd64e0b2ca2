import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine

@Suite("What operations have answered is kept for nodes that lose their leader (C6)")
struct KeptAnswerTests {
    private static let node = NodeID(high: 1, low: 2)
    private static let span = Duration.seconds(10)

    private static func version(_ clock: UInt64) -> Version {
        Version(clock: HybridClock(rawValue: clock), origin: 3)
    }

    private static func id(_ number: UInt64) -> ForwardedCommandID {
        ForwardedCommandID(node: node, requestID: number)
    }

    private static func keep(
        _ answers: [(UInt64, [UInt8])], _ clock: UInt64, at now: Instant = .start,
        in kept: inout ReplyCache
    ) {
        var list = ByteWriter()
        for (number, response) in answers {
            ForwardedReplies.write(response, to: id(number), in: &list)
        }
        list.bytes.withUnsafeBytes { kept.store($0, of: version(clock), now: now) }
    }

    @Test("each is found with the version that it came with, also while others come")
    func isFound() {
        var kept = ReplyCache(retention: Self.span)
        kept.begin(after: HybridClock(rawValue: 5))
        Self.keep([(1, [1]), (2, [2, 2])], 10, in: &kept)
        #expect(kept.reply(to: Self.id(2))?.response == [2, 2])
        Self.keep([(3, [])], 11, in: &kept)
        #expect(kept.reply(to: Self.id(1))?.version == Self.version(10))
        #expect(kept.reply(to: Self.id(3))?.response == [])
        #expect(kept.reply(to: Self.id(4)) == nil)
        #expect(
            kept.reply(to: ForwardedCommandID(node: NodeID(high: 9, low: 9), requestID: 1)) == nil)
        #expect(kept.isComplete(after: HybridClock(rawValue: 5)))
        #expect(!kept.isComplete(after: HybridClock(rawValue: 4)))
    }

    @Test("the last of two that the leader has tried counts, whichever came first")
    func lastVersion() {
        var kept = ReplyCache(retention: Self.span)
        Self.keep([(1, [2])], 12, in: &kept)
        Self.keep([(1, [1])], 10, in: &kept)
        #expect(kept.reply(to: Self.id(1))?.response == [2])
    }

    @Test("one that is too long is known to have counted, and no more")
    func longAnswer() {
        var kept = ReplyCache(retention: Self.span)
        Self.keep(
            [(1, Array(repeating: 1, count: ReplyCache.maxReplySize + 1)), (2, [2])], 9, in: &kept)
        let answer = kept.reply(to: Self.id(1))
        #expect(answer?.response == nil && answer?.version == Self.version(9))
        #expect(kept.reply(to: Self.id(2))?.response == [2])
    }

    @Test("it takes a bounded amount of memory, and says from when on it has forgotten some")
    func forgets() {
        var kept = ReplyCache(retention: Self.span)
        kept.begin(after: HybridClock(rawValue: 0))
        for number in 1...400 as ClosedRange<UInt64> {
            Self.keep([(number, Array(repeating: 1, count: 60_000))], number, in: &kept)
        }
        #expect(kept.reply(to: Self.id(1)) == nil)
        #expect(kept.reply(to: Self.id(400)) != nil)
        #expect(!kept.isComplete(after: HybridClock(rawValue: 0)))
        // Whatever it says to be complete it has.
        for number in 1..<400 as Range<UInt64>
        where kept.isComplete(after: HybridClock(rawValue: number)) {
            #expect(kept.reply(to: Self.id(number + 1)) != nil)
        }
        kept.expire(now: .start + Self.span * 2)
        kept.expire(now: .start + Self.span * 4)
        #expect(kept.reply(to: Self.id(400)) == nil)
        #expect(kept.isComplete(after: HybridClock(rawValue: 400)))
    }

    @Test("what is done anew elsewhere is refused for as long as it may still come")
    func revokes() {
        var kept = ReplyCache(retention: Self.span)
        var list = ByteWriter()
        ForwardedReplies.write([1], to: Self.id(1), in: &list)
        ForwardedReplies.write([2], to: Self.id(2), in: &list)
        let isRevoked = { (kept: ReplyCache) in
            list.bytes.withUnsafeBytes { kept.isAnyRevoked(in: $0) }
        }
        #expect(!isRevoked(kept))
        kept.revoke(Self.id(2), now: .start)
        #expect(isRevoked(kept) && kept.isRevoked(Self.id(2)) && !kept.isRevoked(Self.id(1)))
        kept.expire(now: .start + Self.span)
        #expect(!isRevoked(kept))
    }
}
