import GrepvineDistCore

/// One key of an `InMemoryStore`, and the atomic commands that the client itself sends. The nodes'
/// implementations are in `GrepvineDataTypes`, on which the client does not depend.
struct InMemoryRecord {
    struct Value: Equatable {
        var bytes: [UInt8]
        var contentType = GrepvineContentType.bytes
        var expiry: GrepvineTime?
    }

    var value: Value?
    /// The version of the last write, which may be a delete.
    var version = GrepvineVersion.zero

    var entry: StoredEntry? {
        value.map {
            StoredEntry(
                value: $0.bytes, contentType: $0.contentType, version: version, expiry: $0.expiry,
                mayBeStale: false)
        }
    }

    mutating func expire(at now: GrepvineTime) {
        if let expiry = value?.expiry, expiry <= now { value = nil }
    }

    /// Runs a command. The record has the version `ballot` afterwards if the command has written.
    mutating func apply(_ command: AtomicCommand, as ballot: GrepvineVersion, at now: GrepvineTime)
        throws(GrepvineError) -> CommandReply
    {
        if let condition = command.condition {
            guard meets(condition) else { return .null }
            var replies: [CommandReply] = []
            for part in command.parts { replies.append(try apply(part, as: ballot, at: now)) }
            return .array(replies)
        }
        let old = value
        let reply: CommandReply
        if let step = LockStep(command) {
            reply = try apply(step, at: now)
        } else if let step = ComputeCommand(command) {
            reply = apply(step, at: now)
        } else {
            reply = try applyRedis(command, at: now)
        }
        // These replace a tombstone or an equal value too, which voids running computations.
        let rewrites =
            command.name == "set" || command.operation == .fill
            || command.operation == .invalidateTag
        if value != old || command.name == "del" || reply == .ok && rewrites {
            version = ballot
        }
        expire(at: now)
        if command.isLock, reply == .ok, case .acquire? = LockStep(command) {
            return .status("\(version)")
        }
        return reply
    }

    private func meets(_ condition: AtomicCommand.Condition) -> Bool {
        switch condition {
        case .always: true
        case .isAbsent: value == nil
        case .hasVersion(let expected): version == expected
        case .meets(let precondition): precondition.holds(for: version, hasValue: value != nil)
        }
    }

    private mutating func applyRedis(_ command: AtomicCommand, at now: GrepvineTime)
        throws(GrepvineError) -> CommandReply
    {
        let operands = command.arguments.dropFirst().map(Array.init)
        switch (command.name, operands.first) {
        case ("del", nil): return .flag(value.take() != nil)
        case ("set", let bytes?): return try set(bytes, operands.dropFirst(), at: now)
        case ("incrby", let amount?):
            var counter = value ?? Value(bytes: Int64(0).grepvineBytes)
            guard let old = Self.integer(counter.bytes), let step = Self.integer(amount) else {
                return .error("ERR value is not an integer or out of range", .notInteger)
            }
            let (sum, overflow) = old.addingReportingOverflow(step)
            guard !overflow else { return .error("ERR increment or decrement would overflow") }
            counter.bytes = sum.grepvineBytes
            value = counter
            return .integer(sum)
        default: return .error(GrepvineError.needsNode(command.name.uppercased()).cause)
        }
    }

    /// Parses the only spelling of an integer that Redis accepts.
    private static func integer(_ bytes: [UInt8]) -> Int64? {
        Int64(String(decoding: bytes, as: UTF8.self)).flatMap {
            $0.grepvineBytes == bytes ? $0 : nil
        }
    }

    /// Runs SET with the options of `AtomicCommand(setting:)` and `AtomicCommand.increment`.
    private mutating func set(
        _ bytes: [UInt8], _ options: ArraySlice<[UInt8]>, at now: GrepvineTime
    )
        throws(GrepvineError) -> CommandReply
    {
        var new = Value(bytes: bytes)
        var options = options
        while let option = options.popFirst().map({ String(decoding: $0, as: UTF8.self) }) {
            let number = options.first.flatMap(Self.integer)
            if number != nil { options.removeFirst() }
            switch (option, number) {
            case ("NX", nil): if value != nil { return .null }
            case ("KEEPTYPE", nil): new.contentType = value?.contentType ?? .bytes
            case ("KEEPTTL", nil): new.expiry = value?.expiry
            case ("CONTENTTYPE", let tag?): new.contentType = .init(rawValue: UInt8(tag))
            case ("PX", let time?): new.expiry = now + .milliseconds(time)
            case ("PXAT", let time?): new.expiry = GrepvineTime(milliseconds: time)
            default: throw .needsNode("SET with \(option)")
            }
        }
        value = new
        return .ok
    }

    private mutating func apply(_ step: ComputeCommand, at now: GrepvineTime) -> CommandReply {
        switch step {
        case .sharedPlaceholder where value == nil && version.isReadModifyWrite: return .null
        case .inspect, .placeholder, .sharedPlaceholder:
            guard let value else { return step == .inspect ? .null : .ok }
            return .integer(value.expiry.map { ($0 - now).wholeMilliseconds } ?? -1)
        case .fill(let expected, let new):
            guard version == expected, value != nil || version.isReadModifyWrite else {
                return .null
            }
            value = new.map {
                Value(
                    bytes: $0.bytes, contentType: $0.contentType,
                    expiry: $0.expiration.expiry(at: now))
            }
        case .acquire(let holder, let ttl, let replacing):
            if let text, text != "\(holder)", text != replacing?.description { return .text(text) }
            hold("\(holder)", until: now + ttl)
        case .renew(let holder, let ttl):
            guard text == "\(holder)" else { return .null }
            hold("\(holder)", until: now + ttl)
        case .release(let holder, let result):
            guard text == "\(holder)" else { return .null }
            value = nil
            if let result { hold("\(result.placeholder)", until: now + result.ttl) }
        case .createTag:
            guard value == nil else { break }
            value = Value(bytes: [], expiry: now + TagKey.lifetime)
            return .text("\(version)")
        case .invalidateTag: value = nil
        }
        return .ok
    }

    /// Runs a step of `withLease`. No request is ever late here, so a lock is a plain lease.
    private mutating func apply(_ step: LockStep, at now: GrepvineTime) throws(GrepvineError)
        -> CommandReply
    {
        let lease: ComputeCommand =
            switch step {
            case .acquire(let holder, let ttl, _, _):
                .acquire(holder: holder, ttl: ttl, replacing: nil)
            case .renew(let holder, let ttl): .renew(holder: holder, ttl: ttl)
            case .release(let holder, _): .release(holder: holder, nil)
            case .inspect, .revoke: throw .needsNode("the administration of leases")
            }
        return apply(lease, at: now) == .ok ? .ok : .null
    }

    /// The holder of a lease, or its "not found" result.
    private var text: String? { value.map { String(decoding: $0.bytes, as: UTF8.self) } }

    private mutating func hold(_ text: String, until expiry: GrepvineTime) {
        value = Value(bytes: Array(text.utf8), expiry: expiry)
    }
}
