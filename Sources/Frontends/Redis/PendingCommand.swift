import GrepvineDataTypes
import GrepvineDistCore
import GrepvineQueries

/// A Redis command whose requests, usually one per key, are being submitted to the node. If
/// back-pressure interrupts the submission, the command stays at the head of the input until its
/// last request is sent.
struct PendingCommand {
    /// The kind of request to send. It applies to the command's next key unless noted otherwise.
    enum RequestKind {
        case get
        case set(SetOptions)
        /// Sets the next key to the argument that follows it (MSET).
        case setPair
        case delete
        /// Reads the key's current version for WATCH.
        case watch
        /// Runs an atomic command on the first argument.
        case atomic(AtomicCommand)
        /// Runs a transaction over several keys.
        case transaction(Transaction)
        case scan(KeyScan)
        case flush
        /// Deletes the keys of the selected database.
        case flushDatabase
        /// Searches the values of the cluster.
        case grep(GrepQuery, timeout: Duration?)
        /// Publishes a message to the channel, whose name gets this prefix.
        case publish(channelPrefix: [UInt8])
    }

    let requestKind: RequestKind
    /// Whether `requestKind` is `.get`. Matching the large enum would copy it for every key.
    let isRead: Bool
    let format: ReplyFormat
    /// The command that a read evaluates on each key; nil if its reply is the value.
    private(set) var readCommand: AtomicCommand?
    /// Total number of requests. `sentCount` of them have been sent.
    let requestCount: Int
    /// If true, the command starts after all earlier commands have completed, and later commands
    /// wait for its reply.
    var isBarrier: Bool
    /// If true, the command starts after all earlier commands have completed.
    var waitsForEarlierCommands = false
    /// Whether the reads are those of a `SnapshotRead`.
    var isSnapshot = false
    var sentCount = 0
    var firstRequestNumber: UInt64 = 0
    /// True once a request has failed. The remaining requests are then not sent.
    private(set) var hasFailed = false
    /// The timer of a command that has to wait, until its last request is in the queue.
    var timer: CommandLatencyTimer?

    init(
        _ requestKind: RequestKind, _ format: ReplyFormat, requestCount: Int = 1,
        isBarrier: Bool = false
    ) {
        self.requestKind = requestKind
        if case .get = requestKind { isRead = true } else { isRead = false }
        self.format = format
        self.requestCount = requestCount
        self.isBarrier = isBarrier
    }

    /// Creates a command that makes one ordinary read for each of its keys.
    init(reading command: AtomicCommand?, _ format: ReplyFormat, requestCount: Int = 1) {
        self.init(.get, format, requestCount: requestCount)
        readCommand = command
    }

    /// A transaction does not overlap with other commands of its client, except with the
    /// transactions that commit together with it.
    init(_ transaction: Transaction, _ format: ReplyFormat = .commandReply) {
        var isBarrier = transaction.blockTimeout != nil || !transaction.watched.isEmpty
        if case .exec(let plan) = format, plan.steps.contains(where: \.usesHandler) {
            isBarrier = true
        }
        self.init(.transaction(transaction), format, isBarrier: isBarrier)
    }

    /// Whether the command goes through the connection's `DeferredCommands`.
    var isDeferred: Bool {
        switch requestKind {
        case .transaction, .publish: !isBarrier
        default: false
        }
    }

    /// Each request of a plain read or write as an atomic command with the same reply; nil if there
    /// is none.
    func atomicForm(_ arguments: RESPArguments) -> AtomicCommand? {
        if let readCommand { return readCommand }
        switch (requestKind, format) {
        case (.get, .values): return nil
        case (.get, _), (.set, _), (.delete, _):
            guard requestCount == 1 else { return nil }
            let command = AtomicCommand(droppingKeyOf: arguments)
            return command.definition == nil ? nil : command
        default: return nil
        }
    }

    /// Marks the command as failed if request `number` is one of its own.
    mutating func recordFailure(_ number: UInt64) {
        if number &- firstRequestNumber < UInt64(sentCount) { hasFailed = true }
    }
}
