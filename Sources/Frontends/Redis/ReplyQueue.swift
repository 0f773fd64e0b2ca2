import GrepvineDataTypes
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineQueries
import GrepvineStorage
import GrepvineTransport

/// Keeps a connection's replies in command order although responses arrive in any order. While the
/// queue is empty, immediate replies bypass it.
///
/// A command has one part per request, usually one per key. Parts are numbered consecutively, and a
/// part's number identifies its request. A part takes one result, and leaves only from the front.
struct ReplyQueue: ~Copyable {
    private let inPlace = InPlace()
    /// Selects the commands whose replies are discarded (CLIENT REPLY).
    enum Mode {
        case on, off
        /// CLIENT REPLY SKIP is being executed.
        case skipsNext
        /// The command after CLIENT REPLY SKIP has not been submitted yet.
        case skipping
    }

    /// The slot for the result of one request.
    struct Part {
        let format: ReplyFormat
        /// The protocol version when the command was received. A later HELLO does not affect it.
        let version: RESPVersion
        /// True if this is the last of its command's requests.
        var isLast: Bool
        /// Size of the result in bytes, or an estimate until the result arrives.
        var size: Int
        var result: PartResult?
        /// Timing information for the command, set only on the entry for its last request.
        var command: CommandLatencyTimer?
        /// True if the reply is discarded (CLIENT REPLY).
        var isSuppressed = false
        /// True for a command for which later pushes do not wait (see `PushOrder`).
        var isPush = false
    }

    /// The result of one request. Large results are boxed to keep `Part` small.
    enum PartResult {
        indirect case response(Response)
        /// The result of a plain read: the offset of its record in the queue's buffer, or nil if the
        /// key does not exist.
        case fetched(offset: Int32?)
        /// The result of a plain read of a large value.
        case retained(RetainedRecord)
        /// The result of a key scan or count.
        indirect case page(KeyspaceQueryResult)
        /// The text of CLIENT LIST or CLIENT INFO.
        indirect case text(String)
        /// An already encoded reply, from a command that completed immediately.
        case bytes([UInt8])
        /// The content of a bulk string that other connections send too.
        case shared(SharedPayloads.Payload)
        /// Terminates a command that failed before all of its requests were sent.
        case abandoned
    }

    /// No new request starts once the queue holds this many entries, one per request.
    private static let maxParts = 1024
    /// The size from which a message is cheaper to share than to copy.
    static let minSharedSize = 1024
    /// The size up to which the output is filled with copies of shared payloads.
    static let sharedWindow = 60 << 10
    /// The approximate memory of an entry apart from its contents, in bytes.
    private static let partOverhead = MemoryLayout<Part>.stride + 48
    /// The size in bytes up to which `records` grows. Further records are kept as responses.
    private static let maxRecordBytes = 64 << 10

    private var parts: [Part] = []
    /// The records of `.fetched` results. The buffer is emptied when the last of them is removed.
    private var records: [UInt8] = []
    private var recordCount = 0
    private var head = 0
    /// The request number of the oldest queue entry, which is at index `head`.
    private(set) var headNumber: UInt64 = 0
    /// How many of the oldest command's requests, counted from the front of the queue, are known to
    /// have a result.
    private var readyParts = 0
    /// Number of commands whose last request is in the queue.
    private var fullyQueuedCommands = 0
    /// Total size in bytes of the queued results, with estimates for those that have not arrived.
    private(set) var bytes = 0
    /// The value of `bytes` at which no new request starts.
    var maxBytes = 8 << 20
    /// The memory of the results that have arrived, of the encoded replies and of the shared
    /// payloads, in bytes.
    private(set) var resultBytes = 0
    private(set) var encodedBytes = 0
    private(set) var sharedBytes = 0
    /// How much of the oldest shared payload is in the output.
    private var sharedOffset = 0
    private(set) var mode = Mode.on
    /// If true, the replies that are queued now are discarded.
    private var isSuppressed = false
    /// The number of a request that keeps later commands from starting until the queue is empty.
    private(set) var barrier: UInt64?
    /// The result of the oldest command so far, if some of its parts have been removed.
    private var combined = MultiKeyResult()
    /// Encoded push messages that wait for the end of a reply.
    private(set) var heldPushes: [UInt8] = []

    var isEmpty: Bool { head == parts.count }

    var count: Int { parts.count - head }

    /// True if the oldest queued request has its result.
    var isReady: Bool { head < parts.count && parts[head].result != nil }

    /// True if the queue is below its limits, so that another request may start.
    var hasCapacity: Bool { count < Self.maxParts && bytes < maxBytes }

