import GrepvineDistCore

/// A client that coordinates its own reads and writes, as the Swift client does
/// (docs/design/client.md).
final class SimulatedDirectClient {
    let clock: VersionClock
    /// Offset of the client's wall clock from true time.
    let skew: Duration
    /// The time in nanoseconds until which nodes assign this client's timestamps (rule V3).
    var timestampsResumeAt: Int64 = 0
    /// Arrival time of the last frame on the connection to each machine, in either direction.
    var lastArrivals: [Int: Int64] = [:]
    /// The topology that the client routes by, which may be stale.
    var topology: Topology?
    /// Whether each machine answers the client.
    var health: [Int: LinkHealth] = [:]

    init(_ random: inout SeededGenerator) {
        clock = VersionClock(origin: random.next())
        let maxSkew: Int64 = random.oneIn(4) ? 2_000 : 200
        skew = .milliseconds(Int64.random(in: -maxSkew...maxSkew, using: &random))
    }
}

/// A read or write that a client has sent directly to the owners of its key.
final class SimulatedFanOut {
    /// The number of the `ClientCall`, which is also the request ID.
    let call: Int
    let client: SimulatedDirectClient
    let key: GrepvineKey
    let epoch: UInt64
    /// The owners and their machines, in the order in which they are contacted.
    let owners: [NodeID]
    let machines: [Int]
    /// Exactly one of `read` and `write` is set.
    var read: DirectRead?
    var write: DirectWrite?
    /// The number of owners contacted so far.
    var sentCount = 0
    /// The machines whose reply is pending, each with whether the value was requested from it.
    var pending: [Int: Bool] = [:]
    var isAcknowledged = false
    /// False if the requests need frames of their own.
    var mayBatch = true

    init(
        call: Int, _ client: SimulatedDirectClient, _ key: GrepvineKey, epoch: UInt64,
        owners: [NodeID], machines: [Int]
    ) {
        self.call = call
        self.client = client
        self.key = key
        self.epoch = epoch
        self.owners = owners
        self.machines = machines
    }
}

/// An event on the connections between the owners and a client that coordinates.
enum DirectClientEvent {
    /// The frames of a call reach an owner.
    case request([UInt8], call: Int, machine: Int, boot: Int)
    /// An owner's frames reach the client; nil if the connection broke instead.
    case reply([UInt8]?, call: Int, from: Int)
    /// The client stops waiting for the owners that it has contacted.
    case ownerTimeout(call: Int)

    /// The machine that handles this event; nil if the client does.
    var machine: Int? { if case .request(_, _, let machine, _) = self { machine } else { nil } }
}
