import GrepvineDistCore
import TestSupport
import Testing

@Suite("The choice of a node for a client's call")
struct NodeCandidateTests {
    private static func node(
        _ connection: NodeCandidate.Connection, isOwner: Bool = false, isSilent: Bool = false,
        isStaying: Bool = true
    ) -> NodeCandidate {
        var health = LinkHealth()
        health.isUnresponsive = isSilent
        return NodeCandidate(connection, health, isOwner: isOwner, isStaying: isStaying)
    }

    @Test("healthy owners come first, and any healthy node comes before a silent owner")
    func order() {
        var random = SeededGenerator(testSeed: 1)
        var nodes = [
            Self.node(.backingOff(until: .distantFuture), isOwner: true),
            Self.node(.backingOff(until: .start)),
            Self.node(.available, isOwner: true, isSilent: true),
            Self.node(.ready, isOwner: true, isSilent: true),
            Self.node(.ready, isStaying: false), Self.node(.available), Self.node(.ready),
            Self.node(.available, isOwner: true),
            Self.node(.ready, isOwner: true, isStaying: false), Self.node(.ready, isOwner: true),
        ]
        while !nodes.isEmpty {
            #expect(NodeCandidate.choose(from: nodes, using: &random) == nodes.count - 1)
            nodes.removeLast()
        }
    }
}
