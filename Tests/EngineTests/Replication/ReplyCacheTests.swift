import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Reply cache for commands whose proposer is lost (C6)")
struct ReplyCacheTests {
    private static let node = NodeID(high: 1, low: 2)
    private static let retention = Duration.seconds(10)

    private static func version(_ clock: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 3)
    }

    private static func id(_ number: UInt64) -> ForwardedCommandID {
        ForwardedCommandID(node: node, requestID: number)
    }

    private static func store(
        _ replies: [(UInt64, [UInt8])], _ clock: UInt64, at now: Instant = .start,
        in cache: inout ReplyCache
    ) {
        var list = ByteWriter()
        for (number, response) in replies {
            ForwardedReplyCodec.write(response, to: id(number), in: &list)
        }
        list.bytes.withUnsafeBytes { cache.store($0, of: version(clock), now: now) }
    }

    @Test("each reply is found with its version while more replies are added")
    func isFound() {
        var cache = ReplyCache(retention: Self.retention)
        cache.begin(after: HybridTimestamp(rawValue: 5))
        Self.store([(1, [1]), (2, [2, 2])], 10, in: &cache)
        #expect(cache.reply(to: Self.id(2))?.response == [2, 2])
        Self.store([(3, [])], 11, in: &cache)
        #expect(cache.reply(to: Self.id(1))?.version == Self.version(10))
        #expect(cache.reply(to: Self.id(3))?.response == [])
        #expect(cache.reply(to: Self.id(4)) == nil)
        #expect(
            cache.reply(to: ForwardedCommandID(node: NodeID(high: 9, low: 9), requestID: 1)) == nil)
        #expect(cache.isComplete(after: HybridTimestamp(rawValue: 5)))
        #expect(!cache.isComplete(after: HybridTimestamp(rawValue: 4)))
    }

    @Test("the reply of the later attempt wins, regardless of arrival order")
    func lastVersion() {
        var cache = ReplyCache(retention: Self.retention)
        Self.store([(1, [2])], 12, in: &cache)
        Self.store([(1, [1])], 10, in: &cache)
        #expect(cache.reply(to: Self.id(1))?.response == [2])
    }

    @Test("an oversized reply is recorded as applied, without its content")
    func oversizedReply() {
        var cache = ReplyCache(retention: Self.retention)
        Self.store(
            [(1, Array(repeating: 1, count: ReplyCache.maxReplySize + 1)), (2, [2])], 9, in: &cache)
        let reply = cache.reply(to: Self.id(1))
        #expect(reply?.response == nil && reply?.version == Self.version(9))
        #expect(cache.reply(to: Self.id(2))?.response == [2])
    }

    @Test("the cache is bounded and reports from which timestamp it is complete")
    func forgets() {
        var cache = ReplyCache(retention: Self.retention)
        cache.begin(after: HybridTimestamp(rawValue: 0))
        for number in 1...400 as ClosedRange<UInt64> {
            Self.store([(number, Array(repeating: 1, count: 60_000))], number, in: &cache)
        }
        #expect(cache.reply(to: Self.id(1)) == nil)
        #expect(cache.reply(to: Self.id(400)) != nil)
        #expect(!cache.isComplete(after: HybridTimestamp(rawValue: 0)))
        // The cache holds every reply in the range that it reports as complete.
        for number in 1..<400 as Range<UInt64>
        where cache.isComplete(after: HybridTimestamp(rawValue: number)) {
            #expect(cache.reply(to: Self.id(number + 1)) != nil)
        }
        cache.expire(now: .start + Self.retention * 2)
        cache.expire(now: .start + Self.retention * 4)
        #expect(cache.reply(to: Self.id(400)) == nil)
        #expect(cache.isComplete(after: HybridTimestamp(rawValue: 400)))
    }

    /// That holds only under the round's own promise. Suppose that a round has the promises of A
    /// and B, and has read version 5. C has promised nothing, and stores a `SET` with version 7 and
    /// then one with version 30. If C counted the accept as held, it would claim that nothing lay
    /// between 5 and the ballot.
    @Test("an accept that finds only a newer plain write counts as held and overwritten (C3)")
    func overwritten() {
        let cluster = ThreeNodeCluster()
        let key = GrepvineKey("k")
        let ballot = cluster.nodes[0].node.withReplica { replica, context in
            let ballot = context.clock.nextBallot(at: context.now.wall)
            _ = key.bytes.withUnsafeBytes {
                replica.handlePrepare(
                    PaxosPrepareMessage(ballot), on: $0, Partition(of: key), context)
            }
            return ballot
        }
        cluster.advance(.milliseconds(600))
        let reply = cluster.nodes[0].node.withReplica { replica, context in
            let newer = Record(key: key, version: context.clock.next(at: context.now.wall))
            let plain = replica.mergeEncoded(newer.encoded(), expected: nil, context)
            #expect(plain == .accepted)
            var replies = ByteWriter()
            ForwardedReplyCodec.write([1], to: Self.id(1), in: &replies)
            return Record(key: key, version: ballot).encoded().withUnsafeBytes { bytes in
                replies.bytes.withUnsafeBytes {
                    replica.mergeRemote(
                        RecordView(start: bytes.baseAddress!), replica.store.hash(of: key),
                        WriteTerms(ballot: ballot), replies: $0, context)
                }
            }
        }
        #expect(reply == .accepted)
    }
}
