import GrepvineDistCore
import Testing

@testable import GrepvineGossip

@Suite("The choice between two processes with one node ID (S1)")
struct DuplicateDetectorTests {
    private static func claim(_ isEstablished: Bool, _ epoch: UInt64) -> DuplicateDetector.Claim {
        DuplicateDetector.Claim(
            isEstablished: isEstablished, firstBootEpoch: epoch, bootEpoch: epoch)
    }

    @Test(
        "exactly one of two processes yields",
        arguments: [
            (isOlderEstablished: false, isNewerEstablished: false, olderYields: false),
            (true, false, false), (false, true, true), (true, true, true),
        ])
    func oneYields(isOlderEstablished: Bool, isNewerEstablished: Bool, olderYields: Bool) {
        let older = Self.claim(isOlderEstablished, 1)
        let newer = Self.claim(isNewerEstablished, 2)
        #expect(older.yields(to: newer) == olderYields)
        #expect(newer.yields(to: older) == !olderYields)
    }

    @Test("probation starts at the first contact, or at the start of a standalone node")
    func probation() {
        var detector = DuplicateDetector(firstBootEpoch: 1)
        let end = Instant.start + DuplicateDetector.probation
        #expect(!detector.claim(bootEpoch: 1, standaloneSince: nil, now: end).isEstablished)
        #expect(detector.claim(bootEpoch: 1, standaloneSince: .start, now: end).isEstablished)
        detector.recordFirstContact(at: .start + .seconds(1))
        #expect(!detector.claim(bootEpoch: 1, standaloneSince: .start, now: end).isEstablished)
    }

    @Test("the boot epoch rises only if a peer follows a duplicate that this node has refused")
    func refusedDuplicate() {
        var detector = DuplicateDetector(firstBootEpoch: 1)
        detector.recordListing(under: 5)
        #expect(detector.bootEpochToExceed(own: 1) == nil)
        detector.refuse(5)
        #expect(detector.bootEpochToExceed(own: 1) == 5)
        #expect(detector.bootEpochToExceed(own: 6) == nil)
    }
}
