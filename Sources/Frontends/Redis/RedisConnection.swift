import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineEngine
import GrepvineStorage
package import GrepvineTransport

/// The server side of one Redis client connection. It does no I/O: it parses an input buffer, calls
/// the node and fills an output buffer.
///
/// The connection applies back-pressure and keeps replies in order. Apart from the fast path for
/// GET and SET, commands are implemented in `Commands/` and see only a `ClientHandle`.
///
/// Commands are parsed in batches, so that their keys can be prefetched before they execute. A
/// command that needs no other node is replied to immediately.
///
/// Hot properties are `@exclusivity(unchecked)`. This is safe because one thread runs the
/// connection and nothing that it calls re-enters it.
package final class RedisConnection {
    package let id: UInt64
    let address: String
    /// The local address of the connection.
    package var ownAddress = ""
    private let started: Instant
    /// Command statistics, shared by all Redis clients of the node.
    let log: CommandLog
    /// Index in `RESPCommandSpec.table` of the most recent command, for CLIENT LIST.
    @exclusivity(unchecked) private var latest = 0
    @exclusivity(unchecked) var state = ClientState() { didSet { noteMode() } }
    @exclusivity(unchecked) var queue = ReplyQueue()
    /// The command at the head of the input, if some of its requests have not been sent yet.
    @exclusivity(unchecked) var asking: Asking?
    /// Selects the commands whose replies are suppressed (CLIENT REPLY).
    var silence = Silence.none {
        didSet {
            noteMode()
            queue.isSilent = queue.isSilent && !silence.isNone
        }
    }
    /// True if the client's state rules out the fast path for GET and SET.
    @exclusivity(unchecked) private var isSpecial = false
    /// The number of a request that must complete before any later command starts.
    @exclusivity(unchecked) var standingAlone: UInt64?
    /// Scripts and transactions in flight, by request number.
    @exclusivity(unchecked) var programs: [UInt64: Program] = [:]
    /// The keys that each running scan has collected, by request number.
    @exclusivity(unchecked) var collections: [UInt64: KeyCollection] = [:]
    @exclusivity(unchecked) var replay = Replay()
    /// The partial result of the oldest command, if only some of its keys have completed.
    @exclusivity(unchecked) var tally = Tally()
    /// True if the node had no capacity for the next request. The caller retries `receive` once it
    /// has.
    @exclusivity(unchecked) package internal(set) var isStarved = false
    /// Tracks the cold values that must be loaded from disk before the next commands run.
    @exclusivity(unchecked) package var wait = ValueWait()
    /// Total size of the buffered GREP replies in bytes.
    @exclusivity(unchecked) var grepBytes = 0
    /// When input was last processed. TTLs in replies are relative to this time.
    @exclusivity(unchecked) var lastMoment: Moment
    /// When input or a response from the node was last processed.
    @exclusivity(unchecked) var lastAnswer: Moment
    @exclusivity(unchecked) package internal(set) var isOver = false

    @exclusivity(unchecked) var decoder: RESPCommandDecoder
    @exclusivity(unchecked) var batch: [Parsed] = []
    /// Hashes of the keys in the batch.
    @exclusivity(unchecked) var hashes: [RecordStore.Prefetch] = []
    /// Parsed by `prepare`, for the next `receive` to execute.
    @exclusivity(unchecked) var prepared: Gathered?
    /// Buffer for encoding a reply that must be queued behind earlier ones.
    private var scratch = IOBuffer()

    /// A parsed command with the partition and hash of its first argument, which is usually the
    /// key.
    struct Parsed {
        let command: RESPCommand
        /// Offset in the input at which the command ends.
        let end: Int
        let name: UInt64
        var partition: Partition
        var hash: KeyHash
    }

    static let batchSize = 32
    /// Command execution pauses while the output buffer holds this many bytes, because a short
    /// command can have a large reply.
    package static let pauseOutput = 1 << 20
    /// Maximum size of the input buffer in bytes: the largest command plus 64 KiB.
    package static let longestInput = RESPLimits().command + 1 << 16

    package init(id: UInt64, address: String, limits: NodeLimits, log: CommandLog, now: Moment) {
        self.id = id
        self.address = address
        self.log = log
        started = now.instant
        (lastMoment, lastAnswer) = (now, now)
        // The decoder lets oversized keys through, because the node rejects them with a more
        // specific error.
        decoder = RESPCommandDecoder(
            limits: RESPLimits(bulk: max(limits.value, Key.longest + 1)))
        batch.reserveCapacity(Self.batchSize)
        hashes.reserveCapacity(Self.batchSize)
    }

    package var wantsInput: Bool {
        !isOver && !isStarved && queue.hasRoom && !isBarred && !wait.isOn
            && (asking?.standsAlone != true || queue.isEmpty)
    }

    /// True while a barrier command is waiting for its reply.
    private var isBarred: Bool { standingAlone != nil && !queue.isEmpty }

    /// True if the client is blocked in a command such as BLPOP.
    package var isPatient: Bool { standingAlone.flatMap { programs[$0]?.patience } != nil }

    package var isIdle: Bool { queue.isEmpty && asking == nil && !wait.isOn }

    /// True if a multi-key command or a replayed transaction has started but is not fully
    /// submitted.
    package var isHalfWay: Bool { asking != nil || replay.remaining > 0 }

    /// True while a GREP is running. The search occupies other nodes, and a client that has
    /// half-closed its connection may no longer be waiting for it.
    package var waitsForGrep: Bool { queue.waitsForGrep }

    /// Executes complete commands from `input` until none is left or back-pressure applies.
    package func receive(_ input: inout IOBuffer, node: inout Node, output: inout IOBuffer) {
        defer { node.endGathering() }
        (lastMoment, lastAnswer) = (node.now, node.now)
        isStarved = false
        guard proceed(&input, node: &node, output: &output) else { return }
        var ahead = takePrepared(output)
        while wantsInput, output.count < Self.pauseOutput {
            if ahead == nil, !passOver(&input, &output) { return }
            let gathered = ahead ?? gather(input.readable, node)
            ahead = nil
            if node.replica.store.hasColdValues, waitsForValues(input.readable.first, node) {
                return
            }
            var done = 0
            for (place, parsed) in batch.enumerated()
            where !isOver && output.count < Self.pauseOutput {
                if parsed.name != Self.get, parsed.name != Self.set {
                    node.isGathering =
                        place + 1 < batch.count
                        ? batch[place + 1].hash == parsed.hash : !gathered.isAll
                }
                execute(parsed, node: &node, output: &output)
                if replay.remaining > 0, replay.commands == nil { noteStep(place) }
                if asking != nil { break }
                done = parsed.end
                if replay.commands != nil || isBarred { break }
            }
            let isWhole = isOver || done == batch.last?.end ?? 0
            batch.removeAll(keepingCapacity: true)
            if let commands = replay.commands {
                replay.commands = nil
                decoder.restart()
                input.consume(done)
                input.prepend(commands)
                continue
            }
            guard isWhole else {
                // Commands that were parsed but not executed stay in the input and are parsed
                // again.
                decoder.restart()
                return input.consume(done)
            }
            input.consume(gathered.length)
            if let refusal = gathered.refusal { refuse(refusal, node, &output) }
            if let error = gathered.error { end(error, &output) }
            if gathered.isHTTP {
                node.context.warn("http-to-redis-port", ["address": .text(address)])
                isOver = true
            }
            if gathered.isAll { return }
        }
    }

    /// Called after a replayed command of a transaction has started. Makes the next command wait
    /// for its reply, so that other clients see their effects in order. Commands on the same key
    /// are already ordered and do not wait.
    private func noteStep(_ place: Int) {
        replay.remaining -= 1
        guard replay.isInOrder, replay.remaining > 0, !queue.isEmpty, asking == nil,
            standingAlone == nil,
            place + 1 >= batch.count || batch[place + 1].hash != batch[place].hash
        else { return }
        standingAlone = queue.next &- 1
    }

    /// Returns true if the batch must wait for cold values, in which case it is discarded and
    /// parsed again later. An inline command never waits, because it cannot be parsed twice.
    private func waitsForValues(_ first: UInt8?, _ node: borrowing Node) -> Bool {
        guard first == UInt8(ascii: "*"), wait.isWorthALook(),
            wait.begin(node.replica.store.absentValues(of: hashes + furtherHashes(node)))
        else { return false }
        batch.removeAll(keepingCapacity: true)
        decoder.restart()
        return true
    }

    /// Discards the remaining bytes of an oversized command. Returns false while more of them are
    /// expected.
    private func passOver(_ input: inout IOBuffer, _ output: inout IOBuffer) -> Bool {
        guard decoder.isPassing else { return true }
        do throws(RESPProtocolError) {
            input.consume(try decoder.pass(over: input.readable))
        } catch {
            end(error, &output)
        }
        return !decoder.isPassing
    }

    private func refuse(
        _ refusal: RESPRefusal, _ node: borrowing Node, _ output: inout IOBuffer
    ) {
        let text =
            switch refusal {
            case .argument(let count): ErrorReply.text(for: node.context.tooLarge(count))
            case .command(let limit):
                "ERR command exceeds the limit of \(limit) bytes; nothing was executed"
            }
        respond(&output) { $0.appendError(text) }
    }

    private func end(_ error: RESPProtocolError, _ output: inout IOBuffer) {
        respond(&output) { $0.appendError("ERR \(error)") }
        isOver = true
    }

    /// Executes a command on the fast path if possible, otherwise through the command table.
    private func execute(_ parsed: Parsed, node: inout Node, output: inout IOBuffer) {
        if !isSpecial, !log.isMonitored, executePlain(parsed, node: &node, output: &output) {
            return
        }
        executeByTable(parsed, node: &node, output: &output)
    }

    /// Records the start of the command with table index `number`, for INFO and CLIENT LIST.
    func note(_ number: Int) {
        log.count(number)
        latest = number
    }

    private func noteMode() {
        isSpecial = state.needsGeneralPath || !silence.isNone
    }

    private func executeByTable(_ parsed: Parsed, node: inout Node, output: inout IOBuffer) {
        if silence.isNone {
            executeByTable(parsed, node: &node, replies: &output)
        } else {
            var replies = IOBuffer()
            queue.isSilent = true
            executeByTable(parsed, node: &node, replies: &replies)
            queue.isSilent = false
            // CLIENT REPLY ON and RESET end the suppression, so their own replies are sent.
            if silence.isNone { output.append(replies.bytes) }
            if case .nextCommand(isNew: false) = silence, asking == nil, replay.commands == nil {
                silence = .none
            }
        }
        if case .nextCommand(isNew: true) = silence { silence = .nextCommand(isNew: false) }
        flush(&output, node: &node)
    }

    private func executeByTable(
        _ parsed: Parsed, node: inout Node, replies output: inout IOBuffer
    ) {
        let command = parsed.command
        let name = decoder[command, 0]
        let known = RESPCommandSpec.named(name)
        if state.database > 0, let known, known.accepts(arguments: command.count),
            replay.addPrefix(of: state.database, to: decoder.arguments(of: command), known)
        {
            return
        }
        if state.transaction != nil, known?.traits.contains(.immediate) != true {
            return TransactionCommands.enqueue(
                ClientHandle(self), known, decoder.arguments(of: command),
                unknown: unknown(command), node: node,
                output: &output)
        }
        guard let spec = known else {
            return respond(&output) { $0.appendError(unknown(command)) }
        }
        guard spec.accepts(arguments: command.count) else {
            return respond(&output) {
                $0.appendError("ERR wrong number of arguments for '\(spec.name)' command")
            }
        }
        guard !state.onlyListens || spec.traits.contains(.whileListening) else {
            return respond(&output) {
                $0.appendError(
                    "ERR Can't execute '\(spec.name)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE /"
                        + " PING / QUIT / RESET are allowed in this context")
            }
        }
        let arguments = decoder.arguments(of: command)
        if let moved = ClusterCommands.redirection(spec, arguments, node) {
            return respond(&output) { $0.appendError(moved) }
        }
        note(spec.number)
        if log.isMonitored, !spec.traits.contains(.secret) {
            show(arguments, to: &node)
        }
        spec.action(ClientHandle(self), arguments, &node, &output)
        if !queue.isEmpty { queue.note(AskedCommand(spec.number, arguments, at: node.now.instant)) }
        if asking != nil {
            asking?.places = arguments.saved
            asking?.length = command.length
        }
        if state.isTracking, spec.isWrite { deliver(.invalidation, output: &output) }
    }

    /// Sends a command to all clients in MONITOR mode.
    private func show(_ arguments: RESPArguments, to node: inout Node) {
        let (text, clients) = log.line(arguments, from: self, now: node.now.wall)
        for client in clients { node.context.effects.append(.line(text, to: client)) }
    }

    private func unknown(_ command: RESPCommand) -> String {
        let words = (1..<min(command.count, 8)).map {
            "'\(String(decoding: decoder[command, $0].prefix(64), as: UTF8.self))'"
        }
        let name = String(decoding: decoder[command, 0].prefix(64), as: UTF8.self)
        return "ERR unknown command '\(name)', with args beginning with: "
            + words.joined(separator: " ")
    }

    /// Writes a reply immediately, or queues it if earlier commands are still waiting.
    func respond(_ output: inout IOBuffer, _ write: (inout IOBuffer) -> Void) {
        if queue.isEmpty { return write(&output) }
        write(&scratch)
        queue.append(ready: scratch.bytes)
        scratch.removeAll()
    }

    /// Returns this connection's line in CLIENT LIST.
    package func summary(_ subscriptions: Subscriptions, now: Instant) -> String {
        let age = max(0, (now - started).wholeMilliseconds / 1000)
        let idle = max(0, (now - lastMoment.instant).wholeMilliseconds / 1000)
        let counts = [Subscriptions.Kind.channel, .pattern, .shard].map {
            subscriptions.names($0, of: id).count
        }
        let redirection = subscriptions.trackers[id].map { $0 == id ? "0" : "\($0)" } ?? "-1"
        // Keep Redis's field order, because some client libraries read the fields by position.
        return "id=\(id) addr=\(address) laddr=\(ownAddress) fd=-1 name=\(state.name)"
            + " age=\(age) idle=\(idle) flags=\(state.isListening ? "P" : "N")"
            + " db=\(state.database) sub=\(counts[0]) psub=\(counts[1]) ssub=\(counts[2])"
            + " multi=\(state.transaction?.commands.count ?? -1)"
            + " watch=\(state.watched?.keys.count ?? 0) qbuf=0 qbuf-free=0 argv-mem=0"
            + " multi-mem=\(state.transaction?.bytes ?? 0) rbs=0 rbp=0 obl=0"
            + " oll=\(queue.count) omem=0 tot-mem=0 events=r"
            + " cmd=\(RESPCommandSpec.table[latest].name)"
            + " user=default redir=\(redirection) resp=\(state.version.rawValue)"
            + " lib-name=\(state.library.name) lib-ver=\(state.library.version)\n"
    }

    /// Releases the memory that the decoder allocated for commands with many arguments. Call this
    /// when the connection is idle.
    package func shrink() { decoder.shrink() }
}
