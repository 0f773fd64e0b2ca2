import GrepvineDistCore
import GrepvineGossip
import TestSupport
import Testing

@Suite("Encrypted datagrams and replay protection")
struct EncryptionTests {
    private static let envelope = GossipDatagramFraming(cluster: "garden", isEncrypted: true)

    @Test("a datagram reserves space for key ID, nonce and tag before encryption (S6)")
    func layout() throws {
        for count in [0, 1, 1300] {
            let body = (0..<count).map { UInt8(truncatingIfNeeded: $0 + 1) }
            let frame = Self.envelope.wrap(body)
            #expect(frame.count == count + Self.envelope.overhead)
            #expect(GossipDatagramFraming.format(of: frame[...]) == .encrypted)
            let layout = try #require(EncryptedDatagramLayout(frame))
            #expect(layout.cluster == "garden")
            #expect(layout.key == KeyID(rawValue: 0))
            #expect(layout.nonce == GossipNonce(0))
            #expect(Array(frame[layout.bodyStart..<layout.bodyStart + layout.bodySize]) == body)
            #expect(frame.suffix(16) == [UInt8](repeating: 0, count: 16)[...])
        }
    }

    @Test("a truncated, unencrypted or malformed datagram has no encrypted layout")
    func prefixes() {
        let frame = Self.envelope.wrap([1, 2, 3])
        for count in 0..<frame.count - 3 {
            #expect(EncryptedDatagramLayout(Array(frame[..<count])) == nil)
        }
        #expect(
            EncryptedDatagramLayout(
                GossipDatagramFraming(cluster: "garden").wrap([UInt8](repeating: 1, count: 99)))
                == nil)
        var long = frame
        long[5] = UInt8(GossipLimit.maxClusterNameLength + 1)
        #expect(EncryptedDatagramLayout(long + long) == nil)
    }

    @Test("a node without encryption treats an encrypted datagram as corrupt")
    func unencryptedReceiver() {
        let frame = Self.envelope.wrap([UInt8](repeating: 1, count: 99))
        #expect(GossipDatagramFraming(cluster: "garden").unwrap(frame[...]) == .corrupt)
    }

    @Test("a rejection notice round-trips, and a truncated or corrupted one is rejected")
    func notices() {
        for reason in RejectionNotice.Reason.allCases {
            let notice = RejectionNotice(cluster: "garden", reason: reason)
            let bytes = notice.encoded
            #expect(RejectionNotice(bytes[...]) == notice)
            for count in bytes.indices { #expect(RejectionNotice(bytes[..<count]) == nil) }
            for index in bytes.indices {
                var corrupted = bytes
                corrupted[index] ^= 0x20
                #expect(RejectionNotice(corrupted[...]) == nil)
            }
        }
    }

    @Test("a nonce carries from its low to its high part and is limited to 96 bits")
    func nonces() {
        let last = GossipNonce(high: 1, low: .max)
        #expect(GossipNonce(last.rawValue + 1) == GossipNonce(high: 2, low: 0))
        #expect(GossipNonce(.max) == GossipNonce(high: .max, low: .max))
        #expect(last.bytes == [UInt8](repeating: 255, count: 8) + [1, 0, 0, 0])
    }

    @Test("a replay window accepts each nonce once, in any order within its size (S6)")
    func window() {
        var generator = SeededGenerator(testSeed: 5)
        for _ in 0..<20 {
            let base = UInt128(generator.next()) << 31
            var window = ReplayWindow(bootEpoch: 3, first: GossipNonce(base))
            var seen: Set<UInt128> = [base]
            var newest = base
            for _ in 0..<3000 {
                let wide = Int.random(in: 0..<50, using: &generator) == 0
                let step = Int.random(in: 0...(wide ? 3000 : 40), using: &generator)
                let number =
                    newest + UInt128(step) - UInt128(Int.random(in: 0...1400, using: &generator))
                let isFresh =
                    number > newest
                    || newest - number < UInt128(ReplayWindow.size) && !seen.contains(number)
                let verdict = window.admit(bootEpoch: 3, GossipNonce(number))
                #expect(verdict == (isFresh ? .fresh : .replayed))
                if isFresh { seen.insert(number) }
                newest = max(newest, number)
            }
        }
    }

    @Test("a higher boot epoch resets the window, and previous boots are rejected (S1)")
    func newBootEpoch() {
        var window = ReplayWindow(bootEpoch: 3, first: GossipNonce(1000))
        #expect(window.admit(bootEpoch: 4, GossipNonce(7)) == .fresh)
        #expect(window.admit(bootEpoch: 3, GossipNonce(1001)) == .previousBoot)
        #expect(window.admit(bootEpoch: 4, GossipNonce(7)) == .replayed)
        #expect(window.admit(bootEpoch: 4, GossipNonce(6)) == .fresh)
    }

    @Test("a full replay guard evicts the least recently seen sender (W6)")
    func capacity() {
        var windows = ReplayGuard(capacity: 3)
        func sender(_ number: UInt64) -> MemberIdentity {
            MemberIdentity(id: NodeID(high: 0, low: number), bootEpoch: 1)
        }
        for number in UInt64(1)...3 {
            #expect(windows.admit(sender(number), in: NodeID.none, GossipNonce(1)) == .fresh)
        }
        #expect(windows.admit(sender(1), in: NodeID.none, GossipNonce(2)) == .fresh)
        // A replayed datagram does not refresh its sender's entry.
        #expect(windows.admit(sender(2), in: NodeID.none, GossipNonce(1)) == .replayed)
        #expect(windows.admit(sender(4), in: NodeID.none, GossipNonce(1)) == .fresh)
        #expect(windows.count == 3)
        #expect(windows.admit(sender(1), in: NodeID.none, GossipNonce(2)) == .replayed)
        #expect(windows.admit(sender(3), in: NodeID.none, GossipNonce(1)) == .replayed)
        #expect(windows.admit(sender(2), in: NodeID.none, GossipNonce(1)) == .fresh)
    }
}
