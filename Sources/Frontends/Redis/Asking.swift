import GrepvineDataTypes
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
