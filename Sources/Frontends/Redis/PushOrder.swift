import GrepvineDataTypes
import GrepvineDistCore

/// Decides for which earlier commands of its connection a push waits, so that a client which it
/// wakes finds their effects (docs/design/front-ends.md#pipelines).
///
/// A push waits neither for other pushes nor for the commands on its own key that directly precede
/// it, which the node runs in order. Only commands on one key need to be added: any other request
/// shows as a gap in the numbers.
struct PushOrder {
    /// The number after that of the last request that was added.
    private var end: UInt64 = 0
    /// Any push waits for the requests before this number.
    private var awaitedEnd: UInt64 = 0
    /// The key of the latest commands other than pushes, and the number after their last.
    private var latest: (key: KeyHash, end: UInt64)?
    /// The requests before this number are known to have finished, or are pushes.
    var finishedEnd: UInt64 = 0

    /// Returns the number before which all requests must have finished when this push starts.
    func awaitedEnd(of number: UInt64, _ command: CommandDefinition, on key: KeyHash) -> UInt64 {
        guard number == end else { return number }
        guard let latest, latest.key != Self.key(key, of: command) else { return awaitedEnd }
        return latest.end
    }

    mutating func add(_ number: UInt64, _ command: CommandDefinition, on key: KeyHash) {
        let key = Self.key(key, of: command)
        if number != end {
            awaitedEnd = number
            latest = nil
        } else if let run = latest, run.key != key {
            awaitedEnd = run.end
            latest = nil
        }
        end = number + 1
        if !command.isPush { latest = (key, end) }
    }

    /// RESTORE may create a queue, or the data of a job. It therefore waits and is waited for, but
    /// counts as having one key, so that consecutive ones overlap.
    private static func key(_ key: KeyHash, of command: CommandDefinition) -> KeyHash {
        command.wakesClients && !command.isPush ? KeyHash(bits: 0) : key
    }
}

extension CommandDefinition {
    var wakesClients: Bool { traits.contains(.wakesClients) }
    /// Whether the command adds to a list, sorted set or stream.
    var isPush: Bool { wakesClients && collection != nil }
}
