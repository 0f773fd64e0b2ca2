import GrepvineDataTypes
import GrepvineDistCore
package import GrepvineEngine
import GrepvineStorage
import GrepvineTransport

/// Sends the requests of a command to the node, and follow-up requests when a response is partial.
extension RedisConnection {
    /// Reserves a command's reply and sends as many of its requests as back-pressure allows. Even
    /// immediate responses are delivered later, as effects.
    func ask(
        _ asking: Asking, _ arguments: RESPArguments, node: inout Node, output: borrowing IOBuffer
    ) {
        var asking = asking
        asking.first = queue.next
        if !begin(&asking, arguments, node: &node, output: output) {
            self.asking = asking
        }
    }

    /// Sends the remaining requests of the pending command, if there is one. Returns false if the
    /// connection cannot process further input yet.
    func proceed(_ input: inout IOBuffer, node: inout Node, output: inout IOBuffer) -> Bool {
        guard var asking else { return true }
        self.asking = nil
        queue.isSilent = !silence.isNone
        defer { queue.isSilent = false }
        let start = UnsafeRawPointer(input.readable.baseAddress!)
        let isWhole = asking.places.withUnsafeBufferPointer { places in
            begin(&asking, RESPArguments(of: start, places), node: &node, output: output)
        }
        guard isWhole else {
            self.asking = asking
            return false
        }
        input.consume(asking.length)
        if case .nextCommand = silence { silence = .none }
        flush(&output, node: &node)
        return !isOver
    }

    /// Sends requests until all are sent (true) or back-pressure applies (false). A reply may be of
    /// any size, but a client that does not read its output cannot start more requests (W6).
    private func begin(
        _ asking: inout Asking, _ arguments: RESPArguments, node: inout Node,
        output: borrowing IOBuffer
    ) -> Bool {
        while asking.begun < asking.parts {
            if asking.hasFailed {
                queue.endCommand(asking.form, state.version)
                return true
            }
            guard queue.hasRoom, output.count < Self.pauseOutput else { return false }
            guard !asking.standsAlone || asking.begun > 0 || queue.isEmpty else { return false }
            guard node.hasRoom else {
                isStarved = true
                return false
            }
            let id = RequestID(session: self.id, number: queue.next)
            if asking.standsAlone { standingAlone = id.number }
            let index = asking.begun
            asking.begun += 1
            switch asking.question {
            case .walk(let walk): begin(walk, id, node: &node)
            case .program(let program):
                programs[id.number] = program
                queue.append(asking.form, state.version)
                node.run(program, id)
            default:
                if case .operation(_, _, let program?) = asking.question {
                    programs[id.number] = program
                }
                let (request, size) = request(asking.question, index, arguments, node)
                queue.append(
                    asking.form, state.version, isLast: asking.begun == asking.parts, size: size)
                node.handle(.request(request, id, deadline: nil), at: node.now)
            }
        }
        return true
    }

    /// Builds request `index` of a command. Also returns the number of bytes that it is expected to
    /// hold while in flight.
    private func request(
        _ question: Asking.Question, _ index: Int, _ arguments: RESPArguments,
        _ node: borrowing Node
    ) -> (Request, Int) {
        switch question {
        case .operation(let operation, let place, _):
            return step(operation, on: arguments[place], node)
        case .watch: return step(Operation("exists"), on: arguments[index + 1], node)
        case .set(let options):
            let value = arguments[options.value]
            return (
                .set(
                    Key(Array(arguments[1])), value: Array(value), .bytes, options.expiration,
                    state.writeLevel), value.count
            )
        case .pair:
            let value = arguments[index * 2 + 2]
            return (
                .set(
                    Key(Array(arguments[index * 2 + 1])), value: Array(value), .bytes, .never,
                    state.writeLevel), value.count
            )
        case .flush, .program, .walk: return (.flush, 0)
        case .explanation: return (.explain(Key(Array(arguments[1]))), 0)
        case .value, .deletion, .expiry: break
        }
        let key = Key(Array(arguments[index + 1]))
        let size = node.expectedBytes(arguments[index + 1])
        switch question {
        case .deletion: return (.delete(key, state.writeLevel), size)
        case .expiry(let expiration): return (.expire(key, expiration, state.writeLevel), size)
        default: return (.get(key, state.readLevel), size)
        }
    }

    private func step(
        _ operation: Operation, on key: UnsafeRawBufferPointer, _ node: borrowing Node
    ) -> (Request, Int) {
        // A command queued behind others on the same key is batched with them, so only its own size
        // counts, not the value's.
        let isNext = node.isFree(key, for: id)
        return (
            .operate(Key(Array(key)), operation),
            isNext ? max(operation.size, node.expectedBytes(key)) : operation.size
        )
    }

