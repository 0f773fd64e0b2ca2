import Glibc
import GrepvineDistCore
import GrepvineTransport
import Testing

/// Behaviour that epoll and poll must share. `make portable-test` runs these tests on poll.
@Suite("Poller and wakeup")
struct PollerTests {
    private func tokens(_ poller: borrowing Poller) throws -> [UInt64] {
        var tokens: [UInt64] = []
        for index in 0..<(try poller.wait(timeout: .zero)) { tokens.append(poller[index].token) }
        return tokens.sorted()
    }

    private func signalled(_ count: Int, in poller: borrowing Poller) throws -> [Wakeup] {
        let wakeups = try (0..<count).map { _ in try Wakeup() }
        for (token, wakeup) in wakeups.enumerated() {
            try poller.add(wakeup.descriptor, token: UInt64(token), interest: .read)
            wakeup.signal()
        }
        return wakeups
    }

    @Test("every ready descriptor gets its turn when more are ready than one wait returns")
    func fairness() throws {
        let poller = try Poller(capacity: 4)
        let wakeups = try signalled(20, in: poller)
        defer { withExtendedLifetime(wakeups) {} }
        var seen: [UInt64] = []
        for _ in 0..<5 { seen += try tokens(poller) }
        #expect(seen.sorted() == Array(0..<20))
    }

    @Test("removing or modifying one descriptor leaves the tokens of the others")
    func changes() throws {
        let poller = try Poller()
        let wakeups = try signalled(4, in: poller)
        defer { withExtendedLifetime(wakeups) {} }
        try poller.remove(wakeups[0].descriptor)
        try poller.modify(wakeups[3].descriptor, token: 30, interest: .read)
        try poller.modify(wakeups[1].descriptor, token: 1, interest: [])
        #expect(try tokens(poller) == [2, 30])
        #expect(throws: SocketError.self) { try poller.remove(wakeups[0].descriptor) }
        #expect(throws: SocketError.self) {
            try poller.modify(wakeups[0].descriptor, token: 0, interest: .read)
        }
    }

    @Test("a wakeup is readable from any number of signals until it is cleared")
    func wakeup() throws {
        let poller = try Poller()
        let wakeup = try signalled(1, in: poller)[0]
        for _ in 0..<3 {
            for _ in 0..<100 { wakeup.signal() }
            #expect(try tokens(poller) == [0])
            #expect(try tokens(poller) == [0])
            wakeup.clear()
            wakeup.clear()
            #expect(try tokens(poller) == [])
        }
    }

    @Test("sockets and wakeups are non-blocking and are not inherited by child processes")
    func descriptorFlags() throws {
        let pair = try Loopback()
        let wakeup = try Wakeup()
        defer { withExtendedLifetime((pair, wakeup)) {} }
        for descriptor in [pair.client.descriptor, pair.server.descriptor, wakeup.descriptor] {
            #expect(fcntl(descriptor, F_GETFL) & O_NONBLOCK != 0)
            #expect(fcntl(descriptor, F_GETFD) == FD_CLOEXEC)
        }
    }

    @Test("sending on a socket that is shut down fails without raising SIGPIPE")
    func brokenPipe() throws {
        let pair = try Loopback()
        // A blocked signal stays pending even if another test has made the process ignore it.
        var blocked = sigset_t()
        var previous = sigset_t()
        var pending = sigset_t()
        sigaddset(&blocked, SIGPIPE)
        pthread_sigmask(SIG_BLOCK, &blocked, &previous)
        defer { pthread_sigmask(SIG_SETMASK, &previous, nil) }
        pair.client.finishSending()
        pair.client.output.append("late")
        #expect(pair.client.flush() == .failed(EPIPE))
        sigpending(&pending)
        #expect(sigismember(&pending, SIGPIPE) == 0)
    }
}
