import GrepvineNodeCore
import GrepvineTransport

/// A fault that drops some kinds of frames to or from one node, while gossip and the rest of a
/// rebalance go on. Random loss rarely keeps a node stale for the whole length of a move.
struct SelectiveLoss {
    /// What the node misses.
    enum Kind: CaseIterable {
        /// The node receives no writes, hints or repairs, and becomes a stale replica.
        case incomingWrites
        /// The node's writes are lost, so that the promises made to it stay open.
        case outgoingWrites
        /// The node learns of no new topology, and goes on coordinating with its old one.
        case topologies
    }

    let kind: Kind
    let machine: Int
    /// When the fault ends, in nanoseconds.
    let end: Int64

    func drops(_ frame: PeerMessageKind, from source: Int, to target: Int) -> Bool {
        switch kind {
        case .incomingWrites:
            target == machine
                && [.deltaBatch, .writeBatch, .acceptBatch, .fetchReply].contains(frame)
        case .outgoingWrites:
            source == machine && [.writeBatch, .deltaBatch, .acceptBatch].contains(frame)
        case .topologies: target == machine && frame == .topology
        }
    }
}

extension Simulator {
    /// Starts each kind of selective loss with some probability, unless it is active already.
    func beginSelectiveLosses() {
        selectiveLosses.removeAll { $0.end <= now }
        for kind in SelectiveLoss.Kind.allCases
        where !selectiveLosses.contains(where: { $0.kind == kind }) && random.oneIn(6) {
            let machine = random.pick(machinesInService)
            let duration = Int64.random(in: 100...1500, using: &random) * 1_000_000
            selectiveLosses.append(
                SelectiveLoss(kind: kind, machine: machine.index, end: now + duration))
            count("selective loss")
            log { "\(machine.name) loses its \(kind) for \(duration / 1_000_000) ms" }
        }
    }

    func isLostSelectively(_ frame: [UInt8], from source: Int, to target: Int) -> Bool {
        guard !selectiveLosses.isEmpty,
            areFaultsEnabled || machines[target].wal?.defersSyncs == true
        else { return false }
        return frame.withUnsafeBytes { bytes in
            guard case .frame(let header, _, _) = FrameDecoder().decode(bytes),
                let kind = PeerMessageKind(rawValue: header.kind)
            else { return false }
            return selectiveLosses.contains {
                now < $0.end && $0.drops(kind, from: source, to: target)
            }
        }
    }
}