    /// Starts a key scan or count. SCAN fetches one page; the other commands collect pages as
    /// needed.
    private func begin(_ walk: KeyWalk, _ request: RequestID, node: inout Node) {
        queue.append(walk.form, state.version)
        if case .anyKey = walk.form {
            collections[request.number] = KeyCollection(
                walk.filter, needsOne: true, isOfAll: walk.isOfAll)
        } else if walk.isOfAll {
            collections[request.number] = KeyCollection(walk.filter)
        }
        if case .keyCount = walk.form, !walk.isOfAll {
            return node.keyQueries.count(request, &node.context, node.replica)
        }
        node.keyQueries.scan(
            from: walk.cursor, limit: walk.limit, kind: walk.filter.kind, request, &node.context,
            node.replica)
    }

    /// Adds a page to the scan of request `number`. Returns true if the request continues;
    /// otherwise `page` holds the final result.
    func collect(_ page: inout KeysPage, _ number: UInt64, node: inout Node) -> Bool {
        guard var collection = collections[number] else { return false }
        collection.add(page)
        guard collection.goesOn(behind: page) else {
            collections[number] = nil
            if var program = programs[number] {
                program.names[collection.filter.pattern ?? []] = collection.keys
                programs[number] = program
                node.run(program, RequestID(session: id, number: number))
                return true
            }
            page.keys = collection.keys
            if collection.needsOne, !page.keys.isEmpty {
                let place = node.keyQueries.anyNumber(&node.context) % UInt64(page.keys.count)
                page.keys = [page.keys[Int(place)]]
            }
            page.count = collection.isFull ? KeysPage.refusal.count : UInt64(page.keys.count)
            return false
        }
        collections[number] = collection
        node.keyQueries.scan(
            from: page.cursor, limit: KeyWalk.keysPerPage, RequestID(session: id, number: number),
            &node.context, node.replica)
        return true
    }

    /// Scans for the keys that match `pattern` on behalf of a transaction, which is rerun when the
    /// scan completes.
    package func find(_ pattern: [UInt8], for number: UInt64, node: inout Node) {
        let isOfAll = pattern == Array(Workspace.otherDatabases.utf8)
        collections[number] = KeyCollection(
            KeyFilter(
                pattern: pattern, database: isOfAll ? nil : state.database, isForScript: true))
        node.keyQueries.scan(
            from: 0, limit: KeyWalk.keysPerPage, RequestID(session: id, number: number),
            &node.context, node.replica)
    }

    /// Resubmits request `number` if its response asks for it, as when a single-key script accesses
    /// other keys and must run as a transaction. Returns false if the response is final.
    func goesOn(_ response: Response, _ number: UInt64, node: inout Node) -> Bool {
        guard var program = programs[number] else { return false }
        let request = RequestID(session: id, number: number)
        switch response {
        case .operated(.error(ScriptError.needsTransaction), _): break
        // FLUSHDB either needs another round of deletions, or has found that no other database has
        // keys and can use FLUSHALL.
        case .operated(Workspace.isNotDone, _):
            program.names = [:]
            programs[number] = program
        case .operated(Workspace.isOnlyDatabase, _):
            programs[number] = nil
            node.handle(.request(.flush, request, deadline: nil), at: node.now)
            return true
        default:
            programs[number] = nil
            return false
        }
        node.run(program, request)
        return true
    }

    /// Retries a read as an atomic command if it needs chunks that `entry` does not contain, as
    /// happens just after a collection was split into chunks. Returns true if it retried.
    func readsPieces(of entry: Entry, _ number: UInt64, node: inout Node) -> Bool {
        guard let (operation, key) = queue.waitingReading(number) else { return false }
        var value: StoredValue? = StoredValue(entry.value, entry.contentType, expiry: entry.expiry)
        _ = encoder.result(of: operation, on: &value)
        guard value?.wanted.isEmpty == false else { return false }
        node.noteLong(key)
        let id = RequestID(session: id, number: number)
        node.handle(.request(.operate(key, operation), id, deadline: nil), at: node.now)
        return true
    }

    /// Maximum total size of one connection's buffered GREP replies, in bytes.
    private static let mostGrepBytes = 16 << 20

    /// Buffers a batch of grep hits and requests the next one, until the summary arrives. Cancels
    /// the search if the buffer is full.
    func collect(_ batch: GrepBatch, _ number: UInt64, node: inout Node, output: inout IOBuffer) {
        guard let grep = queue.waitingGrep(number) else { return }
        let (before, wasCut) = (grep.size, grep.isCut)
        let hasRoom = grep.add(
            batch.hits, room: Self.mostGrepBytes - grepBytes, isAlone: grepBytes == before)
        grepBytes += grep.size - before
        if grep.isCut, !wasCut { node.context.metrics.grep.repliesCut += 1 }
        if let summary = batch.summary {
            grep.end(summary, now: node.now.instant) {
                node.greps.cursor(at: $0, of: grep.query, node.context)
            }
            _ = queue.receive(.response(.hits(GrepBatch(stream: 0, hits: []))), number)
            return flush(&output, node: &node)
        }
        let next: Request =
            hasRoom ? .grepNext(stream: batch.stream) : .grepCancel(stream: batch.stream)
        node.handle(
            .request(next, RequestID(session: id, number: number), deadline: nil), at: node.now)
    }
}
