/// A step of the lease that `withLease` takes, sent as an atomic command (docs/design/client.md).
/// Such a *lock* has a system record of its own. `holder` is a random number of one `withLease` call.
package enum LockStep: Hashable, Sendable {
    /// Takes or extends the lock, and replies with the fencing token. Replies null if another holder
    /// has it, and `lateReply` if the attempt is void.
    ///
    /// - Parameters:
    ///   - client: The holder's description for operators.
    ///   - sentAt: The cluster time at which the client sent the attempt, if it says so.
    case acquire(holder: UInt64, ttl: Duration, client: [UInt8] = [], sentAt: GrepvineTime? = nil)
    /// Extends the lock and replies OK. Replies null if the holder has lost it, or `brokenReply`.
    case renew(holder: UInt64, ttl: Duration)
    /// Ends the lock and replies OK if the holder has it, and else replies null.
    ///
    /// - Parameter voidsAttempts: Whether to refuse the holder's attempts that are still in flight.
    case release(holder: UInt64, voidsAttempts: Bool = false)
    /// Replies with the holder's decimal number, or null.
    case inspect
    /// Refuses further renewals and replies OK if the holder has the lock, and else replies null.
    ///
    /// - Parameter isForced: Whether the lock ends at once, although its holder may still work.
    case revoke(holder: UInt64, isForced: Bool)

    /// The time after its sending at which an attempt becomes void.
    package static let attemptLifetime = Duration.seconds(10)
    /// The bytes that a record keeps of the lock's name, and of its client's description.
    package static let maxTextLength = 256

    package static let lateReply = CommandReply.status("late")
    package static let brokenReply = CommandReply.status("broken")

    fileprivate static let marker = Array("lock".utf8)

    /// Whether only operators may send the step.
    package var isAdministrative: Bool {
        switch self {
        case .inspect, .revoke: true
        case .acquire, .renew, .release: false
        }
    }

    /// Decodes a command. Returns nil for any other command, and for invalid arguments.
    package init?(_ command: AtomicCommand) {
        guard command.isLock else { return nil }
        let words = command.arguments.prefix(5).map {
            String(decoding: $0.prefix(64), as: UTF8.self)
        }
        let sent = GrepvineVersion(words[4])
        guard let holder = UInt64(words[2]), let milliseconds = UInt32(words[3]),
            sent != nil || words[4].isEmpty,
            Duration.milliseconds(milliseconds) <= ComputeCommand.maxLockTTL
        else { return nil }
        let ttl = Duration.milliseconds(milliseconds)
        switch words[1] {
        case "acquire":
            let text = command.arguments[5].dropFirst(Self.marker.count + 1)
            let client = Array(text.prefix(Self.maxTextLength))
            self = .acquire(holder: holder, ttl: ttl, client: client, sentAt: sent?.clock.wall)
        case "renew": self = .renew(holder: holder, ttl: ttl)
        case "release": self = .release(holder: holder, voidsAttempts: milliseconds > 0)
        case "inspect": self = .inspect
        case "break": self = .revoke(holder: holder, isForced: false)
        case "force": self = .revoke(holder: holder, isForced: true)
        default: return nil
        }
    }
}

extension AtomicCommand {
    /// - Parameter name: The lock's name, which the coordinating node adds for the record.
    package init(lock step: LockStep, name: GrepvineKey? = nil) {
        let words: [String]
        var marker = LockStep.marker
        switch step {
        case .acquire(let holder, let ttl, let client, let sentAt):
            let sent = sentAt.map { GrepvineVersion(clock: HybridTimestamp($0), origin: 0) }
            words = ["acquire", "\(holder)", "\(ttl.wholeMilliseconds)", sent?.description ?? ""]
            marker += [UInt8(ascii: " ")] + client.prefix(LockStep.maxTextLength)
        case .renew(let holder, let ttl):
            words = ["renew", "\(holder)", "\(ttl.wholeMilliseconds)", ""]
        case .release(let holder, let voidsAttempts):
            words = ["release", "\(holder)", voidsAttempts ? "1" : "0", ""]
        case .inspect: words = ["inspect", "0", "0", ""]
        case .revoke(let holder, let isForced):
            words = [isForced ? "force" : "break", "\(holder)", "0", ""]
        }
        var arguments = words.map { Array($0.utf8) }
        arguments.append(marker)
        if let name { arguments.append(Array(name.bytes.prefix(LockStep.maxTextLength))) }
        self.init(.lease, operands: arguments)
    }

    /// Whether this has the operation and the number of arguments of a `LockStep`.
    package var isLock: Bool { operation == .lease && (6...7).contains(arguments.count) }

    /// The name that the coordinating node has added to a `LockStep`.
    package var lockName: [UInt8] { arguments.count == 7 ? Array(arguments[6]) : [] }
}
