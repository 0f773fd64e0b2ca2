import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Pacing of record transfers")
struct TransferPacerTests {
    private static let page = 1 << 20

    /// The time until the pacer allows the next request.
    private static func delay(_ pacer: TransferPacer, _ test: TestNode) -> Duration {
        pacer.readyAt(test.node.context) - test.now.instant
    }

    private static func transfer(
        _ bytes: Int, _ pacer: inout TransferPacer, _ test: TestNode, isSourceBusy: Bool = false
    ) {
        let charged = pacer.recordRequest(test.node.context)
        pacer.recordReply(
            bytes: bytes, charged: charged, isSourceBusy: isSourceBusy, test.node.context)
    }

    @Test(
        "a transfer keeps to the bandwidth, and to a lower rate while either side serves clients",
        arguments: [
            (mebibytes: 128, busy: "neither", milliseconds: 495), (128, "receiver", 1000),
            (128, "source", 1000), (32, "receiver", 2000), (32, "neither", 1995),
        ])
    func rate(mebibytes: Int, busy: String, milliseconds: Int) {
        let test = TestNode { $0.rebalance.bandwidth = mebibytes << 20 }
        test.node.context.measureLoad(lastServed: busy == "receiver" ? test.now.instant : nil)
        var pacer = TransferPacer(limit: .rebalance)
        for _ in 0..<64 { Self.transfer(Self.page, &pacer, test, isSourceBusy: busy == "source") }
        #expect(Self.delay(pacer, test) == .milliseconds(milliseconds))
    }

    @Test(
        "repair keeps to its own bandwidth, but one record delays it by at most a minute",
        arguments: [(pages: 10, bytes: 500, seconds: 5), (2, 1 << 20, 120)])
    func repairRate(pages: Int, bytes: Int, seconds: Int) {
        let test = TestNode { $0.repair.bandwidth = 1000 }
        test.node.context.measureLoad(lastServed: test.now.instant)
        var pacer = TransferPacer(limit: .repair)
        for _ in 0..<pages { Self.transfer(bytes, &pacer, test) }
        #expect(Self.delay(pacer, test) == .seconds(seconds))
    }

    @Test("a request is charged like the previous page, and refunded if its reply is smaller")
    func estimate() {
        let test = TestNode { $0.rebalance.bandwidth = Self.page }
        test.node.context.measureLoad(lastServed: test.now.instant)
        var pacer = TransferPacer(limit: .rebalance)
        Self.transfer(Self.page, &pacer, test)
        let charged = pacer.recordRequest(test.node.context)
        #expect(charged == Self.page && Self.delay(pacer, test) == .seconds(2))
        pacer.recordReply(
            bytes: Self.page / 2, charged: charged, isSourceBusy: false, test.node.context)
        #expect(Self.delay(pacer, test) == .milliseconds(1500))
    }

    @Test("a pause earns no credit, and ends the effect of a busy source")
    func pause() {
        let test = TestNode { $0.rebalance.bandwidth = 100 * Self.page }
        var pacer = TransferPacer(limit: .rebalance)
        Self.transfer(Self.page, &pacer, test, isSourceBusy: true)
        test.advance(.seconds(2))
        Self.transfer(Self.page, &pacer, test)
        #expect(Self.delay(pacer, test) == .milliseconds(5))
    }
}