    /// The number that the next queued request will get.
    var nextNumber: UInt64 { headNumber &+ UInt64(count) }

    /// True if the oldest `count` parts are not a whole command with one request.
    func needsCombining(_ count: Int) -> Bool { count > 1 || combined.parts > 0 }

    mutating func setBarrier(at number: UInt64) { barrier = number }

    mutating func setMode(_ new: Mode) {
        if mode != .off || new != .skipsNext { mode = new }
        if new == .on { isSuppressed = false }
    }

    /// Marks the parts that are queued until `endSuppressing`, so that their replies are discarded.
    mutating func beginSuppressing() { isSuppressed = true }

    mutating func endSuppressing() { isSuppressed = false }

    /// Notes that a command has all of its parts in the queue, or has replied immediately.
    mutating func finishCommand() {
        if mode == .skipping { mode = .on } else if mode == .skipsNext { mode = .skipping }
    }

    mutating func hold(push message: [UInt8]) { heldPushes += message }

    mutating func takeHeldPushes() -> [UInt8] {
        defer { heldPushes = [] }
        return heldPushes
    }

    /// Appends a request that is waiting for its result.
    @inline(__always)
    mutating func append(
        _ format: ReplyFormat, _ version: RESPVersion, isLast: Bool = true, size: Int = 0,
        of command: CommandLatencyTimer? = nil
    ) {
        append(Part(format: format, version: version, isLast: isLast, size: size, command: command))
    }

    mutating func append(ready reply: [UInt8]) { append(.bytes(reply), size: reply.count) }

    mutating func append(shared payload: SharedPayloads.Payload) {
        append(.shared(payload), size: payload.bytes.count)
    }

    private mutating func append(_ result: PartResult, size: Int) {
        append(Part(format: .get, version: .two, isLast: true, size: size, result: result))
        countMemory(at: parts.count - 1, sign: 1)
    }

    @inline(__always)
    private mutating func countMemory(at index: Int, sign: Int) {
        let size = parts[index].size
        switch parts[index].result {
        case nil: break
        case .bytes: encodedBytes += sign * (size + Self.partOverhead)
        case .shared:
            sharedBytes += sign * size
            encodedBytes += sign * Self.partOverhead
        default: resultBytes += sign * size
        }
    }

    /// Writes the oldest entry if it is a shared payload. Returns false if a part of it is left.
    mutating func writeSharedPayload(to output: inout IOBuffer) -> Bool {
        guard case .shared(let payload) = parts[head].result else { return true }
        let end = min(payload.bytes.count, sharedOffset + max(0, Self.sharedWindow - output.count))
        payload.bytes[sharedOffset..<end].withUnsafeBytes { output.append($0) }
        sharedOffset = end % payload.bytes.count
        guard end == payload.bytes.count else { return false }
        output.append("\r\n")
        discard(1)
        return true
    }

    /// Attaches timing information to the newest entry. A command that only waits for earlier
    /// replies stays out of the slow log.
    mutating func attach(_ command: CommandLatencyTimer) {
        var command = command
        if case .some = parts[parts.count - 1].result { command.isLogged = false }
        parts[parts.count - 1].command = command
    }

    mutating func markNewestAsPush() { parts[parts.count - 1].isPush = true }

    /// Terminates the newest command without sending its remaining requests.
    mutating func abandonCommand(_ format: ReplyFormat, _ version: RESPVersion) {
        append(Part(format: format, version: version, isLast: true, size: 0, result: .abandoned))
    }

    @inline(__always)
    private mutating func append(_ part: consuming Part) {
        bytes += part.size
        if part.isLast { fullyQueuedCommands += 1 }
        part.isSuppressed = isSuppressed
        parts.append(part)
    }

    /// Stores the result of request `number`. Returns false if that request is not waiting for one.
    mutating func receive(_ result: PartResult, size: Int = 0, _ number: UInt64) -> Bool {
        guard let index = index(of: number) else { return false }
        parts[index].result = result
        bytes += size - parts[index].size
        parts[index].size = size
        countMemory(at: index, sign: 1)
        return true
    }

    /// Stores the result of a plain read. Returns false if request `number` is not waiting for
    /// one.
    ///
    /// - Parameter record: Nil if the key does not exist.
    mutating func receive(record: RecordView?, _ number: UInt64) -> Bool {
        guard let record else { return receive(.fetched(offset: nil), number) }
        let size = record.valueLength
        guard records.count + record.size <= Self.maxRecordBytes else {
            return receive(
                .response(.entry(StoredEntry(record, mayBeStale: false))), size: size, number)
        }
        guard receive(.fetched(offset: Int32(records.count)), size: size, number) else {
            return false
        }
        records.append(contentsOf: record.encoded)
        recordCount += 1
        return true
    }

