import CLinux
import GrepvineDistCore
import GrepvineTransport

/// Sends commands over many connections from one thread and counts the replies. It uses epoll,
/// pre-encoded commands and one read and write per batch, so that the server is the bottleneck.
struct LoadGenerator: ~Copyable {
    /// The parameters of one benchmark round.
    struct RoundOptions {
        var operation: BenchOperation
        var pipeline: Int
        var valueSize: Int
        /// Target operations per second; nil sends each batch as soon as the previous one
        /// completes.
        var rate: Int?
        /// The round ends after this time, or when the keys run out.
        var duration: Duration?
        /// The text that precedes every key.
        var prefix = ""
    }

    private let connections: [BenchConnection]
    private let poller: Poller
    /// The maximum wait for an outstanding reply or a connection, in nanoseconds.
    private let timeout: Int64

    /// Opens `count` connections to a server and returns once all are established.
    static func connected(
        to address: Address, connections count: Int, timeout: Duration, login: BenchLogin? = nil
    ) throws -> LoadGenerator {
        guard let target = try Resolver.resolve(address).first else {
            throw CommandError("\(address): no such host", .unreachable)
        }
        let connections = try (0..<count).map { _ in try BenchConnection(to: target) }
        let generator = LoadGenerator(
            connections: connections, poller: try Poller(), timeout: timeout.wholeNanoseconds)
        try generator.finishConnecting(address, login)
        return generator
    }

    private init(
        connections: [BenchConnection], poller: consuming Poller, timeout: Int64
    ) {
        self.connections = connections
        self.poller = poller
        self.timeout = timeout
    }

    private borrowing func finishConnecting(_ address: Address, _ login: BenchLogin?) throws {
        for (index, connection) in connections.enumerated() {
            try poller.add(connection.descriptor, token: UInt64(index), interest: .write)
        }
        var waiting = connections.count
        while waiting > 0 {
            let ready = try poller.wait(timeout: .nanoseconds(timeout))
            guard ready > 0 else {
                throw CommandError("timed out connecting to \(address)", .unreachable)
            }
            for event in 0..<ready {
                let token = poller[event].token
                let connection = connections[Int(token)]
                do {
                    try connection.finishConnecting()
                } catch {
                    throw CommandError("\(error)", .unreachable)
                }
                if let login { try connection.logIn(login, to: address) }
                try poller.modify(
                    connection.descriptor, token: token, interest: [.read, .edgeTriggered])
                waiting -= 1
            }
        }
    }

    /// Runs one round, consuming keys from `keys`.
    borrowing func run(_ plan: RoundOptions, keys: inout KeySequence) throws
        -> BenchRoundMeasurements
    {
        var round = BenchRoundMeasurements()
        let schedule = SendSchedule(plan, start: CurrentProcess.monotonicNanoseconds)
        for connection in connections { connection.prepare(plan) }
        // A short scheduler time slice keeps this thread's own wait for the CPU out of the measured
        // latency.
        grepvine_shorten_time_slice()
        let ownTime = CPUTime.ofThisThread
        var issued = 0
        var idle = IdleConnectionQueue(upTo: connections.count)
        var now = schedule.start
        var lastReply = now
        while true {
            while idle.count > 0, !schedule.isOver(at: now) {
                let count = min(schedule.due(at: now) - issued, plan.pipeline, keys.remaining)
                guard count > 0 else { break }
                let index = idle.removeFirst()
                try connections[index].send(
                    count, due: { schedule.dueTime(of: issued + $0, now: now) }, from: &keys)
                issued += count
                try updateWriteInterest(index)
            }
            let isIdle = idle.count == connections.count
            if isIdle, schedule.isOver(at: now) || keys.remaining == 0 { break }
            let ready = try poller.wait(
                timeout: schedule.wait(at: now, issued: issued, canSend: idle.count > 0),
                isExact: true)
            now = CurrentProcess.monotonicNanoseconds
            if ready > 0 { lastReply = now }
            guard isIdle || now - lastReply < timeout else {
                throw CommandError("timed out waiting for a reply from the server", .unreachable)
            }
            for event in 0..<ready {
                let index = Int(poller[event].token)
                let wasBusy = connections[index].isBusy
                try connections[index].advance(poller[event], now: now, into: &round)
                if connections[index].mayHoldMore || poller[event].isReadClosed { try rearm(index) }
                if wasBusy, !connections[index].isBusy { idle.append(index) }
                try updateWriteInterest(index)
            }
        }
        round.elapsed = now - schedule.start
        round.clientTime = CPUTime.ofThisThread - ownTime
        return round
    }

    /// Subscribes to write events only while the connection has pending output.
    private borrowing func updateWriteInterest(_ index: Int) throws {
        let connection = connections[index]
        guard connection.isBlocked != connection.isWatchedForWriting else { return }
        connection.isWatchedForWriting = connection.isBlocked
        try rearm(index)
    }

    /// Re-arms the edge-triggered registration, so that the poller reports existing readiness
    /// again.
    private borrowing func rearm(_ index: Int) throws {
        let connection = connections[index]
        try poller.modify(
            connection.descriptor, token: UInt64(index),
            interest: connection.isBlocked
                ? [.read, .write, .edgeTriggered] : [.read, .edgeTriggered])
    }
}

/// A FIFO ring buffer of the indexes of idle connections, so that all connections get equal use.
private struct IdleConnectionQueue {
    private var slots: [Int]
    private var head = 0
    private(set) var count: Int

    init(upTo count: Int) {
        slots = Array(0..<count)
        self.count = count
    }

    mutating func removeFirst() -> Int {
        let first = slots[head]
        head = head + 1 == slots.count ? 0 : head + 1
        count -= 1
        return first
    }

    mutating func append(_ index: Int) {
        let tail = head + count
        slots[tail >= slots.count ? tail - slots.count : tail] = index
        count += 1
    }
}

/// Computes when each operation of a round is due to be sent, and when the round ends.
private struct SendSchedule {
    let start: Int64
    private let end: Int64?
    private let rate: Int?

    init(_ plan: LoadGenerator.RoundOptions, start: Int64) {
        self.start = start
        end = plan.duration.map { start + $0.wholeNanoseconds }
        rate = plan.rate
    }

    func isOver(at now: Int64) -> Bool { end.map { now >= $0 } ?? false }

    /// Returns the number of operations that should have been sent by `now`.
    func due(at now: Int64) -> Int {
        guard let rate else { return .max }
        return Int(Double(now - start) * Double(rate) / 1e9)
    }

    /// Returns the time from which an operation's latency is measured. With a fixed rate this is
    /// its scheduled time, so queueing behind a slow server is included (no coordinated omission).
    func dueTime(of operation: Int, now: Int64) -> Int64 {
        guard let rate else { return now }
        return start + Int64(Double(operation) * 1e9 / Double(rate))
    }

    /// Returns the poll timeout: the time until the next operation is due or the round ends.
    func wait(at now: Int64, issued: Int, canSend: Bool) -> Duration {
        let rest = end.map { max(0, $0 - now) } ?? 100_000_000
        guard rate != nil, canSend else { return .nanoseconds(max(1_000_000, rest)) }
        return .nanoseconds(min(max(0, dueTime(of: issued + 1, now: now) - now), rest))
    }
}
