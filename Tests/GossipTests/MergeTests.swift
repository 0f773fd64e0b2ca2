import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineGossip

@Suite("Merging membership updates")
struct MergeTests {
    static func state(
        _ boot: UInt64, _ incarnation: UInt64, _ liveness: MemberStatus.Liveness
    ) -> MemberState {
        MemberState(bootEpoch: boot, incarnation: incarnation, liveness: liveness)
    }

    /// Member states in ascending order of precedence.
    static let ascending: [MemberState] = [
        state(1, 0, .alive), state(1, 0, .suspect), state(1, 0, .dead),
        state(1, 0, .left), state(1, 1, .alive), state(1, 1, .suspect),
        state(1, 9, .left), state(2, 0, .alive), state(2, 0, .dead),
        state(3, 0, .suspect),
    ]

    @Test("states order by boot epoch, incarnation, then alive < suspect < dead < left (S1)")
    func order() {
        for (low, left) in Self.ascending.enumerated() {
            for (high, right) in Self.ascending.enumerated() {
                #expect((left < right) == (low < high))
                #expect((left == right) == (low == high))
            }
        }
    }

    static func update(_ state: MemberState, metadata version: UInt64? = nil) -> MembershipUpdate {
        var metadata = MemberMetadata()
        metadata.topologyEpoch = state.bootEpoch * 100 + (version ?? 0)
        return MembershipUpdate(
            id: NodeID(high: 0, low: 1), name: "life\(state.bootEpoch)",
            address: GrepvineAddress(host: "h", port: UInt16(state.bootEpoch)), state: state,
            versionedMetadata: version.map { VersionedMetadata(version: $0, metadata: metadata) })
    }

    static func peer(_ update: MembershipUpdate) -> MemberRecord {
        MemberRecord(update, now: .start, retry: RetrySchedule(next: .start, delay: .zero))
    }

    /// Counter-example: A suspects C, and C refutes that. B gets the refutation first, and the
    /// suspicion afterwards. If the last update to arrive won, B would suspect C again, and could
    /// declare it dead.
    @Test("updates merge to the same state in every order of arrival", arguments: 0..<200)
    func everyOrder(_ seed: UInt64) {
        var generator = SeededGenerator(testSeed: seed)
        // Each boot has its own metadata. Every state appears once with metadata and once without.
        let updates = Self.ascending.flatMap { state in
            [Self.update(state), Self.update(state, metadata: 1 + state.incarnation)]
        }
        let shuffled = updates.shuffled(using: &generator)
        var merged = Self.peer(shuffled[0])
        for update in shuffled { _ = merged.merge(update) }
        #expect(merged.state == Self.ascending.last)
        #expect(merged.name == "life3")
        #expect(merged.address.port == 3)
        #expect(merged.versionedMetadata.version == 1)
        #expect(merged.versionedMetadata.metadata.topologyEpoch == 301)
    }

    struct Case: Sendable {
        let from: MemberState
        let to: MemberState
        let event: MemberEvent.Kind?
        let changesState: Bool
    }

    static let cases = [
        Case(from: state(1, 0, .alive), to: state(1, 0, .alive), event: nil, changesState: false),
        Case(from: state(1, 0, .alive), to: state(1, 1, .alive), event: nil, changesState: true),
        Case(
            from: state(1, 0, .alive), to: state(1, 0, .suspect), event: .suspected,
            changesState: true),
        Case(
            from: state(1, 0, .suspect), to: state(1, 1, .suspect), event: nil, changesState: true),
        Case(
            from: state(1, 0, .suspect), to: state(1, 1, .alive), event: .recovered,
            changesState: true),
        Case(from: state(1, 0, .suspect), to: state(1, 0, .dead), event: .died, changesState: true),
        Case(from: state(1, 0, .dead), to: state(1, 0, .alive), event: nil, changesState: false),
        Case(
            from: state(1, 0, .dead), to: state(1, 1, .alive), event: .recovered,
            changesState: true),
        Case(from: state(1, 0, .left), to: state(1, 0, .dead), event: nil, changesState: false),
        Case(
            from: state(1, 5, .left), to: state(2, 0, .alive), event: .restarted,
            changesState: true),
        Case(from: state(0, 0, .dead), to: state(2, 0, .alive), event: .joined, changesState: true),
        Case(from: state(2, 0, .alive), to: state(1, 9, .left), event: nil, changesState: false),
        Case(from: state(1, 0, .alive), to: state(2, 0, .dead), event: .died, changesState: true),
    ]

    @Test("each state transition produces the matching event", arguments: cases)
    func transitions(_ row: Case) {
        var peer = Self.peer(Self.update(row.from))
        let merge = peer.merge(Self.update(row.to))
        #expect(merge.event == row.event)
        #expect(merge.stateChanged == row.changesState)
        #expect(peer.state == max(row.from, row.to))
    }

    @Test("metadata from a previous boot is ignored")
    func oldMetadata() {
        var peer = Self.peer(Self.update(Self.state(2, 0, .alive), metadata: 1))
        #expect(peer.merge(Self.update(Self.state(1, 0, .alive), metadata: 50)).isEmpty)
        #expect(peer.versionedMetadata.metadata.topologyEpoch == 201)
    }

    @Test("inserting or removing a member raises the revision, so timers are recomputed")
    func revision() {
        func peer(_ index: UInt64, _ liveness: MemberStatus.Liveness) -> MemberRecord {
            var update = Self.update(Self.state(1, 0, liveness), metadata: 1)
            update.id = NodeID(high: index, low: 0)
            return Self.peer(update)
        }
        var table = MemberTable()
        var revisions = [table.revision]
        for liveness in [.alive, .suspect, .alive] as [MemberStatus.Liveness] {
            table.insert(peer(UInt64(revisions.count), liveness))
            revisions.append(table.revision)
        }
        for _ in 0..<3 {
            table.remove(at: 0)
            revisions.append(table.revision)
        }
        #expect(zip(revisions, revisions.dropFirst()).allSatisfy(<))
    }

    @Test("the member table's digest depends on its contents, not on the order of updates")
    func digest() {
        var forward = MemberTable()
        var backward = MemberTable()
        func peer(_ index: Int) -> MemberRecord {
            var update = Self.update(Self.state(1, UInt64(index), .alive), metadata: 1)
            update.id = NodeID(high: UInt64(index), low: 0)
            return Self.peer(update)
        }
        for index in 0..<20 { forward.insert(peer(index)) }
        for index in (0..<20).reversed() { backward.insert(peer(index)) }
        #expect(forward.digest == backward.digest)
        #expect(forward.peers.map(\.id) == forward.peers.map(\.id).sorted())
        backward.update(3) { $0.versionedMetadata.version = 2 }
        #expect(forward.digest != backward.digest)
        forward.update(4) { $0.state.liveness = .dead }
        backward.update(3) { $0.versionedMetadata.version = 1 }
        backward.remove(at: 4)
        #expect(forward.digest == backward.digest)
        #expect(forward.liveCount == 19 && backward.liveCount == 19)
    }
}
