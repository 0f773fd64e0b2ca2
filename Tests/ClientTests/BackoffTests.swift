import Testing

@testable import Grepvine

@Suite("Reconnect backoff")
struct BackoffTests {
    private static let seed = GrepvineAddress(host: "127.0.0.1", port: 1)

    /// Returns the retry delay after each of ten consecutive connection failures.
    private static func delays() throws -> [Duration] {
        let dispatcher = try ClientEventLoop(GrepvineClientConfiguration(seeds: [seed]))
        let link = dispatcher.link(to: seed)
        return (0..<10).map { _ -> Duration in
            dispatcher.fail(link, GrepvineError.notApplied(.unavailable, "nobody is there"))
            return link.retryAt - dispatcher.now
        }
    }

    @Test("reconnect delays grow up to a maximum and are jittered per client")
    func jitter() throws {
        let delays = try Self.delays()
        #expect(delays[0] >= .milliseconds(25) && delays[0] <= .milliseconds(50))
        #expect(delays[9] >= .milliseconds(500) && delays[9] <= .seconds(1))
        #expect(try Self.delays() != delays)
    }
}
