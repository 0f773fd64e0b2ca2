import Testing

@testable import GrepvineDistCore

@Suite("Reads of witnesses")
struct WitnessReadTests {
    private static let record = Record(key: "k", version: version(4), value: [4])
    private static let value = ReplicaReadReply(record, at: .init(milliseconds: 0))
    private static let header = Record(key: "k", version: version(4), witness: Witness(length: 1))
    private static let witness = ReplicaReadReply(
        version: version(4), state: .witness, record: header)
    private static let evicted = ReplicaReadReply.evicted(upTo: version(4).clock)

    private static func request(_ owner: Int, value: Bool = true) -> ReadCoordinator.ReplicaRequest
    {
        ReadCoordinator.ReplicaRequest(owner: node(owner), wantsValue: value)
    }

    /// Returns a read at QUORUM that has found two witnesses, and has asked the third owner.
    private static func awaitingHolder() -> ReadCoordinator {
        var read = ReadCoordinator(owners: nodes(3), level: .quorum)
        _ = read.start()
        #expect(read.receive(witness, from: node(0)) == .wait)
        #expect(!read.awaitsHolder)
        #expect(read.receive(witness, from: node(1)) == .send([request(2)]))
        #expect(read.awaitsHolder)
        return read
    }

    @Test("a witness confirms the holder's value without a repair (E3)")
    func confirms() {
        var read = ReadCoordinator(owners: nodes(3), level: .quorum)
        _ = read.start()
        #expect(read.receive(Self.witness, from: node(1)) == .wait)
        #expect(read.receive(Self.value, from: node(0)) == .finish(.value(Self.record)))
        #expect(read.backgroundRepairs == nil)
    }

    @Test("a quorum of witnesses takes the value from another owner")
    func findsHolder() {
        var read = Self.awaitingHolder()
        #expect(read.receive(Self.value, from: node(2)) == .finish(.value(Self.record)))
    }

    @Test("an owner that demotes the value after it has reported the version is passed over")
    func demotedMeanwhile() {
        var read = ReadCoordinator(owners: nodes(3), level: .quorum)
        _ = read.start()
        _ = read.receive(Self.witness, from: node(0))
        let version = ReplicaReadReply(version: version(4), state: .value)
        #expect(read.receive(version, from: node(1)) == .send([Self.request(1)]))
        #expect(read.receive(Self.witness, from: node(1)) == .send([Self.request(2)]))
    }

    @Test("a read returns the witness if the holder cannot be reached (E6)")
    func silentHolder() {
        var read = Self.awaitingHolder()
        #expect(read.receiveFailure(.unreachable, from: node(2)) == .finish(.witness(Self.header)))
    }

    @Test("a value is lost only if the holder has its witness too (E6)")
    func lostValue() {
        var read = Self.awaitingHolder()
        #expect(
            read.receive(Self.witness, from: node(2)) == .finish(.evicted(Self.evicted.version)))
    }

    @Test("a read of one replica does not take its witness for a lost value (E6)")
    func singleReplica() {
        var read = ReadCoordinator(owners: nodes(1), level: .one)
        _ = read.start()
        #expect(read.receive(Self.witness, from: node(0)) == .finish(.witness(Self.header)))
    }

    @Test("a quorum has a witness before a read returns it (R2)")
    func repair() {
        var read = ReadCoordinator(owners: nodes(3), level: .quorum)
        _ = read.start()
        _ = read.receive(Self.witness, from: node(0))
        _ = read.receive(.absent(), from: node(1))
        #expect(
            read.receiveFailure(.unreachable, from: node(2))
                == .readRepair(Self.witness, to: [node(1)]))
        #expect(
            read.repairCompleted(version(4), on: node(1), .held) == .finish(.witness(Self.header)))
    }

    @Test("the holder's older value is not returned in place of a witness")
    func staleHolder() {
        var read = Self.awaitingHolder()
        let old = Record(key: "k", version: version(3), value: [3])
        let step = read.receive(ReplicaReadReply(old, at: .init(milliseconds: 0)), from: node(2))
        #expect(step == .finish(.witness(Self.header)))
    }

    @Test(
        "a holder that refuses the read does not lose its value",
        arguments: [ReadCoordinator.ReplicaFailure.refused(.conflict), .overloaded])
    func refusal(_ failure: ReadCoordinator.ReplicaFailure) {
        var read = Self.awaitingHolder()
        guard case .finish(.failed) = read.receiveFailure(failure, from: node(2)) else {
            Issue.record("the read has not failed")
            return
        }
    }

    @Test("a read at ONE asks all owners for the value")
    func levelOne() {
        var read = ReadCoordinator(owners: nodes(3), level: .one)
        _ = read.start()
        #expect(
            read.receive(Self.witness, from: node(0)) == .send([Self.request(1), Self.request(2)]))
        #expect(read.receive(Self.witness, from: node(1)) == .wait)
        #expect(
            read.receiveFailure(.unreachable, from: node(2)) == .finish(.witness(Self.header)))
    }
}
