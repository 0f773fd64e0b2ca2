import Testing

@testable import GrepvineClient

@Suite("Pauses between attempts to connect")
struct BackoffTests {
    private static let seed = Address(host: "127.0.0.1", port: 1)

    /// The pauses after ten failures in a row.
    private static func pauses() throws -> [Duration] {
        let engine = try Dispatcher(ClientConfiguration(seeds: [seed]))
        let link = engine.link(to: seed)
        return (0..<10).map { _ -> Duration in
            engine.fail(link, Failure(.unavailable, "nobody is there"))
            return link.retryAt - engine.now
        }
    }

    @Test("pauses after failures grow up to a bound, and no two clients have the same")
    func jitter() throws {
        let pauses = try Self.pauses()
        #expect(pauses[0] >= .milliseconds(25) && pauses[0] <= .milliseconds(50))
        #expect(pauses[9] >= .milliseconds(500) && pauses[9] <= .seconds(1))
        #expect(try Self.pauses() != pauses)
    }
}
