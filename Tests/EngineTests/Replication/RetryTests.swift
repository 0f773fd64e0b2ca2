import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Retrying an indefinite write under its original version (W4)")
struct RetryTests {
    private let test = TestNode()
    private var version: GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 77)
    }

    private func send(_ request: Request) -> Response? {
        test.node.effects = []
        let id = RequestID(session: 3, number: 4)
        test.node.handle(.request(request, id, deadline: nil), at: test.now)
        for case .reply(let response, id) in test.node.effects { return response }
        return nil
    }

    private func set(
        _ value: [UInt8], _ expiration: GrepvineExpiration = .never, retrying: GrepvineVersion?
    ) -> Response? {
        send(.set("k", value: value, .bytes, expiration, .quorum, retrying: retrying))
    }

    private func failureIn(_ response: Response?) -> GrepvineError? {
        if case .failure(let failure)? = response { failure } else { nil }
    }

    private func stored() -> (value: [UInt8], version: GrepvineVersion)? {
        guard case .entry(let entry?)? = send(.get("k", .quorum)) else { return nil }
        return (entry.value, entry.version)
    }

    /// Counter-example: A and B store the value 1, but the reply to the client is lost. Another
    /// client reads 1 and sets the key to 2. A retry under a new version would bring 1 back, so one
    /// `SET` would take effect twice.
    @Test("a retried write is idempotent and keeps its version")
    func isIdempotent() {
        for _ in 0..<3 {
            guard case .written(let receipt)? = set([1], retrying: version) else {
                Issue.record("not written")
                return
            }
            #expect(receipt.version == version)
            #expect(receipt.acks == 1)
            #expect(stored()?.version == version)
        }
        #expect(test.metrics.versionsReused == 0)
    }

    @Test("a TTL counts from the version's timestamp, so retries write the same record (V2)")
    func ttl() throws {
        _ = set([1], .after(.seconds(60)), retrying: version)
        test.advance(.seconds(20))
        guard case .written? = set([1], .after(.seconds(60)), retrying: version),
            case .entry(let entry?)? = send(.get("k", .quorum))
        else {
            Issue.record("\(test.effects)")
            return
        }
        #expect(entry.expiry == TestNode.start + .seconds(60))
        #expect(test.metrics.versionsReused == 0)
        _ = send(.expire("k", .after(.seconds(5)), nil))
        guard case .entry(let sooner?)? = send(.get("k", .quorum)) else {
            Issue.record("\(test.effects)")
            return
        }
        #expect(sooner.expiry == test.now.wall + .seconds(5))
    }

    @Test("a write that gets a later version has its expiry moved accordingly (W2)")
    func ttlAfterNewVersion() {
        // The stored record comes from a clock that is slightly ahead.
        let ahead = GrepvineVersion(
            clock: HybridTimestamp(TestNode.start + .milliseconds(400)), origin: 9)
        let record = Record(key: "k", version: ahead, value: [1])
        _ = test.node.withReplica { $0.mergeEncoded(record.encoded(), expected: nil, $1) }
        _ = set([2], .after(.seconds(5)), retrying: nil)
        guard case .entry(let entry?)? = send(.get("k", .quorum)) else {
            Issue.record("\(test.effects)")
            return
        }
        #expect(entry.version > ahead && entry.value == [2])
        #expect(entry.expiry == entry.version.clock.wall + .seconds(5))
    }

    @Test("a TTL counts from the current time when the hybrid clock is far ahead")
    func timestampsAhead() {
        test.node.context.clock.advance(HybridTimestamp(TestNode.start + .seconds(3600)))
        _ = set([1], .after(.seconds(60)), retrying: nil)
        guard case .entry(let entry?)? = send(.get("k", .quorum)) else {
            Issue.record("\(test.effects)")
            return
        }
        #expect(entry.version.clock.wall > TestNode.start + .seconds(3000))
        #expect(entry.expiry == TestNode.start + .seconds(60))
    }

    @Test("a retry does not overwrite a newer value and fails with an indefinite conflict")
    func isNotWrittenOver() throws {
        _ = set([1], retrying: version)
        test.advance(.seconds(1))
        _ = set([2], retrying: nil)
        let failure = try #require(failureIn(set([1], retrying: version)))
        #expect(failure.code == .conflict)
        #expect(!failure.isDefinite)
        #expect(stored()?.value == [2])
        let deletion = try #require(failureIn(send(.delete("k", .quorum, retrying: version))))
        #expect(deletion.code == .conflict)
        #expect(stored()?.value == [2])
    }

    @Test("a retried delete writes its tombstone even if the key is absent")
    func deletesAgain() {
        for _ in 0..<2 {
            guard case .written(let receipt)? = send(.delete("k", .quorum, retrying: version))
            else {
                Issue.record("not deleted")
                return
            }
            #expect(receipt.version == version)
        }
        #expect(stored() == nil)
        // The tombstone supersedes older versions.
        let older = GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 1)
        #expect(failureIn(set([1], retrying: older))?.code == .conflict)
    }

    @Test("a different value under the same version is rejected and counted (V2)")
    func rejectsOtherValue() throws {
        _ = set([1], retrying: version)
        let failure = try #require(failureIn(set([2], retrying: version)))
        #expect(failure.code == .badRequest)
        #expect(failure.message.contains("differs from the first attempt"))
        #expect(stored()?.value == [1])
        #expect(test.metrics.versionsReused == 1)
    }

    @Test("a retry with a future version or KEEPTTL is rejected and nothing is written")
    func rejections() throws {
        let ahead = GrepvineVersion(
            clock: HybridTimestamp(TestNode.start + .seconds(60)), origin: 7)
        for response in [set([1], retrying: ahead), set([1], .keep, retrying: version)] {
            #expect(try #require(failureIn(response)).code == .badRequest)
            #expect(stored() == nil)
        }
    }
}
