import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// EVAL, EVALSHA and SCRIPT. A script works on one key, in one step (docs/decisions/0034).
extension RESPSession {
    /// `EVAL TEXT 1 KEY ARGUMENT…`, or the text's hash in its place.
    func evaluate(
        byHash: Bool = false, readOnly: Bool = false, _ arguments: Arguments, node: inout Node,
        output: inout IOBuffer
    ) {
        guard let keys = Int64(decimal: Array(arguments[2])), keys >= 0 else {
            return respond(&output) {
                $0.appendError("ERR value is not an integer or out of range")
            }
        }
        guard keys <= arguments.count - 3 else {
            return respond(&output) {
                $0.appendError("ERR Number of keys can't be greater than number of args")
            }
        }
        let text: [UInt8]
        if byHash {
            guard let known = node.scripts[self.text(arguments[1])] else {
                return respond(&output) {
                    $0.appendError("NOSCRIPT No matching script. Please use EVAL.")
                }
            }
            text = known
        } else {
            text = Array(arguments[1])
            node.scripts.add(text)
        }
        let words = arguments.dropFirst(3).map { Array($0) }
        var program = Program(
            .script(
                text, keys: Array(words.prefix(Int(keys))),
                arguments: Array(words.dropFirst(Int(keys)))))
        program.database = database
        let isReadOnly = readOnly || Self.forbidsWrites(text)
        program.isReadOnly = isReadOnly
        var question = Asking.Question.program(program)
        if keys == 1, database == 0, !isReadOnly, (1...Key.longest).contains(words[0].count) {
            let operation = Operation([Array("eval".utf8), text] + words.dropFirst())
            question = .operation(operation, key: 3, widening: program)
        }
        // Which keys it touches is known only once it runs: nothing goes on beside it.
        ask(
            Asking(question, .operation, parts: 1, standsAlone: true), arguments, node: &node,
            output: output)
    }

    /// `#!lua flags=no-writes` in the first line.
    private static func forbidsWrites(_ text: [UInt8]) -> Bool {
        guard text.starts(with: "#!".utf8) else { return false }
        let line = text.prefix { $0 != UInt8(ascii: "\n") }
        return String(decoding: line, as: UTF8.self).split { " =,".contains($0) }
            .contains("no-writes")
    }

    func function(_ arguments: Arguments, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        respond(&output) {
            switch word {
            case "LIST": $0.appendArrayHeader(0)
            case "FLUSH": $0.appendOK()
            default:
                $0.appendError(
                    "ERR FUNCTION \(word) is not there: scripts are sent with EVAL or SCRIPT LOAD")
            }
        }
    }

    func script(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        switch (word, arguments.count) {
        case ("LOAD", 3):
            let text = Array(arguments[2])
            if let fault = ScriptRun.fault(in: text) {
                return respond(&output) { $0.appendError(fault) }
            }
            let name = node.scripts.add(text)
            respond(&output) { $0.appendBulk(name) }
        case ("EXISTS", 3...):
            let known = arguments.dropFirst(2).map { node.scripts[text($0)] != nil }
            respond(&output) { output in
                output.appendArrayHeader(known.count)
                for isKnown in known { output.appendInteger(isKnown ? 1 : 0) }
            }
        case ("FLUSH", 2...3):
            node.scripts.removeAll()
            respond(&output) { $0.appendOK() }
        case ("KILL", 2):
            respond(&output) {
                $0.appendError("NOTBUSY No scripts in execution right now.")
            }
        default:
            respond(&output) {
                $0.appendError("ERR unknown subcommand or wrong number of arguments for '\(word)'")
            }
        }
    }
}
