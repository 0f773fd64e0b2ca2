import GrepvineDistCore

/// A client that follows the change feed or a grep, and keeps a copy of what it is sent.
final class SimulatedFollower {
    let number: Int
    /// The selection of changes, with the start that applies while there is no cursor.
    var query: ChangeQuery
    /// The longest delay between a batch and the next poll, in nanoseconds.
    let maxThinkTime: Int64
    /// The longest time between two pauses or disconnections, in nanoseconds.
    let maxUptime: Int64
    /// The longest pause or disconnection, in nanoseconds.
    let maxAbsence: Int64

    var copy = FollowerCopy()
    var cursor: String?
    var connection: FollowerConnection?
    /// Whether the follower connects again after it has lost its connection.
    var isEnabled = true
    /// The time in nanoseconds of the next pause or disconnection; nil if there are no more.
    var nextAbsenceAt: Int64? = 0
    /// The number of the first `ClientCall` that began after the start was fixed.
    var firstCall = Int.max
    /// The machines whose journals do not reach back to the start of the copy: they have been down
    /// since, or were still recovering or had no journal then.
    var machinesWithoutHistory: Set<Int> = []
    /// The machines whose history the follower cannot rely on: they did not answer at its start, or
    /// had no journal when the topology changed.
    var unprovenMachines: Set<Int> = []

    init(
        number: Int, query: ChangeQuery, maxThinkTime: Int64, maxUptime: Int64, maxAbsence: Int64
    ) {
        self.number = number
        self.query = query
        self.maxThinkTime = maxThinkTime
        self.maxUptime = maxUptime
        self.maxAbsence = maxAbsence
    }

    var name: String { "f\(number)" }

    var prefix: [UInt8] { query.grep?.keyPrefix ?? query.prefix }

    /// Returns a follower with a random query and random timing.
    static func random(
        number: Int, workload: KeyValueWorkload, _ random: inout SeededGenerator
    ) -> SimulatedFollower {
        var query = ChangeQuery()
        query.start = random.oneIn(2) ? .now : .existing
        query.maxBatchEvents = random.pick([1, 3, 20, 1000])
        if random.oneIn(4) { query.maxBatchBytes = 100 }
        let prefix = random.oneIn(3) ? Array(random.pick(workload.keys).bytes.dropLast()) : []
        if random.oneIn(3) {
            query.grep = random.oneIn(3) ? GrepQuery("then") : workload.query(&random)
            query.grep?.keyPrefix = prefix
        } else {
            query.prefix = prefix
            query.includesValues = random.oneIn(2)
            query.includesExpiries = random.oneIn(2)
        }
        return SimulatedFollower(
            number: number, query: query, maxThinkTime: random.pick([0, 10, 10, 40]) * 1_000_000,
            maxUptime: random.pick([300, 2_000, 20_000]) * 1_000_000,
            maxAbsence: random.pick([50, 1_000, 6_000]) * 1_000_000)
    }
}

/// A follower's connection to one run of a node, which carries one stream. It loses no messages.
final class FollowerConnection {
    let follower: Int
    let session: UInt64
    let machine: Int
    let boot: Int
    /// Whether the stream was opened while faults were active or the cluster was still healing.
    let isExposedToFaults: Bool
    /// The ID of the stream; nil until its first batch.
    var stream: UInt64?
    /// Whether the stream is still delivering the existing keys.
    var isListing = false
    var isCaughtUp = false
    /// The writes that were acknowledged before the stream was opened; nil once it has caught up.
    var earlierWrites: [GrepvineKey: AcknowledgedWrite]?
    var requestCount: UInt64 = 0
    /// The time in nanoseconds at which the unanswered request was sent; nil if there is none.
    var waitingSince: Int64?

    init(follower: Int, session: UInt64, to machine: SimulatedMachine, isExposedToFaults: Bool) {
        self.follower = follower
        self.session = session
        self.machine = machine.index
        boot = machine.boot
        self.isExposedToFaults = isExposedToFaults
    }
}

/// An event of a follower or of its connection.
enum FollowerEvent {
    case connect(follower: Int)
    case poll(FollowerConnection)
    /// A request reaches the node; nil if the follower has closed the connection.
    case request(Request?, number: UInt64, FollowerConnection)
    case response(Response, number: UInt64, FollowerConnection)
    /// The follower checks whether its request is overdue.
    case timeout(FollowerConnection)

    /// The machine that handles this event; nil if the follower does.
    var machine: Int? {
        if case .request(_, _, let connection) = self { connection.machine } else { nil }
    }
}
