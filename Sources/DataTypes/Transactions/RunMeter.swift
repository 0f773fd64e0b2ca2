package import GrepvineDistCore

/// The time and memory that one run of a transaction has used, and their limits
/// (docs/design/data-types.md). A run that exceeds a limit is discarded.
package struct RunMeter: Sendable {
    package enum Limit: Sendable { case time, reads, writes, allowance }

    /// The first limit that the run has exceeded.
    package private(set) var exceeded: Limit?
    /// The bytes by which the values have grown, plus those of the published messages.
    package internal(set) var growth = 0
    /// The size of the strings in the replies, and the memory that the replies take.
    private var replySize = 0
    private var replyFootprint = 0
    /// The memory that the replies of earlier transactions of the run take.
    private var earlierFootprint = 0
    /// The memory in bytes that the run may take without a reservation.
    package let allowance: Int
    private let maxGrowth: Int
    private let clock: (@Sendable () -> Int64)?
    private let start: Int64
    private var maxNanoseconds: Int64
    private var nanoseconds: Int64 = 0

    /// - Parameter clock: Returns nanoseconds. Without it, each step counts as 25 ns.
    package init(
        time: Duration = .seconds(1), clock: (@Sendable () -> Int64)? = nil, maxGrowth: Int = .max,
        allowance: Int = .max
    ) {
        self.clock = clock
        self.maxGrowth = maxGrowth
        self.allowance = allowance
        start = clock?() ?? 0
        maxNanoseconds = time.wholeNanoseconds
    }

    package var time: Duration { .nanoseconds(nanoseconds) }
    package var bytes: Int { max(0, growth) + replyBytes }
    package var replyBytes: Int { earlierFootprint + replyFootprint }

    /// Renews the limits on time and replies for the next transaction of a group.
    mutating func beginTransaction(time: Duration) {
        maxNanoseconds = nanoseconds + time.wholeNanoseconds
        earlierFootprint = replyBytes
        replySize = 0
        replyFootprint = 0
        _ = spend(40)
    }

    package mutating func exceed(_ limit: Limit) { exceeded = exceeded ?? limit }

    /// Counts work in steps of about one Lua instruction. Returns whether the run may continue.
    package mutating func spend(_ steps: Int) -> Bool {
        guard exceeded == nil else { return false }
        nanoseconds = if let clock { clock() - start } else { nanoseconds + 25 * Int64(steps) }
        if nanoseconds > maxNanoseconds { exceed(.time) }
        return exceeded == nil
    }

    /// Returns whether work that cannot be interrupted fits into the time that is left.
    mutating func hasTime(for work: Duration) -> Bool {
        if nanoseconds + work.wholeNanoseconds > maxNanoseconds { exceed(.time) }
        return exceeded == nil
    }

    /// Returns whether the next command of a script or block may run.
    package mutating func beginCommand() -> Bool {
        checkMemory()
        return spend(40)
    }

    /// Counts a reply that is kept for the client, and returns it. Once the replies have reached
    /// `limit` bytes, all but short ones become errors.
    package mutating func keep(_ reply: CommandReply, limit: Int) -> CommandReply {
        defer { checkMemory() }
        let footprint = reply.footprint
        guard footprint < 128 || max(replySize, replyFootprint / 2) <= limit else {
            return .error(CommandReply.tooLarge(limit).text + "; the command was executed")
        }
        replySize += reply.size
        replyFootprint += footprint
        return reply
    }

    private mutating func checkMemory() {
        if growth > maxGrowth { exceed(.writes) }
        if bytes > allowance { exceed(.allowance) }
    }
}
