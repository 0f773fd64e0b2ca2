package import GrepvineDistCore

/// The atomic commands of get-or-compute (docs/design/client.md).
extension AtomicCommand {
    static let inspection = CommandDefinition.operation(.inspect, write: false, computeHandler)
    static let fill = CommandDefinition.operation(.fill, computeHandler)
    static let leaseStep = CommandDefinition.operation(.lease, computeHandler)
    static let tagCreation = CommandDefinition.operation(.createTag, computeHandler)
    static let tagInvalidation = CommandDefinition.operation(
        .invalidateTag, traits: .removes, computeHandler)

    /// Whether the command, which gave this reply, has deleted its key or would have deleted it.
    package func isDelete(replying reply: CommandReply) -> Bool {
        guard isBatch else { return definition?.traits.contains(.deletesKey) == true }
        return reply != .null && parts.contains { $0.isDelete(replying: .ok) }
    }

    /// Whether the command, which gave this reply, must be written even if it changed no value.
    package func isFill(replying reply: CommandReply) -> Bool {
        (operation == .fill || operation == .invalidateTag) && reply == .ok
    }

    private static let computeHandler: Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let whole = AtomicCommand(arguments.all)
        if context.isSystemRecord, let step = LockStep(whole) {
            return try LockRecord.apply(step, name: whole.lockName, to: &value, at: context.now)
        }
        guard let command = ComputeCommand(whole),
            context.isSystemRecord == (whole.operation == .lease),
            TagKey.contains(context.key) == whole.operation.isForTag
        else { throw .syntax }
        func record(_ text: String, _ ttl: Duration) -> StoredValue {
            StoredValue(Array(text.utf8), .system, expiry: context.now + ttl)
        }
        switch command {
        case .sharedPlaceholder where value == nil && context.version?.isSharedPlaceholder == true:
            return .null
        case .inspect, .placeholder, .sharedPlaceholder:
            guard let value else { return command == .inspect ? .null : .ok }
            return .integer(value.expiry.map { max(0, ($0 - context.now).wholeMilliseconds) } ?? -1)
        case .fill(let version, let new):
            // Once a value has expired, only a possible placeholder shows every delete.
            guard context.version == version, value != nil || version.mayBePlaceholder,
                !version.isUpperBound
            else { return .null }
            guard value?.contentType.isCollection != true else { throw .wrongType }
            value = new.flatMap { StoredValue($0, at: context.now) }
        case .acquire(let holder, let ttl, let replacing):
            if let text = value.map({ String(decoding: $0.bytes, as: UTF8.self) }),
                text != "\(holder)", text != replacing?.description
            {
                return .text(text)
            }
            value = record("\(holder)", ttl)
        case .renew(let holder, let ttl):
            guard value?.bytes == Array("\(holder)".utf8) else { return .null }
            value = record("\(holder)", ttl)
        case .release(let holder, let result):
            guard value?.bytes == Array("\(holder)".utf8) else { return .null }
            value = result.map { record("\($0.placeholder)", $0.ttl) }
        case .createTag:
            guard value == nil else { break }
            value = StoredValue([], .tag, expiry: context.now + TagKey.lifetime)
            // The client learns from this version when the tag was last invalidated.
            if let replaced = context.version { return .text("\(replaced)") }
        case .invalidateTag: value = nil
        }
        return .ok
    }
}

extension GrepvineVersion {
    /// Whether a computation may depend on this version of a key without a value. A delete then
    /// writes a new tombstone although the key is missing (rule C7). This includes the version
    /// that stands for an eviction, which can hide a placeholder.
    package var mayBePlaceholder: Bool { isReadModifyWrite }

    fileprivate var isSharedPlaceholder: Bool { mayBePlaceholder && !isUpperBound }
}

extension StoredValue {
    /// Returns nil if the value has already expired.
    fileprivate init?(_ value: ComputeCommand.Value, at now: GrepvineTime) {
        let expiry = value.expiration.expiry(at: now)
        if let expiry, expiry <= now { return nil }
        self.init(value.bytes, value.contentType, expiry: expiry)
        stamp = value.stamp
    }
}
