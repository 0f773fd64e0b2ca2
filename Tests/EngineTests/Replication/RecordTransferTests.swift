import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Paged copies of records (A4)")
struct RecordTransferTests {
    private struct Copy: PagedCopy {
        let number: UInt64
        let peer: NodeID
        let kind: TransferKind
        var isUrgent = false
    }

    private static let bandwidth = 1 << 20

    private let cluster = ThreeNodeCluster {
        $0.repair.bandwidth = Self.bandwidth
        $0.rebalance.bandwidth = Self.bandwidth
    }

    private var context: NodeContext { cluster.nodes[0].node.context }
    private var peer: NodeID { cluster.nodes[1].node.id }

    /// Lets time pass for the transfers alone. With `isDelivering`, parts of a frame arrive.
    private func advance(_ time: Duration, isDelivering: Bool = false) {
        context.advance(
            to: MonotonicAndWallTime(
                instant: context.now.instant + time, wall: context.now.wall + time))
        if isDelivering { context.recordPartialFrame(from: peer) }
    }

    private func enqueue(
        _ numbers: UInt64..., as kind: TransferKind, in transfer: inout RecordTransfer<Copy>
    ) {
        for number in numbers {
            transfer.enqueue(Copy(number: number, peer: peer, kind: kind), hasBegun: false, context)
        }
    }

    /// Requests the pages whose turn has come, and returns their numbers.
    private func request(_ transfer: inout RecordTransfer<Copy>) -> [UInt64] {
        var numbers: [UInt64] = []
        while let copy = transfer.takeReady(context) {
            transfer.recordRequest(copy.number, for: copy, context)
            numbers.append(copy.number)
        }
        return numbers
    }

    @discardableResult
    private func answer(
        _ number: UInt64, bytes: Int = 0, in transfer: inout RecordTransfer<Copy>
    ) -> Copy? {
        transfer.takeAnswered(number, from: peer, bytes: bytes, context)
    }

    /// Narrows the peer's window to one page.
    private func deliverLatePage(of kind: TransferKind, in transfer: inout RecordTransfer<Copy>) {
        enqueue(99, as: kind, in: &transfer)
        #expect(request(&transfer) == [99])
        advance(.seconds(1), isDelivering: true)
        answer(99, in: &transfer)
    }

    @Test("a page counts once, and only from the peer that was asked")
    func replies() {
        var transfer = RecordTransfer<Copy>(limit: .rebalance)
        enqueue(1, 2, as: .copy, in: &transfer)
        #expect(request(&transfer) == [1, 2])
        let other = cluster.nodes[2].node.id
        #expect(transfer.takeAnswered(1, from: other, bytes: 0, context) == nil)
        #expect(answer(1, in: &transfer)?.number == 1)
        #expect(answer(1, in: &transfer) == nil)
        #expect(transfer.cancel(context) { _ in true }.map(\.number) == [2])
        #expect(answer(2, in: &transfer) == nil)
    }

    @Test("a copy waits for the rate limit, unless it is urgent")
    func rate() {
        var transfer = RecordTransfer<Copy>(limit: .rebalance)
        enqueue(1, as: .copy, in: &transfer)
        #expect(request(&transfer) == [1])
        answer(1, bytes: Self.bandwidth, in: &transfer)
        enqueue(2, as: .copy, in: &transfer)
        let urgent = Copy(number: 3, peer: peer, kind: .catchUp, isUrgent: true)
        transfer.enqueue(urgent, hasBegun: false, context)
        #expect(request(&transfer) == [3])
        #expect(transfer.resumeAt - context.now.instant == .milliseconds(995))
        advance(.milliseconds(995))
        #expect(request(&transfer) == [2])
        #expect(transfer.resumeAt == .distantFuture)
    }

    @Test("the pages of a recovery do not count against the rate limit of moves")
    func recovery() {
        var transfer = RecordTransfer<Copy>(limit: .rebalance)
        transfer.recordRequest(1, for: Copy(number: 1, peer: peer, kind: .recovery), context)
        answer(1, bytes: Self.bandwidth, in: &transfer)
        enqueue(2, as: .copy, in: &transfer)
        #expect(request(&transfer) == [2])
    }

    @Test("a late page limits all transfers from its peer, and starves none")
    func sharedWindow() {
        var moves = RecordTransfer<Copy>(limit: .rebalance)
        var repairs = RecordTransfer<Copy>(limit: .repair)
        deliverLatePage(of: .copy, in: &moves)
        enqueue(1, 2, as: .copy, in: &moves)
        enqueue(3, 4, as: .repair, in: &repairs)
        #expect(request(&moves) == [1])
        #expect(request(&repairs) == [3])
        repairs.cancel(context) { $0.number == 3 }
        #expect(request(&repairs) == [4])
        #expect(request(&moves) == [])
    }

    @Test("a slow peer continues one copy before the next, until prompt pages reopen its window")
    func slowPeer() throws {
        var transfer = RecordTransfer<Copy>(limit: .repair)
        deliverLatePage(of: .repair, in: &transfer)
        enqueue(1, 2, as: .repair, in: &transfer)
        for _ in 0..<4 {
            #expect(request(&transfer) == [1])
            let copy = try #require(answer(1, in: &transfer))
            transfer.enqueue(copy, hasBegun: true, context)
        }
        #expect(request(&transfer) == [1, 2])
    }

    @Test(
        "a page times out only when its link stops delivering",
        arguments: [TransferKind.repair, .copy])
    func slowLink(kind: TransferKind) {
        var transfer = RecordTransfer<Copy>(limit: .repair)
        enqueue(1, as: kind, in: &transfer)
        #expect(request(&transfer) == [1])
        advance(context.timeouts.operation * 2, isDelivering: true)
        #expect(transfer.takeOverdue(context) == nil)
        advance(context.timeouts.operation)
        #expect(transfer.takeOverdue(context)?.mayRepeat == false)
        #expect(transfer.count == 0)
    }

    @Test(
        "a lost page is requested again only if the request names its position",
        arguments: [(TransferKind.copy, true), (.repair, nil)] as [(TransferKind, Bool?)])
    func lostPage(kind: TransferKind, mayRepeat: Bool?) {
        var transfer = RecordTransfer<Copy>(limit: .repair)
        enqueue(1, as: kind, in: &transfer)
        #expect(request(&transfer) == [1])
        advance(context.timeouts.retry)
        #expect(transfer.takeOverdue(context) == nil)
        context.recordAnswer(from: peer, sentAt: context.now.instant)
        #expect(transfer.takeOverdue(context)?.mayRepeat == mayRepeat)
    }
}
