import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore

@Suite struct RequestOriginTests {
    @Test("a reply reaches only the component that sent the request")
    func routing() {
        for origin in RequestOrigin.allCases where origin != .client {
            var replies = ComponentReplies()
            replies.add(nil, to: RequestID(origin, number: 7))
            let recipients = RequestOrigin.allCases.filter { replies.hasReplies(for: $0) }
            let numbers = replies.take(for: origin).map(\.number)
            #expect(recipients == [origin])
            #expect(numbers == [7])
            #expect(!replies.hasReplies(for: origin))
        }
    }

    @Test("all other sessions belong to clients")
    func clients() {
        let sessions: [UInt64] = [0, 1, 233, UInt64.max - 25, UInt64.max - 21, UInt64.max]
        for session in sessions { #expect(RequestOrigin(session: session) == .client) }
    }
}
