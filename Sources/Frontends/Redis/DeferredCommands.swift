import GrepvineDataTypes
import GrepvineDistCore

/// The transactions, Pub/Sub messages and pushes of a connection that have their place in the `ReplyQueue`,
/// but start only when the commands before them have finished (docs/design/front-ends.md).
///
/// The connection goes on reading meanwhile, so that consecutive transactions are submitted as one
/// pipeline and share their round trips.
struct DeferredCommands {
    enum Work {
        case transaction(Transaction)
        case publish(channel: [UInt8], payload: [UInt8])
        /// A push, which waits only for the requests before `awaitedEnd` (see `PushOrder`).
        case push(GrepvineKey, KeyHash, AtomicCommand, awaitedEnd: UInt64)
    }

    /// The commands with their request numbers, oldest first. Transactions are always the last.
    private var commands: ArraySlice<(number: UInt64, work: Work, size: Int)> = []
    /// The number of transactions at the front that have been submitted.
    private(set) var submitted = 0
    /// The most transactions to submit at once. The keys of those that do not run are locked in
    /// vain, so it shrinks after a pipeline that has ended early.
    private var window = maxWindow
    /// The requests before this number have their results, or are messages that have been sent.
    private var settledUpTo: UInt64 = 0
    /// The requests before this number have their results, or are pushes.
    private var awaitedByPushes: UInt64 = 0
    private(set) var bytes = 0
    private(set) var hasTransactions = false
    /// The number of pushes to each key. No other command on such a key may start.
    private var pushes: [KeyHash: Int] = [:]
    /// Whether the connection's next writes of one key become transactions, until none is left.
    var groupsWrites = false

    private static let maxWindow = 256

    var isEmpty: Bool { commands.isEmpty }
    var hasUnsubmitted: Bool { commands.count > submitted }
    var hasPushes: Bool { !pushes.isEmpty }

    func hasPush(to key: KeyHash) -> Bool { pushes[key] != nil }

    /// The request number under which the submitted transactions run.
    var running: UInt64? { submitted > 0 ? commands.first?.number : nil }

    mutating func append(_ work: Work, number: UInt64, size: Int) {
        invariant(
            number > commands.last?.number ?? 0 || isEmpty, "command \(number) is out of order")
        commands.append((number, work, size))
        bytes += size
        if case .transaction = work { hasTransactions = true }
        if case .push(_, let key, _, _) = work { pushes[key, default: 0] += 1 }
    }

    /// Whether the oldest command may start.
    func isReady(_ queue: borrowing ReplyQueue) -> Bool {
        guard submitted == 0, let (number, work, _) = commands.first else { return false }
        if case .push(_, _, _, let end) = work {
            let start = max(settledUpTo, awaitedByPushes)
            return queue.hasResults(from: start, before: end, exceptPushes: true)
        }
        return queue.hasResults(from: settledUpTo, before: number)
    }

    /// Returns the oldest command. A transaction has those that follow it as its pipeline, and
    /// stays here until `finish`.
    mutating func start() -> (number: UInt64, work: Work) {
        let (number, work, _) = commands[commands.startIndex]
        guard case .transaction(var transaction) = work else {
            if case .push(_, let key, _, let end) = work {
                awaitedByPushes = end
                pushes[key] = pushes[key].flatMap { $0 > 1 ? $0 - 1 : nil }
            } else {
                settledUpTo = number + 1
            }
            _ = remove(1)
            return (number, work)
        }
        if commands.count > 1 { transaction.pipeline.reserveCapacity(min(commands.count, window)) }
        for case (let number, .transaction(var next), _) in commands.prefix(window).dropFirst() {
            next.requestNumber = number
            transaction.pipeline.append(next)
        }
        submitted = 1 + transaction.pipeline.count
        return (number, .transaction(transaction))
    }

    /// Divides the response to the submitted transactions among those that it applies to. The
    /// others are submitted again.
    mutating func finish(with response: Response) -> [(number: UInt64, response: Response)] {
        var responses = [response]
        switch response {
        case .atomic(.array(let replies), let version) where submitted > 1:
            responses = replies.map { .atomic($0, version) }
        // Any of the others may have been part of the commit.
        case .failure(let failure) where !failure.isDefinite:
            let unknown = GrepvineError(failure.code, cause: failure.cause, outcome: .unknown)
            responses += Array(repeating: .failure(unknown), count: submitted - 1)
        default: break
        }
        window = responses.count < submitted ? max(16, 2 * responses.count) : 2 * window
        window = min(window, Self.maxWindow)
        submitted = 0
        return zip(remove(responses.count), responses).map { (number: $0, response: $1) }
    }

    private mutating func remove(_ count: Int) -> [UInt64] {
        let numbers = commands.prefix(count).map(\.number)
        bytes -= commands.prefix(count).reduce(0) { $0 + $1.size }
        commands.removeFirst(count)
        if commands.isEmpty {
            commands = []
            hasTransactions = false
            groupsWrites = false
        }
        invariant(!isEmpty || bytes == 0, rule: "W6", "no deferred command holds \(bytes) bytes")
        return numbers
    }
}
