import GrepvineDistCore
import TestSupport
import Testing

/// Checks coordinator invariants with random replica states and with reordered, duplicated, late
/// and lost replies.
@Suite("Coordinators under random replies")
struct CoordinatorPropertyTests {
    private struct Message {
        let owner: Int
        let reply: WriteCoordinator.Reply
    }

    /// A model of the replicas: the versions that they store and their undelivered replies.
    private struct Replicas {
        var stored: [GrepvineVersion]
        var held: [Set<GrepvineVersion>]
        var messages: [Message] = []

        mutating func deliver(_ version: GrepvineVersion, using generator: inout SeededGenerator) {
            for owner in stored.indices {
                let roll = Int.random(in: 0..<12, using: &generator)
                let rejection: WriteCoordinator.Reply? =
                    switch roll {
                    case 0: .unreachable
                    case 1: .overloaded
                    case 2: .notOwner(epoch: 3)
                    default: nil
                    }
                if let rejection {
                    messages.append(Message(owner: owner, reply: rejection))
                    continue
                }
                let reply: WriteCoordinator.Reply
                if version >= stored[owner] {
                    stored[owner] = version
                    held[owner].insert(version)
                    reply = .accepted
                } else if held[owner].contains(version) {
                    reply =
                        Bool.random(using: &generator)
                        ? .accepted : .supersededMayHaveHeld(stored[owner])
                } else {
                    reply = .superseded(stored[owner])
                }
                let message = Message(owner: owner, reply: reply)
                switch roll {
                case 3: messages.append(Message(owner: owner, reply: .lost))
                case 4: break
                case 5, 6: messages += [message, message, message]
                default: messages.append(message)
                }
            }
            messages.shuffle(using: &generator)
        }
    }

    @Test(
        "a write finishes exactly once, with an outcome that matches the replicas",
        arguments: 0..<400 as Range<UInt64>)
    func writes(seed: UInt64) {
        var generator = SeededGenerator(testSeed: seed)
        let count = Int.random(in: 1...5, using: &generator)
        let level =
            [GrepvineConsistency.one, .quorum, .all].randomElement(using: &generator) ?? .quorum
        var replicas = Replicas(
            stored: (0..<count).map { _ in
                version(
                    Bool.random(using: &generator) ? 1 : Int.random(in: 5...30, using: &generator))
            },
            held: Array(repeating: [], count: count))
        var write = WriteCoordinator(owners: nodes(count), level: level, version: version(10, 7))
        var outcomes: [WriteCoordinator.Outcome] = []
        func handle(_ step: WriteCoordinator.Step) {
            switch step {
            case .wait: break
            case .storeLocally:
                Issue.record("the coordinator is not an owner and must not store locally")
            case .finish(let outcome): outcomes.append(outcome)
            }
        }
        replicas.deliver(write.version, using: &generator)
        while let message = replicas.messages.popLast() {
            handle(
                write.receive(
                    message.reply, from: node(message.owner)))
            let holders = replicas.held.count { $0.contains(write.version) }
            #expect(write.holders.count <= holders)
        }
        handle(write.fail())
        #expect(outcomes.count == 1)
        handle(write.fail())
        #expect(outcomes.count == 1)
        let holders = { (version: GrepvineVersion) in replicas.held.count { $0.contains(version) } }
        switch outcomes.first {
        case .written(let version, let acks):
            #expect(acks >= max(1, level.repliesNeeded(of: count)))
            #expect(replicas.stored.count { $0 >= version } >= acks)
        case .failed(let quorumFailure) where quorumFailure.isDefinite:
            #expect(holders(write.version) == 0)
            #expect(write.missing.isEmpty)
        case .conflict(_, isDefinite: true):
            // No read can have returned a version that has lost (W2).
            #expect(holders(write.version) < GrepvineConsistency.quorum.repliesNeeded(of: count))
            #expect(write.missing.isEmpty)
        case .failed, .conflict: break
        case nil: Issue.record("the write has no outcome")
        }
    }

