package import GrepvineDistCore
package import GrepvineEngine
import GrepvineStorage
package import GrepvineTransport

/// The Redis face of one connection. Pure: bytes in, bytes out, and a node in between.
///
/// Commands are taken in batches: while one is parsed, the memory that it will need is already on
/// its way. A command that this node can answer alone is answered in place.
///
/// `@exclusivity(unchecked)` where a command would pay for the check: one thread runs a session,
/// and nothing that it calls comes back to it.
package final class RESPSession {
    package let id: UInt64
    let address: String
    /// The local address of the connection.
    package var ownAddress = ""
    let started: Instant
    /// Shared by the Redis clients of a node.
    let log: CommandLog
    /// The command that began last, in `RESPCommandSpec.table`.
    @exclusivity(unchecked) private(set) var latest = 0
    @exclusivity(unchecked) var version = RESPVersion.two
    @exclusivity(unchecked) var readLevel: Consistency?
    @exclusivity(unchecked) var writeLevel: Consistency?
    var clientName = ""
    var library = (name: "", version: "")
    @exclusivity(unchecked) var queue = ReplyQueue()
    /// The command at the head of the input, when its keys are asked for piece by piece.
    @exclusivity(unchecked) var asking: Asking?
    /// The client has subscribed to something.
    var isListening = false { didSet { noteMode() } }
    /// Open since MULTI.
    var transaction: Transaction? { didSet { noteMode() } }
    /// The client caches values in its own memory (CLIENT TRACKING).
    var isTracking = false { didSet { noteMode() } }
    /// Chosen with SELECT.
    var database = 0 { didSet { noteMode() } }
    /// So many of the next commands have the prefix of the database already.
    @exclusivity(unchecked) var translations = 0
    /// Which commands get no reply (CLIENT REPLY).
    var silence = Silence.none {
        didSet {
            noteMode()
            queue.isSilent = queue.isSilent && !silence.isNone
        }
    }
    /// GET and SET are not what they usually are.
    @exclusivity(unchecked) private var isSpecial = false
    @exclusivity(unchecked) var watched: Watch?
    /// The number of a command that none may follow until it is answered.
    @exclusivity(unchecked) var standingAlone: UInt64?
    /// Scripts and transactions under way, by the number of their reply.
    @exclusivity(unchecked) var programs: [UInt64: Program] = [:]
    /// What KEYS has found so far, by the number of its reply.
    @exclusivity(unchecked) var collections: [UInt64: KeyCollection] = [:]
    /// Commands that EXEC lets go, to be done before the rest of the input.
    @exclusivity(unchecked) var replay: [UInt8]?
    /// So many of the next commands are those of a transaction, and whether each of them waits for
    /// the one before.
    @exclusivity(unchecked) var transactionRest = (count: 0, isInOrder: false)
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

    enum Silence {
        case none
        /// `isNew`: the command that says so is still under way.
        case nextCommand(isNew: Bool)
        case allCommands

        var isNone: Bool { if case .none = self { true } else { false } }
    }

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
            if node.ground.store.hasColdValues, waitsForValues(input.readable.first, node) {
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
                if transactionRest.count > 0, replay == nil { noteStep(place) }
                if asking != nil { break }
                done = parsed.end
                if replay != nil || isBarred { break }
            }
            let isWhole = isOver || done == batch.last?.end ?? 0
            batch.removeAll(keepingCapacity: true)
            if let commands = replay {
                replay = nil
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
                node.ground.warn("http-to-redis-port", ["address": .text(address)])
                isOver = true
            }
            if gathered.isAll { return }
        }
    }

    /// Whether the batch must wait for the disk; then it is parsed again. That cannot be done with
    /// an inline command.
    private func waitsForValues(_ first: UInt8?, _ node: borrowing Node) -> Bool {
        guard first == UInt8(ascii: "*"), wait.isWorthALook(),
            wait.begin(node.ground.store.absentValues(of: hashes + furtherHashes(node)))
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
            case .argument(let count): Self.error(node.ground.tooLarge(count))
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
        isSpecial =
            transaction != nil || isListening || isTracking || database > 0
            || !silence.isNone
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
            if case .nextCommand(isNew: false) = silence, asking == nil, replay == nil {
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
        if database > 0, let known, known.accepts(arguments: command.count),
            let translated = translated(known, decoder.arguments(of: command))
        {
            replay = translated
            return
        }
        if transaction != nil, known?.traits.contains(.immediate) != true {
            return queue(
                known, decoder.arguments(of: command), unknown: unknown(command), node: node,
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
        guard !onlyListens || spec.traits.contains(.whileListening) else {
            return respond(&output) {
                $0.appendError(
                    "ERR Can't execute '\(spec.name)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE /"
                        + " PING / QUIT / RESET are allowed in this context")
            }
        }
        let arguments = decoder.arguments(of: command)
        if let moved = redirection(spec, arguments, node) {
            return respond(&output) { $0.appendError(moved) }
        }
        note(spec.number)
        if log.isMonitored, !spec.traits.contains(.secret) {
            show(arguments, to: &node)
        }
        spec.action(self, arguments, &node, &output)
        if !queue.isEmpty { queue.note(AskedCommand(spec.number, arguments, at: node.now.instant)) }
        if asking != nil {
            asking?.places = arguments.saved
            asking?.length = command.length
        }
        if isTracking, spec.isWrite { deliver(.invalidation, output: &output) }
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

    /// A response from other owners; every reply that is complete and next in order leaves.
    package func deliver(
        _ response: Response, _ number: UInt64, node: inout Node, output: inout IOBuffer
    ) {
        var size = 0
        lastAnswer = node.now
        switch response {
        case .hits(let batch):
            return collect(batch, number, node: &node, output: &output)
        case .entry(let entry?) where entry.contentType.hasPieces:
            if readsPieces(of: entry, number, node: &node) { return }
        case .entry, .operated: size = response.valueBytes
        case .failure:
            asking?.failed(number)
            collections[number] = nil
        default: break
        }
        if !programs.isEmpty, goesOn(response, number, node: &node) { return }
        guard queue.receive(.response(response), size: size, number) else { return }
        flush(&output, node: &node)
    }

    package func deliver(
        _ page: KeysPage, _ number: UInt64, node: inout Node, output: inout IOBuffer
    ) {
        var page = page
        if collect(&page, number, node: &node) { return }
        let size = page.keys.reduce(0) { $0 + $1.bytes.count }
        let isTooLong = page.count == KeysPage.refusal.count
        let answer: ReplyQueue.Answer =
            isTooLong ? .response(.failure(KeyCollection.tooMany)) : .page(page)
        guard queue.receive(answer, size: size, number) else { return }
        flush(&output, node: &node)
    }

    /// Gives back the memory of commands with very many arguments. For idle times.
    package func shrink() { decoder.shrink() }
}