    /// Stores the result of a plain read of a large value, without copying it.
    mutating func receive(retained record: RetainedRecord, _ number: UInt64) -> Bool {
        receive(.retained(record), size: record.view.valueLength, number)
    }

    /// Whether the request at `position` has the result of a plain read.
    func isFetched(at position: Int) -> Bool {
        switch parts[head + position].result {
        case .fetched, .retained: true
        default: false
        }
    }

    func releaseSegments() {
        for index in head..<parts.count {
            if case .retained(let record) = parts[index].result { record.releaseSegment() }
        }
    }

    /// Calls `body` with the value that the request at `position` has read, or with nil if the key
    /// does not exist. Does nothing for any other result.
    func withValue(at position: Int, _ body: (FetchedValue?) -> Void) {
        switch parts[head + position].result {
        case .fetched(nil): body(nil)
        case .fetched(let offset?):
            records.withUnsafeBytes {
                body(
                    FetchedValue(RecordView(start: $0.baseAddress.unsafelyUnwrapped + Int(offset))))
            }
        case .retained(let record): withExtendedLifetime(record) { body(FetchedValue(record.view)) }
        case .response(.entry(let entry)): FetchedValue.with(entry, body)
        default: break
        }
    }

    /// Removes the last request of a command if it is the oldest in the queue, so that the caller
    /// can write its reply directly. Returns nil if the result must go through the queue.
    @inline(__always)
    mutating func removeIfOldest(_ number: UInt64) -> (
        format: ReplyFormat, version: RESPVersion, command: CommandLatencyTimer?
    )? {
        guard number == headNumber, !isEmpty, parts[head].isLast, !isReady,
            !parts[head].isSuppressed, combined.parts == 0
        else { return nil }
        let oldest = (parts[head].format, parts[head].version, parts[head].command)
        bytes -= parts[head].size
        fullyQueuedCommands -= 1
        advance(by: 1)
        return oldest
    }

    /// Returns the index in `parts` of request `number`, or nil if that request is not waiting for
    /// a result.
    private func index(of number: UInt64) -> Int? {
        let position = number &- headNumber
        guard position < UInt64(count), parts[head + Int(position)].result == nil else {
            return nil
        }
        return head + Int(position)
    }

    /// Whether all requests in a range of numbers have their results.
    func hasResults(from start: UInt64, before end: UInt64, exceptPushes: Bool = false) -> Bool {
        guard end > headNumber else { return true }
        let first = head + Int(max(start, headNumber) - headNumber)
        return parts[..<(head + Int(end - headNumber))].dropFirst(first).allSatisfy {
            $0.result != nil || exceptPushes && $0.isPush
        }
    }

    /// Returns the part of request `number` if it is waiting for its result.
    func waiting(_ number: UInt64) -> Part? { index(of: number).map { parts[$0] } }

    /// True if any GREP in the queue is still running.
    var waitsForGrep: Bool {
        parts[head...].contains { part in
            if part.result == nil, case .grep = part.format { true } else { false }
        }
    }

    /// The numbers of the GREP commands that are still running.
    var runningGreps: [UInt64] {
        (0..<count).filter {
            if self[$0].result == nil, case .grep = self[$0].format { true } else { false }
        }.map { headNumber + UInt64($0) }
    }

    /// Returns the number of the oldest command's queued requests if all have results, otherwise
    /// nil. The caller encodes the results and then calls `remove(_:)`.
    mutating func oldestCompletePartCount() -> Int? {
        while readyParts < count, parts[head + readyParts].result != nil {
            readyParts += 1
            if parts[head + readyParts - 1].isLast { return readyParts }
        }
        return nil
    }

    /// Number of results ready at the front of the queue while the oldest command still has
    /// requests to send; otherwise 0. This happens when a command has more keys than fit in the
    /// queue.
    var partialPartCount: Int { fullyQueuedCommands == 0 ? readyParts : 0 }

    /// The queue entry at the given offset from the oldest one.
    subscript(position: Int) -> Part { parts[head + position] }