    @Test(
        "a QUORUM or ALL read never misses a version that a quorum held",
        arguments: 0..<600 as Range<UInt64>)
    func reads(seed: UInt64) {
        var generator = SeededGenerator(testSeed: seed)
        let count = Int.random(in: 1...5, using: &generator)
        let level =
            [GrepvineConsistency.one, .quorum, .all].randomElement(using: &generator) ?? .quorum
        var stored = (0..<count).map { _ in Int.random(in: 0...3, using: &generator) }
        let recovering = (0..<count).map { _ in Int.random(in: 0..<8, using: &generator) == 0 }
        // The newest version that a quorum held before the recovering owners lost their data.
        let sorted = stored.sorted(by: >)
        let acknowledged = sorted[max(1, GrepvineConsistency.quorum.repliesNeeded(of: count)) - 1]
        for owner in 0..<count where recovering[owner] && Bool.random(using: &generator) {
            stored[owner] = 0
        }
        var read = ReadCoordinator(owners: nodes(count), level: level)
        var outcomes: [ReadCoordinator.Outcome] = []
        enum Pending {
            case request(ReadCoordinator.ReplicaRequest)
            case writeBack(GrepvineVersion, NodeID)
        }
        var pending = read.start().map(Pending.request)
        func handle(_ step: ReadCoordinator.Step) {
            switch step {
            case .wait: break
            case .send(let requests): pending += requests.map(Pending.request)
            case .reconcile: handle(read.abortOnConflict())
            case .readRepair(let reply, let owners):
                #expect(reply.record(of: "k") != nil)
                pending += owners.map { Pending.writeBack(reply.version, $0) }
            case .finish(let outcome): outcomes.append(outcome)
            }
        }
        while !pending.isEmpty {
            let index = Int.random(in: 0..<pending.count, using: &generator)
            let roll = Int.random(in: 0..<10, using: &generator)
            switch pending.remove(at: index) {
            case .request(let request):
                let owner = Int(request.owner.low)
                guard roll > 1 else {
                    if roll == 0 { handle(read.receiveFailure(.unreachable, from: request.owner)) }
                    continue
                }
                let reply = Self.makeReply(stored[owner], request.wantsValue, recovering[owner])
                handle(read.receive(reply, from: request.owner))
                if roll > 7 { handle(read.receive(reply, from: request.owner)) }
                if roll > 8, let hedge = read.hedge() { pending.append(.request(hedge)) }
            case .writeBack(let version, let owner):
                guard roll > 1 else {
                    if roll == 0 { handle(read.repairCompleted(version, on: owner, .failed)) }
                    continue
                }
                stored[Int(owner.low)] = max(
                    stored[Int(owner.low)], Int(version.clock.rawValue))
                handle(read.repairCompleted(version, on: owner, .held))
            }
        }
        handle(read.timeOut())
        #expect(outcomes.count == 1)
        guard let end = outcomes.first else { return }
        let found: Int
        switch end {
        case .failed: return
        case .value(let record): found = Int(record.version.clock.rawValue)
        case .tombstone(let version), .expired(let version), .evicted(let version):
            found = Int(version.clock.rawValue)
        case .absent: found = 0
        }
        #expect(found == 2 ? end == .tombstone(version(2)) : true)
        guard level != .one else { return }
        #expect(found >= acknowledged)
        #expect(stored.count { $0 >= found } >= level.repliesNeeded(of: count))
    }

    /// Builds a replica's reply: clock 0 means absent, 2 a tombstone, and any other a value.
    private static func makeReply(_ clock: Int, _ withValue: Bool, _ isRecovering: Bool)
        -> ReplicaReadReply
    {
        switch clock {
        case 0: .absent(isRecovering: isRecovering)
        case 2: ReplicaReadReply(version: version(2), state: .tombstone, isRecovering: isRecovering)
        default:
            ReplicaReadReply(
                Record(key: "k", version: version(clock), value: [1]),
                at: GrepvineTime(milliseconds: 0), withValue: withValue, isRecovering: isRecovering)
        }
    }
}
