import GrepvineDistCore
import GrepvineReports
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// A single node that plays one of the two owners in a delete matrix case.
private final class Owner {
    let test = TestNode()
    private let partition = Partition(of: "k")

    init(_ record: Record?, at horizon: PurgeHorizon, joiningRound: Bool = false) {
        if let record { _ = write(record) }
        var horizons = test.node.replica.horizons
        if joiningRound { horizons.joinRound(partition, upTo: horizon.limit) }
        horizons.reset(partition, above: horizon.stable)
        horizons.raise(partition, to: horizon.limit)
        test.node.replica.restoreHorizon(horizons.entry(of: partition))
    }

    var horizon: PurgeHorizon { test.node.replica.horizons[partition] }

    var digest: PartitionDigest { test.node.store.digest(of: partition) }

    var record: Record? {
        let key = GrepvineKey("k")
        return key.bytes.withUnsafeBytes { bytes in
            let hash = test.node.store.hash(of: bytes, partition: partition)
            return test.node.store.find(bytes, hash)?.record
        }
    }

    /// Merges `record` as a possibly delayed write from another coordinator.
    func write(_ record: Record) -> WriteCoordinator.Reply {
        test.node.withReplica { $0.mergeEncoded(record.encoded(), expected: nil, $1) }
    }

    /// Merges `record` as a copy from an owner with the given purge horizon.
    func mergeCopy(_ record: Record, from horizon: PurgeHorizon) -> RepairMergeResult? {
        record.encoded().withUnsafeBytes { bytes in
            test.node.withReplica {
                $0.mergeCopies(
                    bytes, from: HorizonList(partition, horizon), accepts: { _ in true }, $1)
            }
        }
    }

    func adopt(_ horizon: PurgeHorizon) {
        _ = test.node.withReplica { $0.adoptHorizon(horizon, of: partition, $1) }
    }

    func purge() { test.node.replica.purgeWithoutAgreement(partition, upTo: horizon.stable) }

    func read() throws -> String? { try TestRedisClient(test).value("GET k").text }
}

extension Record {
    fileprivate var text: String { String(decoding: value, as: UTF8.self) }
}

@Suite("The delete matrix", .long)
struct DeleteMatrixTests {
    @Test("the matrix contains every combination once")
    func isComplete() {
        #expect(DeleteCell.all.count == 4 * 4 * 3 * DeleteCell.horizonPairs.count)
        #expect(Set(DeleteCell.all.map(\.testDescription)).count == DeleteCell.all.count)
    }

    @Test(
        "a copy is merged by version if its sender has seen the deletes (T2)",
        arguments: DeleteCell.all)
    func copy(_ cell: DeleteCell) {
        guard let theirs = cell.theirRecord else { return }
        let owner = Owner(cell.ourRecord, at: cell.pair.own)
        let merged = owner.mergeCopy(theirs, from: cell.pair.sender)
        let winner = cell.pair.admitsCopy ? cell.newest : .ours
        #expect(owner.record == cell.record(of: winner))
        #expect(merged?.isComplete == cell.pair.admitsCopy)
        #expect(merged?.accepted == (winner == .theirs ? 1 : 0))
    }

    @Test("a delayed write below the purge horizon is rejected (T2)", arguments: DeleteCell.all)
    func write(_ cell: DeleteCell) {
        guard let theirs = cell.theirRecord else { return }
        let owner = Owner(cell.ourRecord, at: cell.pair.own)
        let reply = owner.write(theirs)
        let winner = cell.pair.admitsWrite ? cell.newest : .ours
        #expect(owner.record == cell.record(of: winner))
        let expected: WriteCoordinator.Reply =
            if cell.isContradiction {
                .refused(.badRequest)
            } else if cell.ourRecord?.version == theirs.version || winner == .theirs {
                .accepted
            } else if cell.pair.admitsWrite {
                .superseded(cell.ourRecord?.version ?? .zero)
            } else {
                .belowHorizon(cell.pair.own.limit, wasNeverHeld: true)
            }
        #expect(reply == expected)
    }

    @Test(
        "two owners converge after a full exchange and purged keys stay deleted (T2, T4)",
        arguments: DeleteCell.all)
    func exchange(_ cell: DeleteCell) throws {
        let ours = Owner(cell.ourRecord, at: cell.pair.own, joiningRound: cell.pair.hasJoinedRound)
        // An owner that joined the round holds the same record as its peer, which has since purged.
        let theirRecord = cell.pair.hasJoinedRound ? cell.ourRecord : cell.theirRecord
        let theirs = Owner(theirRecord, at: cell.pair.sender)
        if cell.pair.hasJoinedRound { theirs.purge() }
        // Exchange twice, because a horizon adopted in the first pass affects the second.
        for _ in 0..<2 {
            theirs.adopt(ours.horizon)
            ours.adopt(theirs.horizon)
            if let record = theirs.record { _ = ours.mergeCopy(record, from: theirs.horizon) }
            if let record = ours.record { _ = theirs.mergeCopy(record, from: ours.horizon) }
        }
        #expect(ours.horizon == theirs.horizon)
        #expect(ours.digest == theirs.digest)
        var winner = cell.record(of: cell.pair.hasJoinedRound ? .ours : cell.survivor)
        let isPurged = cell.pair.hasJoinedRound && theirs.record == nil
        if !cell.isContradiction, !isPurged {
            #expect(ours.record == winner && theirs.record == winner)
        }
        let isLive = winner?.isLive(at: TestNode.start) ?? false
        for owner in [ours, theirs] {
            owner.purge()
            if winner.map({ $0.version.clock <= owner.horizon.stable }) == true, !isLive {
                winner = nil
            }
            guard !cell.isContradiction else { continue }
            #expect(owner.record == winner)
            #expect(try owner.read() == (isLive ? winner?.text : nil))
        }
    }
}
