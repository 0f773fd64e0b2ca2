import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineServer

@Suite("The addresses of a peer")
struct PeerAddressTests {
    private let name = GrepvineAddress(host: "b.example", port: 7946)
    private let old: SocketAddress
    private let new: SocketAddress
    private let ipv6: SocketAddress
    /// The source of a connection from the new address.
    private let source: SocketAddress

    init() throws {
        func socket(_ host: String, _ port: UInt16 = 7946) throws -> SocketAddress {
            try #require(SocketAddress(GrepvineAddress(host: host, port: port)))
        }
        old = try socket("10.0.0.1")
        new = try socket("10.0.0.2")
        ipv6 = try socket("fd00::1")
        source = try socket("10.0.0.2", 40_000)
    }

    @Test("the address that has worked comes first, then the source, and then the DNS records")
    func order() {
        var book = AddressBook()
        _ = book.finishLookup(of: name, found: [ipv6, old], now: .start)
        #expect(book.addresses(of: name) == [ipv6, old])
        book.recordSource(source, of: name)
        #expect(book.addresses(of: name) == [new, ipv6, old])
        book.recordSuccess(old, of: name)
        #expect(book.addresses(of: name) == [old, new, ipv6])
    }

    @Test("a failed lookup forgets no address, and a new record replaces the old one")
    func outage() {
        var book = AddressBook()
        _ = book.finishLookup(of: name, found: [old], now: .start)
        _ = book.finishLookup(of: name, found: [], now: .start)
        #expect(book.addresses(of: name) == [old])
        _ = book.finishLookup(of: name, found: [new], now: .start)
        #expect(book.addresses(of: name) == [new])
    }

    @Test("a name has one lookup at a time, for which the latest datagram waits")
    func lookups() {
        var book = AddressBook()
        #expect((0..<2).map { _ in book.beginLookup(of: name, now: .start) } == [true, false])
        #expect([1, 2].compactMap { book.route([$0], to: name, allowsIPv6: true) } == [])
        #expect(book.finishLookup(of: name, found: [old], now: .start) == [2])
        let times = [Instant.start, .start + AddressBook.lookupInterval]
        #expect(times.map { book.beginLookup(of: name, now: $0) } == [false, true])
    }

    @Test("datagrams go in turn to the addresses that the socket can reach")
    func gossip() {
        var book = AddressBook()
        _ = book.finishLookup(of: name, found: [ipv6, old, new], now: .start)
        #expect(
            (0..<4).map { _ in book.route([], to: name, allowsIPv6: false) } == [
                old, new, old, new,
            ])
        let targets = (0..<3).map { _ in book.route([], to: name, allowsIPv6: true) }
        #expect(Set(targets) == [ipv6, old, new])
    }

    @Test("a link backs off only after all addresses have failed")
    func link() {
        let link = PeerLink(address: name, deadline: .start)
        let addresses = [ipv6, old]
        #expect(link.takeTarget(from: addresses) == ipv6)
        link.recordFailure(addresses: addresses, now: .start)
        #expect(link.deadline == .start)
        #expect(link.takeTarget(from: addresses) == old)
        link.recordFailure(addresses: addresses, now: .start)
        #expect(link.deadline > .start)
        #expect(link.takeTarget(from: addresses) == ipv6)
    }

    @Test("a numeric address is neither looked up nor replaced")
    func numeric() {
        var book = AddressBook()
        book.recordSource(source, of: old.address)
        #expect(book.addresses(of: old.address) == [old])
        #expect(book.beginLookup(of: old.address, now: .start) == false)
        #expect(book.route([1], to: old.address, allowsIPv6: false) == old)
    }
}
