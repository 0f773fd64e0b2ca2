import GrepvineDistCore
import GrepvineTransport

/// The settings of one Redis connection and its MULTI state. Command handlers read and change it.
struct ClientState {
    var version = RESPVersion.two
    /// Consistency levels chosen with CONSISTENCY; nil for the node's defaults.
    var readLevel: Consistency?
    var writeLevel: Consistency?
    /// Set with CLIENT SETNAME or HELLO.
    var name = ""
    /// Set with CLIENT SETINFO.
    var library = (name: "", version: "")
    /// Chosen with SELECT.
    var database = 0
    /// The client has at least one Pub/Sub subscription.
    var isListening = false
    /// The client uses client-side caching (CLIENT TRACKING).
    var isTracking = false
    /// The commands queued since MULTI; nil outside a transaction.
    var transaction: Transaction?
    var watched: Watch?

    /// Whether even GET and SET must be dispatched through the command table.
    var needsGeneralPath: Bool { transaction != nil || isListening || isTracking || database > 0 }

    /// A client with RESP2 that has subscribed cannot tell messages from other answers.
    var onlyListens: Bool { isListening && version == .two }

    /// Names stand between blanks in lists.
    static func isName(_ text: String) -> Bool {
        text.utf8.allSatisfy { (0x21...0x7e).contains($0) }
    }
}

/// Commands between MULTI and EXEC. They wait in the session, and EXEC puts them before the rest of
/// the input: their replies are the elements of its own.
struct Transaction {
    /// Names and arguments.
    var commands: [[[UInt8]]] = []
    var bytes = 0
    /// Some command was refused, so none of them will be done.
    var isRefused = false
}

/// What WATCH has seen.
struct Watch {
    var keys: [Key] = []
    /// Versions of the watched keys answered so far, in order, including those of tombstones.
    var versions: [Version] = []
}

/// Which commands get no reply (CLIENT REPLY).
enum Silence {
    case none
    /// `isNew`: the command that says so is still under way.
    case nextCommand(isNew: Bool)
    case allCommands

    var isNone: Bool { if case .none = self { true } else { false } }
}
