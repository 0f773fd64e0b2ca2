import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineEngine
import GrepvineStorage
package import GrepvineTransport

/// The Redis face of one connection. Pure: bytes in, bytes out, and a node in between.
///
/// The connection parses, applies back-pressure and keeps replies in order. Apart from the fast
/// path for GET and SET, commands are implemented in `Commands/` and see only a `ClientHandle`.
///
/// Commands are taken in batches: while one is parsed, the memory that it will need is already on
/// its way. A command that this node can answer alone is answered in place.
///
/// `@exclusivity(unchecked)` where a command would pay for the check: one thread runs a session,
/// and nothing that it calls comes back to it.
package final class RedisConnection {
    package let id: UInt64
    let address: String
    /// The local address of the connection.
    package var ownAddress = ""
    private let started: Instant
    /// Shared by the Redis clients of a node.
    let log: CommandLog
    /// The command that began last, in `RESPCommandSpec.table`.
    @exclusivity(unchecked) private var latest = 0
    @exclusivity(unchecked) var state = ClientState() { didSet { noteMode() } }
    @exclusivity(unchecked) var queue = ReplyQueue()
    /// The command at the head of the input, when its keys are asked for piece by piece.
    @exclusivity(unchecked) var asking: Asking?
    /// Which commands get no reply (CLIENT REPLY).
    var silence = Silence.none {
        didSet {
            noteMode()
            queue.isSilent = queue.isSilent && !silence.isNone
        }
    }
    /// GET and SET are not what they usually are.
    @exclusivity(unchecked) private var isSpecial = false
    /// The number of a command that none may follow until it is answered.
    @exclusivity(unchecked) var standingAlone: UInt64?
    /// Scripts and transactions under way, by the number of their reply.
    @exclusivity(unchecked) var programs: [UInt64: Program] = [:]
    /// What KEYS has found so far, by the number of its reply.
    @exclusivity(unchecked) var collections: [UInt64: KeyCollection] = [:]
    @exclusivity(unchecked) var replay = Replay()
    /// The partial result of the oldest command, when some of its keys are already answered.
    @exclusivity(unchecked) var tally = Tally()
    /// The node has no room for what comes next: it is to be tried again once it has.
    @exclusivity(unchecked) package internal(set) var isStarved = false
    /// For values of the next commands.
    @exclusivity(unchecked) package var wait = ValueWait()
    /// Held by greps whose replies wait.
    @exclusivity(unchecked) var grepBytes = 0
    /// When the latest bytes came: what relative answers count from.
    @exclusivity(unchecked) var lastMoment: Moment
    /// When something was last heard from the client or from other owners.
    @exclusivity(unchecked) var lastAnswer: Moment
    @exclusivity(unchecked) package internal(set) var isOver = false

    @exclusivity(unchecked) var decoder: RESPCommandDecoder
    @exclusivity(unchecked) var batch: [Parsed] = []
    /// Hashes of the keys in the batch.
    @exclusivity(unchecked) var hashes: [RecordStore.Prefetch] = []
    /// Parsed by `prepare`, for the next `receive` to execute.
    @exclusivity(unchecked) var prepared: Gathered?
    /// Replies that wait behind others are made here.
    private var scratch = IOBuffer()

    /// A command, and where its first key lies.
    struct Parsed {
        let command: RESPCommand
        /// Where the command ends in what was gathered.
        let end: Int
        let name: UInt64
        var partition: Partition
        var hash: KeyHash
    }

    static let batchSize = 32
    /// With so many bytes waiting to be sent nothing more is done: short commands can have
    /// long answers.
    package static let pauseOutput = 1 << 20
    /// The longest command and a little of the next.
    package static let longestInput = RESPLimits().command + 1 << 16

    package init(id: UInt64, address: String, limits: NodeLimits, log: CommandLog, now: Moment) {
        self.id = id
        self.address = address
        self.log = log
        started = now.instant
        (lastMoment, lastAnswer) = (now, now)
        // Keys are judged by the node, which says more.
        decoder = RESPCommandDecoder(
            limits: RESPLimits(bulk: max(limits.value, Key.longest + 1)))
        batch.reserveCapacity(Self.batchSize)
        hashes.reserveCapacity(Self.batchSize)
    }

    package var wantsInput: Bool {
        !isOver && !isStarved && queue.hasRoom && !isBarred && !wait.isOn
            && (asking?.standsAlone != true || queue.isEmpty)
    }

    /// What stands alone is not answered yet.
    private var isBarred: Bool { standingAlone != nil && !queue.isEmpty }

    /// The client is blocked, waiting for something that others may do at any time.
    package var isPatient: Bool { standingAlone.flatMap { programs[$0]?.patience } != nil }

    package var isIdle: Bool { queue.isEmpty && asking == nil && !wait.isOn }

    /// Part of what the client has asked for is done, and the rest must follow.
    package var isHalfWay: Bool { asking != nil || replay.remaining > 0 }

    /// Other nodes work for a client of whom nobody knows, once it has sent its last byte, whether
    /// it is still there.
    package var waitsForGrep: Bool { queue.waitsForGrep }

    /// Takes whole commands off the input until there are none, or too much is open.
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
                // What was parsed and not executed is parsed again.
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

    /// A command of a transaction has begun. The next one waits for its answer, so that others see
    /// what both do in this order, unless both are about one key, which keeps the order anyway.
    private func noteStep(_ place: Int) {
        replay.remaining -= 1
        guard replay.isInOrder, replay.remaining > 0, !queue.isEmpty, asking == nil,
            standingAlone == nil,
            place + 1 >= batch.count || batch[place + 1].hash != batch[place].hash
        else { return }
        standingAlone = queue.next &- 1
    }

    /// Whether the batch must wait for the disk; then it is parsed again. That cannot be done with
    /// an inline command.
    private func waitsForValues(_ first: UInt8?, _ node: borrowing Node) -> Bool {
        guard first == UInt8(ascii: "*"), wait.isWorthALook(),
            wait.begin(node.replica.store.absentValues(of: hashes + furtherHashes(node)))
        else { return false }
        batch.removeAll(keepingCapacity: true)
        decoder.restart()
        return true
    }

    /// Lets the rest of a command go by that was refused. False while more of it must come.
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
                "ERR command is longer than the limit of \(limit) bytes; nothing was done"
            }
        respond(&output) { $0.appendError(text) }
    }

    private func end(_ error: RESPProtocolError, _ output: inout IOBuffer) {
        respond(&output) { $0.appendError("ERR \(error)") }
        isOver = true
    }

    /// The two commands that matter most first, and everything else by the table.
    private func execute(_ parsed: Parsed, node: inout Node, output: inout IOBuffer) {
        if !isSpecial, !log.isMonitored, executePlain(parsed, node: &node, output: &output) {
            return
        }
        executeByTable(parsed, node: &node, output: &output)
    }

    /// A command begins.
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
            // CLIENT REPLY ON and RESET are answered.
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

    /// Tells those who watch (MONITOR).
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

    /// Writes a reply now, or queues it behind those that wait.
    func respond(_ output: inout IOBuffer, _ write: (inout IOBuffer) -> Void) {
        if queue.isEmpty { return write(&output) }
        write(&scratch)
        queue.append(ready: scratch.bytes)
        scratch.removeAll()
    }

    /// The line of this connection in CLIENT LIST.
    package func summary(_ subscriptions: Subscriptions, now: Instant) -> String {
        let age = max(0, (now - started).wholeMilliseconds / 1000)
        let idle = max(0, (now - lastMoment.instant).wholeMilliseconds / 1000)
        let counts = [Subscriptions.Kind.channel, .pattern, .shard].map {
            subscriptions.names($0, of: id).count
        }
        let redirection = subscriptions.trackers[id].map { $0 == id ? "0" : "\($0)" } ?? "-1"
        // Some libraries take the fields by their places.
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

    /// Gives back the memory of commands with very many arguments. For idle times.
    package func shrink() { decoder.shrink() }
}
