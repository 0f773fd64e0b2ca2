import GrepvineDistCore

@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

/// The messages between the coordinator of a change feed and an owner.
extension MessageKind {
    private static let position = JournalPosition(journal: 7, offset: 1 << 40)
    private static let time = GrepvineTime(milliseconds: 99)
    private static let instant = Instant(nanoseconds: 98)
    private static let partitions = PartitionSet([Partition(number: 3)])
    private static let state = ChangedState(
        version: GrepvineVersion(clock: HybridTimestamp(time), origin: 5), kind: .expire,
        contentType: .json, expiry: time)

    private static let move = KeyMove(
        source: .max, sourceClock: HybridTimestamp(time), destination: "d", version: state.version,
        wasAbsent: true)

    private static let batch = {
        let line = GrepHit.Line(number: 1, offset: 0, text: [65], isMatch: true, matches: [0..<1])
        let contents: [JournalBatchMessage.Entry.Content] = [
            .change("a", state),
            .hit(
                PackedHit(
                    0,
                    of: [GrepHit(key: "b", version: state.version, matchingLines: 1, lines: [line])]
                )),
            .unsearched("c", state.version), .flush(state.version), .move(move),
        ]
        var coverage = JournalCoverage(version: instant)
        coverage[Partition(number: 3)] = JournalCoverage.Interval(
            floor: instant, takeover: .init(epoch: 4, intersection: 2),
            end: .init(epoch: 6, offset: 9))
        return JournalBatchMessage(
            number: 2, followsHole: true,
            entries: contents.map { .init(next: 4, content: $0) }, reached: position,
            oldest: 1, sentAt: instant, coverage: coverage)
    }()

    static func kind<Message: DecodablePeerMessage & SendableMetatype>(
        _ samples: Message...
    )
        -> MessageKind
    {
        MessageKind(name: "\(Message.kind)", samples: samples.map { $0.encoded() }) {
            Message(decoding: $0.bytes)?.encoded()
        }
    }

    static let journal = [
        kind(
            JournalSubscribeMessage(filter: ChangeFilter(includesExpiries: true), start: .head),
            JournalSubscribeMessage(filter: ChangeFilter(prefix: [1]), start: .oldest),
            JournalSubscribeMessage(
                filter: ChangeFilter(scope: .matching("a*"), grep: GrepQuery("x")),
                start: .position(position))),
        kind(JournalCreditMessage(batch: 3)),
        kind(JournalMovesMessage(moves: [move])),
        kind(batch, JournalBatchMessage(status: .closed)),
        kind(JournalInspectMessage(position: position, firstOffset: 3, keys: ["a", "bc"])),
        kind(
            JournalInspectReply(items: [
                .init(), .init(state: state, isUnread: true, floor: instant),
            ])),
        kind(JournalProbeMessage(partitions: partitions, enteredAt: instant)),
        kind(
            JournalProbeReply(
                head: position, coverageVersion: instant, settled: partitions,
                matches: [NodeID(high: 1, low: 2): partitions])),
        kind(JournalActivationMessage(remaining: .seconds(5))),
    ]
}
