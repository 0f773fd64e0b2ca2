/// The flags of a `CommandDefinition`.
package struct CommandTraits: OptionSet, Sendable {
    package let rawValue: UInt32

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    // MARK: - Access control

    /// The ACL category `fast`. All other commands are `slow`.
    package static let fast = Self(rawValue: 1 << 0)
    package static let dangerous = Self(rawValue: 1 << 1)
    /// Every client may send the command, also before it has logged in.
    package static let noAuthentication = Self(rawValue: 1 << 2)
    /// A restricted user may send the command through the Swift client.
    package static let clientRequest = Self(rawValue: 1 << 3)
    /// A restricted user may send the command as a conditional write of the Swift client.
    package static let conditionalRequest = Self(rawValue: 1 << 4)
    /// The node writes the audit log entry, in more detail than the front end could.
    package static let auditedByNode = Self(rawValue: 1 << 5)
    /// The arguments may hold a secret, so MONITOR and SLOWLOG leave the command out.
    package static let skipMonitor = Self(rawValue: 1 << 6)
    /// The definition is that of a `KeyOperation`, and not of a Redis command.
    package static let isOperation = Self(rawValue: 1 << 7)

    // MARK: - Effects

    /// The write never adds data, so a full node accepts it.
    package static let removes = Self(rawValue: 1 << 8)
    /// Only the result shows whether the write adds data or removes it.
    package static let mayRemove = Self(rawValue: 1 << 9)
    /// The command deletes its key, and counts as a delete even without a value (rule C7).
    package static let deletesKey = Self(rawValue: 1 << 10)
    /// The command replaces its keys whatever they contain.
    package static let blind = Self(rawValue: 1 << 11)
    /// The command writes no key, but read-only scripts may not run it.
    package static let publishes = Self(rawValue: 1 << 12)
    /// The write of one key can give data to a blocked client.
    package static let wakesClients = Self(rawValue: 1 << 13)

    /// The handler checks all limits before it changes the value, which is therefore not copied.
    static let editsInPlace = Self(rawValue: 1 << 27)

    /// The blocking command waits only for its first key, and writes to the others.
    package static let waitsForFirstKey = Self(rawValue: 1 << 28)

    /// The command only reads, and looks at most at the type, expiry and length of a string.
    package static let headerOnly = Self(rawValue: 1 << 29)
    /// Eviction does not count the command as a read of its keys.
    package static let noTouch = Self(rawValue: 1 << 30)
    /// The traits of a command that only describes its keys.
    package static let inspects: Self = [.headerOnly, .noTouch]

    // MARK: - Replies

    /// The reply can hold the entire value of each key.
    package static let returnsValue = Self(rawValue: 1 << 14)
    /// The reply holds a part of each value whose size depends on the data.
    package static let returnsSelection = Self(rawValue: 1 << 15)
    /// The reply begins with the name of a key, or has the names of streams.
    package static let namesKeys = Self(rawValue: 1 << 31)
    /// The write returns stored data, and can do so again if it is repeated.
    package static let readsBack = Self(rawValue: 1 << 16)
    /// RESP2 encodes a null in the reply as a null array.
    package static let nullArrayElements = Self(rawValue: 1 << 17)
    /// RESP2 encodes a null at the end of the reply to the shortest form as a null array.
    package static let nullArrayInSummary = Self(rawValue: 1 << 18)

    // MARK: - Connections

    /// The command runs immediately after MULTI instead of being queued for EXEC.
    package static let notQueued = Self(rawValue: 1 << 19)
    package static let noMulti = Self(rawValue: 1 << 20)
    /// The command runs those that were queued since MULTI.
    package static let runsQueue = Self(rawValue: 1 << 21)
    package static let allowedWhileSubscribed = Self(rawValue: 1 << 22)
    /// The command can be CLIENT CACHING.
    package static let setsCaching = Self(rawValue: 1 << 23)
    /// A preceding CLIENT CACHING still applies after the command.
    package static let keepsCaching = Self(rawValue: 1 << 24)
    /// The command reads keys, but a client cannot cache its reply.
    package static let uncached = Self(rawValue: 1 << 25)
    /// The command's duration is left out of the latency histograms.
    package static let untimed = Self(rawValue: 1 << 26)
}