    /// Adds the oldest `count` parts to the reply of a command with several keys. MGET values are
    /// written even before the command is complete.
    ///
    /// - Parameter total: The number of the command's keys, unless these parts are its last.
    /// - Returns: The failure of a key, if a part of the reply has already been written.
    mutating func combine(_ count: Int, of total: Int?, into output: inout IOBuffer)
        -> GrepvineError?
    {
        let hasSentHeader = combined.parts > 0 && combined.failure == nil
        for index in head..<head + count { combined.add(parts[index].result) }
        defer { if total == nil { combined = MultiKeyResult() } }
        switch (parts[head].format, combined.failure) {
        case (.values, nil):
            if !hasSentHeader { output.appendArrayHeader(total ?? count) }
            let version = parts[head].version
            for position in 0..<count {
                withValue(at: position) { ReplyEncoder.appendStringValue($0, version, to: &output) }
            }
        case (.values, let failure?) where hasSentHeader: return failure
        case _ where total != nil: break
        case (_, _?): if let error = combined.error { output.appendError(error) }
        case (.ok, nil), (.watch, nil): output.appendOK()
        default: output.appendInteger(combined.existed)
        }
        return nil
    }

    /// Removes the oldest `count` queue entries, whose results have been written.
    mutating func remove(_ count: Int) {
        invariant(count == readyParts, "\(count) parts are written, but \(readyParts) are ready")
        discard(count)
    }

    /// Whether one of the oldest `count` parts has failed.
    func hasFailure(inOldest count: Int) -> Bool {
        parts[head..<head + count].contains {
            if case .response(.failure) = $0.result { true } else { false }
        }
    }

    /// Discards the `count` results of the oldest command, whose last part then waits for the reply
    /// to all of it. Returns the number of that part.
    mutating func restartOldest(_ count: Int) -> UInt64 {
        invariant(count == readyParts, "\(count) parts restart, but \(readyParts) are ready")
        discard(count - 1)
        bytes -= parts[head].size
        countMemory(at: head, sign: -1)
        if case .fetched(_?) = parts[head].result { recordCount -= 1 }
        parts[head].size = 0
        parts[head].result = nil
        return headNumber
    }

    private mutating func discard(_ count: Int) {
        for index in head..<head + count {
            bytes -= parts[index].size
            countMemory(at: index, sign: -1)
            if parts[index].isLast { fullyQueuedCommands -= 1 }
            if case .fetched(_?) = parts[index].result { recordCount -= 1 }
            // Release the result now, because the slot is reclaimed only later.
            parts[index].result = nil
        }
        if recordCount == 0 { records.removeAll(keepingCapacity: true) }
        advance(by: count)
    }

    private mutating func advance(by count: Int) {
        head += count
        headNumber &+= UInt64(count)
        readyParts = 0
        if head == parts.count || head >= max(Self.maxParts, parts.count / 2) {
            parts.removeFirst(head)
            head = 0
        }
        guard isEmpty else { return }
        barrier = nil
        invariant(
            bytes | resultBytes | encodedBytes | sharedBytes | recordCount | fullyQueuedCommands
                == 0,
            rule: "W6",
            "an empty reply queue accounts for \([bytes, resultBytes, encodedBytes]) bytes")
    }

    /// Empties the queue. Results that arrive later for the removed requests are ignored.
    mutating func removeAll() { discard(count) }

    /// Frees the buffers that are not in use.
    mutating func shrink() {
        if recordCount == 0 { records = [] }
        if isEmpty { parts = [] }
    }
}

/// Specifies how the results of a command's requests are encoded as its RESP reply.
enum ReplyFormat {
    case get
    case ok
    /// The number of keys that existed.
    case existingCount
    case values
    case length
    case type
    case expiry(ExpiryFormat)
    /// The result of evaluating a read-only command on the fetched value.
    indirect case readCommand(AtomicCommand, of: GrepvineKey)
    /// A result that is encoded as it is, such as a `CommandReply` or the text of CLIENT LIST.
    case commandReply
    /// Like `commandReply`, but null is encoded as a null array, as for EXEC and BLPOP.
    case nullableArray
    /// Like `nullableArray`, for a reply whose keys lose the prefix of their database.
    case keyedReply
    /// EXEC: the replies of the plan's commands, or a null array if a watched key has changed.
    indirect case exec(ExecPlan)
    /// WATCH: replies OK and records the key's version.
    case watch
    case keyCount
    /// `CLIENT KILL ip:port`: OK, or an error if no client matched.
    case clientKill
    indirect case scanPage(KeyFilter)
    /// KEYS: an array of all matching key names.
    case allKeys
    /// RANDOMKEY: one key name, or null.
    case randomKey
    indirect case grep(GrepReplyBuffer)
    case access(ACLSubcommands.Reply)
    /// PUBSUB CHANNELS for a restricted caller, with the rule of the subcommand.
    indirect case channels(CommandRule)
}
