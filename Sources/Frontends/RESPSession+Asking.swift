import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// A command that the node is asked about, one request a key. One with more keys than may wait at
/// once stays at the head of the input until the last of them is asked for.
struct Asking {
    /// What the node is asked: about the next key of the command, unless it says otherwise.
    enum Question {
        case value
        case set(SetOptions)
        /// The next key and the value behind it (MSET).
        case pair
        case deletion
        case expiry(Expiration)
        case explanation
        /// Which version the key has.
        case watch
        /// Does it in one step to the key that is this argument. A script that turns out to touch
        /// others goes on as the program.
        case operation(Operation, key: Int, widening: Program? = nil)
        /// Does it in one step to several keys.
        case program(Program)
        /// Walks all keys.
        case walk(KeyWalk)
        case flush
    }

    let question: Question
    let form: RESPForm
    /// Requests in all, and how many of them were made.
    let parts: Int
    /// The command waits until earlier ones are answered, and later ones wait for its answer.
    let standsAlone: Bool
    var begun = 0
    /// The number of the first one.
    var first: UInt64 = 0
    /// Some key was refused: no more of them are asked for.
    private(set) var hasFailed = false
    /// Where its arguments lie, and its length, once it has to wait.
    var places: [RESPPlace] = []
    var length = 0

    init(_ question: Question, _ form: RESPForm, parts: Int, standsAlone: Bool = false) {
        self.question = question
        self.form = form
        self.parts = parts
        self.standsAlone = standsAlone
    }

    /// A request failed; it may be one of an earlier command.
    mutating func failed(_ number: UInt64) {
        if number &- first < UInt64(begun) { hasFailed = true }
    }
}

extension RESPSession {
    /// Queues a reply and makes the requests that it needs, as many as there is room for. Answers
    /// that come at once are among the effects like all others.
    func ask(_ asking: Asking, _ arguments: Arguments, node: inout Node, output: borrowing IOBuffer)
    {
        var asking = asking
        asking.first = queue.next
        if !begin(&asking, arguments, node: &node, output: output) {
            self.asking = asking
        }
    }

    /// Goes on with the command at the head of the input. False as long as it must wait.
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

    /// A client that reads gets all that it asks for, however much that is; one that does not is
    /// kept from asking for more (W6).
    private func begin(
        _ asking: inout Asking, _ arguments: Arguments, node: inout Node, output: borrowing IOBuffer
    ) -> Bool {
        while asking.begun < asking.parts {
            if asking.hasFailed {
                queue.endCommand(asking.form, version)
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
                queue.append(asking.form, version)
                node.run(program, id)
            default:
                if case .operation(_, _, let program?) = asking.question {
                    programs[id.number] = program
                }
                let (request, size) = request(asking.question, index, arguments, node)
                queue.append(
                    asking.form, version, isLast: asking.begun == asking.parts, size: size)
                node.handle(.request(request, id, deadline: nil), at: node.now)
            }
        }
        return true
    }

    /// One request of a command, and how many bytes it will hold until it is answered.
    private func request(
        _ question: Asking.Question, _ index: Int, _ arguments: Arguments, _ node: borrowing Node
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
                    writeLevel), value.count
            )
        case .pair:
            let value = arguments[index * 2 + 2]
            return (
                .set(
                    Key(Array(arguments[index * 2 + 1])), value: Array(value), .bytes, .never,
                    writeLevel), value.count
            )
        case .flush, .program, .walk: return (.flush, 0)
        case .explanation: return (.explain(Key(Array(arguments[1]))), 0)
        case .value, .deletion, .expiry: break
        }
        let key = Key(Array(arguments[index + 1]))
        let size = node.expectedBytes(arguments[index + 1])
        switch question {
        case .deletion: return (.delete(key, writeLevel), size)
        case .expiry(let expiration): return (.expire(key, expiration, writeLevel), size)
        default: return (.get(key, readLevel), size)
        }
    }

    private func step(
        _ operation: Operation, on key: UnsafeRawBufferPointer, _ node: borrowing Node
    ) -> (Request, Int) {
        // What waits behind others about its key holds nothing but itself, and is done with them.
        let isNext = node.isFree(key, for: id)
        return (
            .operate(Key(Array(key)), operation),
            isNext ? max(operation.size, node.expectedBytes(key)) : operation.size
        )
    }
}
