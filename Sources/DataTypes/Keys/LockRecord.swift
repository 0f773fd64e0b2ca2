package import GrepvineDistCore

/// The value of a lock's system record, and the rules of its steps (docs/design/client.md).
///
/// The value is one line of text (docs/internals/file-formats.md), so that a grep can list it.
package struct LockRecord: Equatable, Sendable {
    package struct Lease: Equatable, Sendable {
        package let holder: UInt64
        /// Up to `LockStep.maxTextLength` bytes each; empty if unknown.
        package var name: [UInt8] = []
        package var client: [UInt8] = []
        /// Nil if unknown, as in layout 1.
        package var acquiredAt: GrepvineTime?
        package var expiry: GrepvineTime?
        /// Whether an operator has ended its renewals.
        package var isBroken = false
    }

    /// A holder that has gone, and the time by which all its attempts are void by their age.
    private struct FormerHolder: Equatable {
        let holder: UInt64
        let until: GrepvineTime
    }

    package private(set) var lease: Lease?
    private var formerHolders: [FormerHolder] = []

    private static let layout = "lock2"
    private static let maxFormerHolders = 1024
    /// Allows for the clocks of the node that told the client the time, and of two proposers.
    private static let formerHolderLifetime = LockStep.attemptLifetime + VersionClock.tolerance * 4

    private init() {}

    /// Decodes a value. Returns nil if it is malformed.
    ///
    /// - Parameter expiry: The record's expiry, which in layout 1 is that of the lease.
    package init?(_ bytes: [UInt8], expiry: GrepvineTime? = nil) {
        let words = String(decoding: bytes, as: UTF8.self).split(separator: " ")
        if words.count == 1, let holder = UInt64(words[0]) {
            lease = Lease(holder: holder, expiry: expiry)
            return
        }
        guard words.first == Self.layout[...] else { return nil }
        func time(_ text: Substring) -> GrepvineTime? {
            Int64(text).map { GrepvineTime(milliseconds: $0) }
        }
        for word in words.dropFirst() {
            let fields = word.split(separator: ",", omittingEmptySubsequences: false)
            guard fields.count >= 3, let holder = UInt64(fields[1]), let end = time(fields[2])
            else { return nil }
            if fields[0] == "former" {
                formerHolders.append(FormerHolder(holder: holder, until: end))
                continue
            }
            guard fields.count == 6, let name = [UInt8](hexadecimal: fields[4]),
                let client = [UInt8](hexadecimal: fields[5])
            else { return nil }
            lease = Lease(
                holder: holder, name: name, client: client, acquiredAt: time(fields[3]),
                expiry: end, isBroken: fields[0] == "broken")
        }
    }

    /// The value to store; nil if nothing is left to remember.
    private var storedValue: StoredValue? {
        var words = [Self.layout]
        var ends = formerHolders.map(\.until)
        if let lease, let expiry = lease.expiry {
            let fields: [String] = [
                lease.isBroken ? "broken" : "held", "\(lease.holder)", "\(expiry.milliseconds)",
                lease.acquiredAt.map { "\($0.milliseconds)" } ?? "", lease.name.hexadecimal,
                lease.client.hexadecimal,
            ]
            words.append(fields.joined(separator: ","))
            ends.append(expiry)
        }
        words += formerHolders.map { "former,\($0.holder),\($0.until.milliseconds)" }
        guard let end = ends.max() else { return nil }
        return StoredValue(Array(words.joined(separator: " ").utf8), .system, expiry: end)
    }

    /// Applies a step to a record's value, which stays as it is unless the step changes something.
    static func apply(
        _ step: LockStep, name: [UInt8], to value: inout StoredValue?, at now: GrepvineTime
    ) throws(CommandFailure) -> CommandReply {
        var record = LockRecord()
        if let value {
            guard let stored = LockRecord(value.bytes, expiry: value.expiry) else {
                throw .wrongType
            }
            record = stored
        }
        if let expiry = record.lease?.expiry, expiry <= now { record.lease = nil }
        record.formerHolders.removeAll { $0.until <= now }
        let before = record
        let reply = record.apply(step, name: name, at: now)
        if record != before { value = record.storedValue }
        return reply
    }

    private mutating func apply(_ step: LockStep, name: [UInt8], at now: GrepvineTime)
        -> CommandReply
    {
        switch step {
        case .acquire(let holder, let ttl, let client, let sentAt):
            if let sentAt, sentAt + LockStep.attemptLifetime <= now { return LockStep.lateReply }
            if formerHolders.contains(where: { $0.holder == holder }) { return LockStep.lateReply }
            if lease == nil { lease = Lease(holder: holder, client: client, acquiredAt: now) }
            guard lease?.holder == holder, lease?.isBroken == false else { return .null }
            return apply(.renew(holder: holder, ttl: ttl), name: name, at: now)
        case .renew(let holder, let ttl):
            guard var held = lease, held.holder == holder else { return .null }
            guard !held.isBroken else { return LockStep.brokenReply }
            held.name = name
            // A proposer whose clock is behind must not take back time that the holder counts on.
            held.expiry = max(held.expiry ?? now, now + ttl)
            lease = held
            return .ok
        case .release(let holder, let voidsAttempts):
            if voidsAttempts {
                formerHolders.removeAll { $0.holder == holder }
                formerHolders.append(
                    FormerHolder(holder: holder, until: now + Self.formerHolderLifetime))
                if formerHolders.count > Self.maxFormerHolders { formerHolders.removeFirst() }
            }
            guard lease?.holder == holder else { return .null }
            lease = nil
            return .ok
        case .inspect: return lease.map { .bytes(Array("\($0.holder)".utf8)) } ?? .null
        case .revoke(let holder, let isForced):
            guard lease?.holder == holder else { return .null }
            if isForced {
                return apply(.release(holder: holder, voidsAttempts: true), name: name, at: now)
            }
            lease?.name = name
            lease?.isBroken = true
            return .ok
        }
    }
}
