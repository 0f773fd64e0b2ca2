import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Commands about the values of keys, but for GET and SET in their plain forms, which
/// `RESPSession` answers in place.
extension RESPSession {
    typealias Arguments = RESPArguments

    /// Reads every key that the command names.
    func read(
        _ form: RESPForm, _ arguments: Arguments, node: inout Node, output: borrowing IOBuffer
    ) {
        ask(
            Asking(.value, form, parts: arguments.count - 1), arguments, node: &node,
            output: output)
    }

    func set(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        guard !SetOptions.needOperation(arguments) else {
            return operate(arguments, isWrite: true, node: &node, output: output)
        }
        do throws(RESPArgumentError) {
            let options = try SetOptions(arguments, now: node.now.wall)
            ask(Asking(.set(options), .ok, parts: 1), arguments, node: &node, output: output)
        } catch {
            respond(&output) { $0.appendError(error.text) }
        }
    }

    /// SETEX and PSETEX.
    func set(
        expiring form: ExpiryForm, _ arguments: Arguments, node: inout Node,
        output: inout IOBuffer
    ) {
        let now = node.now.wall
        guard let time = form.time(arguments[2], now: now) else {
            return respond(&output) { $0.appendError(RESPArgumentError.notInteger.text) }
        }
        guard time > now else {
            let name = text(arguments[0]).lowercased()
            return respond(&output) { $0.appendError(RESPArgumentError.badExpiry(of: name).text) }
        }
        let options = SetOptions(value: 3, expiration: .at(time))
        ask(Asking(.set(options), .ok, parts: 1), arguments, node: &node, output: output)
    }

    /// MSET.
    func setPairs(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        guard arguments.count % 2 == 1 else {
            return respond(&output) {
                $0.appendError("ERR wrong number of arguments for 'mset' command")
            }
        }
        if let refused = refusal(ofPairs: arguments, node) {
            return respond(&output) { $0.appendError(refused) }
        }
        ask(
            Asking(.pair, .ok, parts: arguments.count / 2), arguments, node: &node, output: output)
    }

    /// What is wrong with some key or value is said before any other is written.
    private func refusal(ofPairs arguments: Arguments, _ node: borrowing Node) -> String? {
        for place in stride(from: 1, to: arguments.count, by: 2) {
            if let failure = node.ground.refusal(ofKey: arguments[place].count)
                ?? node.ground.refusal(ofValue: arguments[place + 1].count)
            {
                return Self.error(failure)
            }
        }
        return nil
    }

    func delete(_ arguments: Arguments, node: inout Node, output: borrowing IOBuffer) {
        ask(
            Asking(.deletion, .existing, parts: arguments.count - 1), arguments, node: &node,
            output: output)
    }

    /// At ONE an expiry goes the way of other writes. Otherwise it is one step with what it reads.
    func expire(
        _ form: ExpiryForm, _ arguments: Arguments, node: inout Node, output: inout IOBuffer
    ) {
        guard writeLevel == .one else {
            return operate(arguments, isWrite: true, node: &node, output: output)
        }
        guard arguments.count == 3 else {
            return respond(&output) {
                $0.appendError("ERR Unsupported option \(text(arguments[3]))")
            }
        }
        guard let time = form.time(arguments[2], now: node.now.wall) else {
            return respond(&output) {
                $0.appendError(RESPArgumentError.notInteger.text + "; nothing was written")
            }
        }
        ask(
            Asking(.expiry(.at(time)), .existing, parts: 1), arguments, node: &node, output: output)
    }

    func persist(_ arguments: Arguments, node: inout Node, output: borrowing IOBuffer) {
        guard writeLevel == .one else {
            return operate(arguments, isWrite: true, node: &node, output: output)
        }
        ask(Asking(.expiry(.never), .persisted, parts: 1), arguments, node: &node, output: output)
    }

    /// Commands that read elements, which may be stored in other records.
    private static let readingElements = Set(
        Operation.commands.filter {
            !$0.isWrite && ["hash", "list", "set", "sortedset", "stream"].contains($0.group)
        }.map(\.name) + ["dump"]
    ).subtracting(["hlen", "llen", "scard", "zcard", "xlen", "xpending"])

    /// What only reads is done to the value that a read finds. What writes as well is one step.
    func operate(
        _ arguments: Arguments, isWrite: Bool, node: inout Node, output: borrowing IOBuffer
    ) {
        var words = [Array(arguments[0]).map { (65...90).contains($0) ? $0 | 0x20 : $0 }]
        words += (2..<max(2, arguments.count)).map { Array(arguments[$0]) }
        let operation = Operation(words)
        let needsStep =
            isWrite
            || Self.readingElements.contains(operation.name)
                && node.mayHavePieces(arguments[1], readBy: id)
        let asking =
            needsStep
            ? Asking(
                .operation(operation, key: 1),
                operation.missing == .array ? .transaction : .operation, parts: 1)
            : Asking(
                .value, .reading(operation, of: Key(Array(arguments[1]))), parts: 1)
        ask(asking, arguments, node: &node, output: output)
    }

    /// What works on several keys.
    func run(
        _ command: ProgramCommand, _ arguments: Arguments, node: inout Node,
        output: inout IOBuffer
    ) {
        let words = arguments.map { Array($0) }
        var program = Program(.command(words))
        do throws(RESPArgumentError) {
            program.patience = try Self.patience(command.waits, words)
        } catch {
            return respond(&output) { $0.appendError(error.text) }
        }
        // Where there is nothing until the end, the reply is no array rather than no value.
        let mayFindNothing = command.waits != .never || command.keys.further != .none
        ask(
            Asking(
                .program(program), mayFindNothing ? .transaction : .operation, parts: 1,
                standsAlone: true),
            arguments, node: &node, output: output)
    }

    /// How long a command waits for its answer; nil for not at all.
    private static func patience(
        _ waits: ProgramCommand.Waiting, _ words: [[UInt8]]
    ) throws(RESPArgumentError) -> Duration? {
        var text = words[1]
        var unit = 1000.0
        switch waits {
        case .never: return nil
        case .firstWord: break
        case .lastWord: text = words[words.count - 1]
        case .blockOption(let start):
            let options = words.dropLast().map { String(decoding: $0, as: UTF8.self).uppercased() }
                .dropFirst(start)
            let end = options.firstIndex(of: "STREAMS") ?? options.endIndex
            guard let place = options[..<end].firstIndex(of: "BLOCK") else { return nil }
            text = words[place + 1]
            unit = 1
        }
        guard let span = Double(decimal: text), span >= 0 else {
            throw RESPArgumentError(text: "ERR timeout is not a float or out of range")
        }
        return span == 0 || span > 1e9 ? .seconds(Int64.max) : .milliseconds(Int64(span * unit))
    }

    func text(_ bytes: UnsafeRawBufferPointer) -> String {
        String(decoding: bytes.prefix(256), as: UTF8.self)
    }
}
