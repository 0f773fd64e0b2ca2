import Glibc
import GrepvineDistCore
import GrepvineTransport

/// One connection of the load generator, with at most one batch of commands in flight.
final class BenchConnection {
    /// Whether the generator has registered the socket for write events.
    var isWatchedForWriting = false
    private let connection: Connection
    private var batch = BenchPipelineBuffer(.get, capacity: 1, valueSize: 0)
    private var scanner = BenchReplyScanner(.get, valueSize: 0)
    /// The scheduled send time of each operation in the batch, in monotonic nanoseconds.
    private var due: [Int64] = []
    private var replyCount = 0

    init(to peer: SocketAddress) throws {
        connection = try Connection(to: peer)
    }

    var descriptor: Int32 { connection.descriptor }

    /// Whether replies are outstanding.
    var isBusy: Bool { replyCount < due.count }

    /// Whether commands are still buffered because the socket is not writable.
    var isBlocked: Bool { connection.needsFlush }

    /// Whether the socket may hold more replies than the last read returned.
    var mayHoldMore: Bool { connection.mayHaveMoreInput }

    func finishConnecting() throws { try connection.finishConnecting() }

    func logIn(_ login: BenchLogin, to address: Address) throws {
        try login.perform(on: connection, to: address)
    }

    func prepare(_ plan: LoadGenerator.RoundOptions) {
        precondition(!isBusy, "round started with \(due.count - replyCount) replies outstanding")
        batch = BenchPipelineBuffer(
            plan.operation, capacity: plan.pipeline, valueSize: plan.valueSize, prefix: plan.prefix)
        scanner = BenchReplyScanner(plan.operation, valueSize: plan.valueSize)
        due.removeAll(keepingCapacity: true)
        due.reserveCapacity(plan.pipeline)
        replyCount = 0
    }

    func send(
        _ count: Int, due dueTime: (Int) -> Int64, from keys: inout KeySequence
    ) throws {
        due.removeAll(keepingCapacity: true)
        for index in 0..<count { due.append(dueTime(index)) }
        replyCount = 0
        connection.output.append(batch.fill(count, from: &keys))
        try flush()
    }

    func advance(_ readiness: PollEvent, now: Int64, into round: inout BenchRoundMeasurements)
        throws
    {
        if readiness.isWritable { try flush() }
        guard readiness.isReadable || readiness.isHungUp else { return }
        switch connection.fill() {
        case .read: try countReplies(at: now, into: &round)
        case .wouldBlock, .full: break
        case .closed: throw CommandError("connection closed by the server", .unreachable)
        case .failed(let code):
            throw CommandError(
                "connection failed: \(connection.tlsFailure ?? String(cString: strerror(code)))",
                .unreachable)
        }
    }

    private func flush() throws {
        if case .failed(let code) = connection.flush() {
            throw CommandError(
                "connection failed: \(connection.tlsFailure ?? String(cString: strerror(code)))",
                .unreachable)
        }
    }

    private func countReplies(at now: Int64, into round: inout BenchRoundMeasurements) throws {
        var rest = UnsafeRawBufferPointer(connection.input.readable)
        let available = rest.count
        scan: while rest.count > 0 {
            guard isBusy else { throw CommandError("the server sent more replies than commands") }
            let length: Int
            switch scanner.reply(in: rest) {
            case .incomplete: break scan
            case .malformed: throw CommandError("the server sent a malformed reply")
            case .expected(let size):
                // Spot check: the first value of each batch must begin with its key.
                if replyCount == 0, !hasExpectedValue(rest) { round.wrongValues += 1 }
                length = size
            case .miss(let size):
                round.misses += 1
                length = size
            case .unexpected(let size):
                round.recordError(UnsafeRawBufferPointer(rebasing: rest[..<size]))
                length = size
            }
            round.latencies.record(now - due[replyCount])
            replyCount += 1
            rest = UnsafeRawBufferPointer(rebasing: rest[length...])
        }
        connection.input.consume(available - rest.count)
    }

    private func hasExpectedValue(_ reply: UnsafeRawBufferPointer) -> Bool {
        guard let offset = scanner.valueOffset else { return true }
        let key = batch.key(of: 0)
        return memcmp(reply.baseAddress! + offset, key.baseAddress!, key.count) == 0
    }
}
