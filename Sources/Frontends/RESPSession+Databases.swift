import GrepvineDistCore
import GrepvineTransport

extension RESPSession {
    func select(_ arguments: Arguments, output: inout IOBuffer) {
        guard let number = Int(text(arguments[1])) else {
            return respond(&output) {
                $0.appendError("ERR value is not an integer or out of range")
            }
        }
        guard (0..<Database.count).contains(number) else {
            return respond(&output) { $0.appendError("ERR DB index is out of range") }
        }
        database = number
        respond(&output) { $0.appendOK() }
    }

    /// The command with the prefix before its keys; nil when it has none, or has it already.
    func translated(_ spec: RESPCommandSpec, _ arguments: Arguments) -> [UInt8]? {
        let words = arguments.map { Array($0) }
        let places = Self.keyPlaces(spec, words)
        guard !places.isEmpty else { return nil }
        guard translations == 0 else {
            translations -= 1
            return nil
        }
        var command = IOBuffer(capacity: arguments.reduce(64) { $0 + $1.count + 32 })
        command.appendCommand(Database.translated(words, at: places, to: database))
        translations = 1
        return command.bytes
    }

    /// Scripts are told of their database, for they make names of keys themselves.
    static func keyPlaces(_ spec: RESPCommandSpec, _ words: [[UInt8]]) -> [Int] {
        spec.group == "scripting" ? [] : spec.keys.allWithPatterns(in: words)
    }
}
