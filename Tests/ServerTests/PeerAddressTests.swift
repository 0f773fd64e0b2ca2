import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineServer

@Suite("Peers that move to another IP address")
struct PeerAddressTests {
    private static let name = GrepvineAddress(host: "b.example", port: 7946)
    private static let (old, new) = (socket("10.0.0.1", 7946), socket("10.0.0.2", 7946))

    private static func socket(_ host: String, _ port: UInt16) -> SocketAddress? {
        SocketAddress(GrepvineAddress(host: host, port: port))
    }

    @Test("gossip follows a changed DNS record, with one lookup at a time")
    func gossip() {
        var (cache, now) = (HostCache(), Instant.start)
        #expect(cache.route([1], to: Self.name, now: now) == (nil, true))
        #expect(cache.route([2], to: Self.name, now: now) == (nil, false))
        #expect(cache.finishLookup(of: Self.name, found: Self.old, now: now) == [2])
        #expect(cache.route([3], to: Self.name, now: now) == (Self.old, false))
        for found in [nil, Self.new] {
            now = now + HostCache.lookupInterval
            #expect(cache.route([4], to: Self.name, now: now) == (Self.old, true))
            #expect(cache.finishLookup(of: Self.name, found: found, now: now) == nil)
        }
        #expect(cache.route([5], to: Self.name, now: now) == (Self.new, false))
    }

    @Test("a link tries the name first, and then the address from which the peer has connected")
    func link() throws {
        let link = PeerLink(address: Self.name, deadline: .start)
        #expect([link.nextTarget(), link.nextTarget()] == [nil, nil])
        link.recordSource(try #require(Self.socket("10.0.0.2", 40_000)))
        #expect((0..<4).map { _ in link.nextTarget() } == [nil, Self.new, nil, Self.new])
    }

    @Test("a numeric address is neither looked up nor replaced")
    func numeric() throws {
        let address = GrepvineAddress(host: "10.0.0.1", port: 7946)
        var cache = HostCache()
        let link = PeerLink(address: address, deadline: .start)
        #expect(cache.route([1], to: address, now: .start) == (Self.old, false))
        link.recordSource(try #require(Self.new))
        #expect([link.nextTarget(), link.nextTarget()] == [Self.old, Self.old])
    }
}
