import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

/// A healthy simulated cluster with default settings, whose nodes are 80 ms apart. Its Redis
/// clients are beside their nodes.
struct DistantCluster {
    /// A Redis connection. Commands are given as words that spaces separate.
    final class Client {
        private let simulator: Simulator
        let session: SimulatedRedisSession
        private var received: [String] = []
        private var sent = 0

        fileprivate init(_ session: SimulatedRedisSession, _ simulator: Simulator) {
            self.session = session
            self.simulator = simulator
        }

        /// Sends commands in one segment. A tilde stands for a space within a word.
        func send(_ commands: [String]) {
            var bytes = IOBuffer()
            for command in commands {
                let words = command.utf8.split(separator: 32).map { $0.map { $0 == 126 ? 32 : $0 } }
                bytes.appendCommand(words)
            }
            sent += commands.count
            simulator.dispatch(RedisClientEvent.input(bytes.bytes, session))
        }

        /// The replies to the commands that were sent, once all have arrived.
        func takeReplies() -> [String]? {
            var rest = session.output.bytes[...]
            while !rest.isEmpty { received.append(Self.takeReply(from: &rest)) }
            session.output.removeAll()
            guard received.count >= sent else { return nil }
            defer {
                received = []
                sent = 0
            }
            return received
        }

        private static func takeReply(from bytes: inout ArraySlice<UInt8>) -> String {
            let line = String(decoding: bytes.prefix { $0 != 13 }, as: UTF8.self)
            bytes.removeFirst(line.utf8.count + 2)
            guard let type = line.first, "$*".contains(type), let count = Int(line.dropFirst())
            else {
                return line.hasPrefix("-") ? line : String(line.dropFirst())
            }
            guard count >= 0 else { return "nil" }
            guard type == "$" else {
                return "[" + (0..<count).map { _ in takeReply(from: &bytes) }.joined(separator: " ")
                    + "]"
            }
            defer { bytes.removeFirst(count + 2) }
            return String(decoding: bytes.prefix(count), as: UTF8.self)
        }

        /// Sends commands, and runs the cluster until all have their replies.
        @discardableResult
        func call(_ commands: [String]) -> [String] {
            send(commands)
            return awaitReplies()
        }

        @discardableResult
        func call(_ command: String) -> String { call([command]).last ?? "no reply" }

        func awaitReplies() -> [String] {
            let end = simulator.now + 60 * Simulator.second
            while simulator.now < end, let next = simulator.queue.nextTime {
                if let replies = takeReplies() { return replies }
                simulator.run(until: next)
            }
            Issue.record("\(sent - received.count) commands have no reply")
            return received
        }

        func close() { simulator.dispatch(RedisClientEvent.closed(session)) }
    }

    static let roundTrip = Duration.milliseconds(80)

    let simulator: Simulator

    /// Starts one node for each letter, which names its zone.
    init(
        _ zones: String, maxMemory: Int = 1 << 30,
        roundTrip: (Int, Int) -> Duration = { _, _ in roundTrip }
    ) {
        simulator = Simulator(.scripted(nodes: zones.count), options: SimulationOptions())
        simulator.areFaultsEnabled = false
        simulator.network.setRoundTrips(roundTrip)
        for (machine, zone) in zip(simulator.machines, zones) {
            let defaults = NodeConfiguration()
            machine.configuration.zone = String(zone)
            machine.configuration.limits = defaults.limits
            machine.configuration.limits.maxMemory = maxMemory
            machine.configuration.timeouts = defaults.timeouts
            machine.configuration.repair = defaults.repair
            simulator.start(machine.index)
        }
        advance(.seconds(12))
    }

    func advance(_ time: Duration) { simulator.run(until: simulator.now + time.wholeNanoseconds) }

    func connect(to node: Int) throws -> Client {
        let session = simulator.openRedisSession(client: nil, at: simulator.machines[node])
        return Client(try #require(session), simulator)
    }

    func node<Result>(_ index: Int, _ inspect: (Node) -> Result) -> Result? {
        simulator.machines[index].process.map { inspect($0.node) }
    }

    func sum(_ count: (NodeMetrics) -> UInt64) -> Int {
        simulator.machines.indices.reduce(0) { sum, index in
            sum + Int(node(index) { count($0.metrics) } ?? 0)
        }
    }

    /// The indices of a key's owners, the first one first.
    func owners(of key: String) -> [Int] {
        let owners =
            node(0) { $0.topology?.owners(of: Partition(of: GrepvineKey(key))) ?? [] } ?? []
        return owners.compactMap { owner in simulator.machines.firstIndex { $0.id == owner } }
    }

    /// Returns a hash tag whose owners meet a condition.
    func tag(_ name: String = "", where isWanted: ([Int]) -> Bool) throws -> String {
        let tag = (0..<1000).map { "{\(name)\($0)}" }.first { isWanted(owners(of: $0)) }
        return try #require(tag)
    }

    /// The bytes of all frames so far, without the traffic that idle nodes have too.
    private var requestBytes: Int {
        let periodic: [PeerMessageKind] = [
            .clock, .clockReply, .merkleCompare, .merkleCompareReply, .watermark, .watermarkReply,
            .horizonPropose, .horizonAck, .horizonSynced, .horizonStable, .memberReport,
            .keyringState,
        ]
        let bytes = simulator.network.frameBytes
        return periodic.reduce(bytes.reduce(0, +)) { $0 - bytes[Int($1.rawValue)] }
    }

    /// Runs a pipeline. The bytes are counted until two round trips after the replies.
    func cost(of commands: [String], on client: Client)
        -> (roundTrips: Double, bytes: Int, replies: [String])
    {
        let start = simulator.now
        let bytes = requestBytes
        let replies = client.call(commands)
        let time = Duration.nanoseconds(simulator.now - start)
        advance(Self.roundTrip * 2)
        return (time / Self.roundTrip, requestBytes - bytes, replies)
    }

    /// Lets each client repeat a pipeline for some time. Returns the last reply of each turn.
    func repeatCalls(
        of clients: [Client], for time: Duration,
        _ commands: (_ client: Int, _ turn: Int) -> [String]
    ) -> [String] {
        let end = simulator.now + time.wholeNanoseconds
        var replies = [String]()
        var turns = clients.map { _ in 0 }
        for (number, client) in clients.enumerated() { client.send(commands(number, 0)) }
        while simulator.now < end {
            advance(.milliseconds(2))
            for (number, client) in clients.enumerated() {
                guard let last = client.takeReplies()?.last else { continue }
                replies.append(last)
                turns[number] += 1
                client.send(commands(number, turns[number]))
            }
        }
        return replies
    }
}
