import GrepvineDistCore
import GrepvineTransport

/// The settings of one Redis connection and its MULTI state. Command handlers read and change it.
struct ClientState {
    var version = RESPVersion.two
    /// Consistency levels chosen with CONSISTENCY; nil for the node's defaults.
    var readLevel: GrepvineConsistency?
    var writeLevel: GrepvineConsistency?
    /// Set with CLIENT SETNAME or HELLO.
    var name = ""
    /// Set with CLIENT SETINFO.
    var library = (name: "", version: "")
    /// Chosen with SELECT.
    var database = 0
    /// The client has at least one Pub/Sub subscription.
    var isSubscribed: Bool { subscribedBytes > 0 }
    /// The memory of its subscriptions in bytes.
    var subscribedBytes = 0
    /// Set while the client uses client-side caching (CLIENT TRACKING).
    var tracking: TrackingState?
    /// The commands queued since MULTI; nil outside a transaction.
    var multiState: MultiState?
    var watched: WatchState?

    /// The approximate memory in bytes that the client's earlier commands keep in use.
    var footprint: Int {
        subscribedBytes + (multiState?.footprint ?? 0) + (watched?.footprint ?? 0)
            + (tracking?.footprint ?? 0)
    }

    /// Returns true if `text` has only printable ASCII and no spaces, which separate the fields of
    /// CLIENT LIST.
    static func isValidName(_ text: String) -> Bool {
        text.utf8.allSatisfy { (0x21...0x7e).contains($0) }
    }
}

/// The commands that a client has queued between MULTI and EXEC.
struct MultiState {
    var queued = CommandBuffer(capacity: 512)
    var bytes = 0
    /// The approximate memory of the commands in bytes, including that of their `ExecPlan`.
    var footprint = 0
    /// The database of the next command, which a queued SELECT changes.
    var database: Int
    /// True if a command was rejected while queueing. EXEC then fails with EXECABORT.
    var isAborted = false
}

/// The keys that a client watches with WATCH, and their versions at that time.
struct WatchState {
    static let maxBytes = 16 << 20

    var keys: [GrepvineKey] = []
    /// The total size of `keys`.
    var bytes = 0
    /// Versions received so far, in the order of `keys`. See `GrepvineVersion.watched(hasValue:)`.
    var versions: [GrepvineVersion] = []

    /// The approximate memory in bytes. Each key has an allocation and a version.
    var footprint: Int { bytes + 80 * keys.count }
}
