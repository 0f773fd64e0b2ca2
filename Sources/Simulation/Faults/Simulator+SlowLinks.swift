import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineReplication
import GrepvineStorage

/// Links with limited bandwidth.
extension Simulator {
    /// The interval in nanoseconds at which a receiver reads the part of a frame that has arrived.
    private static let readInterval: Int64 = 20_000_000
    /// The bytes per second of all links during the last transfer of a run.
    private static let slowBandwidth = 64 << 10

    /// Puts a frame on its link, and schedules the arrival of its parts. Returns when its last byte
    /// leaves, or nil if the frame is dropped.
    func transmit(_ size: Int, on connection: SimulatedConnection, toCallee: Bool) -> Int64? {
        guard toCallee, network.bandwidth != nil else { return now }
        let (source, target) = (connection.caller.machine, connection.callee.machine)
        // Clients can send more than a link carries. A node then drops frames at its outbox.
        if areFaultsEnabled, network.idleTime(from: source, to: target) > now + 2 * Self.second {
            count("frame dropped on a slow link")
            return nil
        }
        let time = network.occupy(from: source, to: target, bytes: size, at: now)
        let first = (time.lowerBound / Self.readInterval + 1) * Self.readInterval
        for read in stride(from: first, to: time.upperBound, by: Int(Self.readInterval)) {
            queue.add(.partialFrame(connection), at: read)
        }
        return time.upperBound
    }

    func receivePartialFrame(on connection: SimulatedConnection) {
        // A restarted machine resets the connection at the first packet.
        let callee = machines[connection.callee.machine]
        if connection.isCallerOpen, callee.boot != connection.callee.boot { reset(connection) }
        guard connection.isCalleeOpen, case .peer(let peer) = connection.rpc.state else { return }
        drive(connection.callee.machine, boot: connection.callee.boot) { node, moment in
            node.now = moment
            node.context.recordPartialFrame(from: peer)
        }
    }

    /// Restarts an owner that lacks a value which its links need two operation timeouts to carry.
    /// Recovery, a hint or anti-entropy must deliver the value, and come to an end (rule A4).
    func checkSlowTransfer() {
        let key: Key = "large"
        guard plan.bandwidth != nil, plan.memoryLimit == nil, violations.isEmpty,
            let topology = machinesInService[0].process?.node.topology,
            case let owners = topology.owners(of: Partition(of: key)).compactMap(machine(of:)),
            owners.count >= 3
        else { return }
        let (writer, victim) = (owners[0], owners[1])
        let missesWrite = plan.isPersistent || random.oneIn(2)
        if missesWrite { crash(victim.index) }
        let size = Self.slowBandwidth * Int(plan.operationTimeout.wholeMilliseconds) / 500
        let request = Request.set(
            key, value: Array(repeating: 46, count: size), .bytes, .never, nil)
        let id = RequestID(session: SimulatedOperator.session, number: 0)
        drive(writer.index) { $0.handle(.request(request, id, deadline: nil), at: $1) }
        run(until: now + Self.second)
        crash(victim.index)
        network.bandwidth = Self.slowBandwidth
        start(victim.index)
        guard writer.process?.node.store.find(key) != nil else { return }
        count("large value on a slow link")
        wait(until: "a large value to cross a slow link (A4)", atMost: 120) { _ in
            victim.isRecovered && victim.process?.node.store.find(key) != nil
                && writer.process?.node.pendingWork.hints == 0
        }
    }
}
