import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineSimulation

/// `compare-traces.sh` proves nothing about a reply that the hash does not cover.
@Suite("The trace of a simulation")
struct TraceTests {
    private func hash(after reply: (Simulator) throws -> Void) rethrows -> UInt64 {
        let simulator = Simulator(.scripted(nodes: 1), options: SimulationOptions()) {
            Issue.record("\($0)")
        }
        simulator.start(0)
        try reply(simulator)
        return simulator.trace.hash
    }

    @Test("it changes with the type or the text of a reply to a Redis client")
    func redisReplies() throws {
        let replies = ["+OK", "+OK", "$2\r\nOK", "-ERR one", "-ERR two"]
        let hashes = try replies.map { reply in
            try hash { simulator in
                let session = try #require(
                    simulator.openRedisSession(client: 0, at: simulator.machines[0]))
                simulator.drive(0) { _, _ in session.output.append(Array("\(reply)\r\n".utf8)) }
            }
        }
        #expect(hashes[0] == hashes[1] && Set(hashes).count == 4)
    }

    @Test("it changes with the type or the text of a node's response")
    func responses() {
        let responses: [Response] = [
            .atomic(.ok, .zero), .atomic(.ok, .zero), .atomic(.text("OK"), .zero),
            .failure(.notApplied(.conflict, "one")), .failure(.notApplied(.conflict, "two")),
        ]
        let request = RequestID(session: DeploymentRun.session, number: 1)
        let hashes = responses.map { response in
            hash { $0.drive(0) { node, _ in node.context.perform(.reply(response, request)) } }
        }
        #expect(hashes[0] == hashes[1] && Set(hashes).count == 4)
    }
}
