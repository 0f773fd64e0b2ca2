import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// A Redis command whose requests, usually one per key, are being submitted to the node. If
/// back-pressure interrupts the submission, the command stays at the head of the input until its
/// last request is sent.
struct Asking {
    /// The kind of request to send. It applies to the command's next key unless noted otherwise.
    enum Question {
        case value
        case set(SetOptions)
        /// Sets the next key to the argument that follows it (MSET).
        case pair
        case deletion
        case expiry(Expiration)
        case explanation
        /// Reads the key's current version for WATCH.
        case watch
        /// Runs an atomic command on the key at argument index `key`. A script that turns out to
        /// access other keys is rerun as the `fallback` transaction.
        case operation(Operation, key: Int, widening: Program? = nil)
        /// Runs a transaction over several keys.
        case program(Program)
        /// Scans the keyspace of the cluster.
        case walk(KeyWalk)
        case flush
    }

    let question: Question
    let form: RESPForm
    /// Total number of requests. `sentCount` of them have been sent.
    let parts: Int
    /// If true, the command starts after all earlier commands have completed, and later commands
    /// wait for its reply.
    let standsAlone: Bool
    var begun = 0
    /// The request number of the command's first request.
    var first: UInt64 = 0
    /// True once a request has failed. The remaining requests are then not sent.
    private(set) var hasFailed = false
    /// Positions of the arguments in the input buffer. Saved, with `length`, when the command has
    /// to wait.
    var places: [RESPPlace] = []
    var length = 0

    init(_ question: Question, _ form: RESPForm, parts: Int, standsAlone: Bool = false) {
        self.question = question
        self.form = form
        self.parts = parts
        self.standsAlone = standsAlone
    }

    /// Marks the command as failed if request `number` is one of its own.
    mutating func failed(_ number: UInt64) {
        if number &- first < UInt64(begun) { hasFailed = true }
    }
}
