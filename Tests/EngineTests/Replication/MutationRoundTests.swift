import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Sets and deletes that run as rounds (W7)")
struct MutationRoundTests {
    private let cluster = ThreeNodeCluster()

    /// Sends the requests to the first node, each in its own session, and returns the responses.
    private func responses(to requests: [Request]) -> [Response] {
        let test = cluster.nodes[0]
        test.node.isBatching = true
        for (index, request) in requests.enumerated() {
            let id = RequestID(session: UInt64(100 + index), number: 1)
            test.node.handle(.request(request, id, deadline: nil), at: test.now)
        }
        test.node.endBatch()
        _ = cluster.exchange()
        return test.effects.compactMap {
            if case .reply(let response, _) = $0 { response } else { nil }
        }
    }

    @Test("the mutations of one round get rising versions, and the last one is stored (V2)")
    func receipts() throws {
        let requests: [Request] = [
            .set("k", value: [97], .bytes, .keep, .quorum), .delete("k", .quorum),
            .set("k", value: [98], .bytes, .keep, .quorum),
        ]
        var versions: [GrepvineVersion] = []
        for case .written(let receipt) in responses(to: requests) {
            versions.append(receipt.version)
        }
        try #require(versions.count == 3)
        #expect(Set(versions.map(\.clock)).count == 1, "they share a round")
        #expect(versions[0] < versions[1] && versions[1] < versions[2])
        let stored = cluster.nodes[1].node.store.find("k" as GrepvineKey)?.version
        #expect(stored == versions[2] && cluster.value(of: "k", at: 1) == "b")
    }

    @Test(
        "a delete is a round only if it reports whether the key existed (W7)",
        arguments: [true, false])
    func plainDelete(reportsExistence: Bool) throws {
        _ = responses(to: [.set("k", value: [97], .bytes, .never, .quorum)])
        _ = responses(to: [.delete("k", .quorum, reportsExistence: reportsExistence)])
        let stored = try #require(cluster.nodes[1].node.store.find("k" as GrepvineKey)?.record)
        #expect(stored.kind == .tombstone && stored.version.isReadModifyWrite == reportsExistence)
    }

    @Test("a client cannot send the internal form of a mutation", arguments: [false, true])
    func internalCommand(isBatched: Bool) throws {
        let set = AtomicCommand(Mutation(.set([1], .bytes), level: .quorum))
        let command = isBatched ? AtomicCommand(batching: [set, set]) : set
        let response = try #require(responses(to: [.atomic("k", command)]).first)
        #expect(cluster.value(of: "k", at: 1) == nil)
        let code: GrepvineError.Code? =
            if case .failure(let failure) = response { failure.code } else { nil }
        #expect(isBatched || code == .badRequest)
    }
}
