import GrepvineDataTypes
import GrepvineDistCore

extension Transaction {
    /// Creates the transaction of an EVAL without arguments.
    init(script text: String, keys: [String]) {
        let words = ["eval", text, "\(keys.count)"] + keys
        self.init(.script(Array(text.utf8), call: ArgumentVector(words.map { Array($0.utf8) })))
    }
}
