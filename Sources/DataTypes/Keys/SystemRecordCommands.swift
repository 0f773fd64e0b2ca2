package import GrepvineDistCore

/// The atomic commands that read and write a system record (docs/design/jobs.md). They fail on any
/// other key, so a client or a script cannot hide a value with them.
extension AtomicCommand {
    /// Creates the command for a request. The arguments of a write are the expected version and the
    /// lifetime in milliseconds, each empty for none, and the value unless it is a delete.
    package init(_ request: SystemRecordRequest) {
        guard case .write(_, let value, let version, let ttl, let usesReserve) = request else {
            self.init(.readSystemRecord, operands: [])
            return
        }
        let words = [version?.description ?? "", ttl.map { "\($0.wholeMilliseconds)" } ?? ""]
        self.init(
            usesReserve || value == nil ? .writeReservedSystemRecord : .writeSystemRecord,
            operands: words.map { Array($0.utf8) } + (value.map { [$0] } ?? []))
    }

    static let systemRead = CommandDefinition.operation(
        .readSystemRecord, write: false, systemReadHandler)
    static let systemWrite = CommandDefinition.operation(.writeSystemRecord, systemWriteHandler)
    static let reservedSystemWrite = CommandDefinition.operation(
        .writeReservedSystemRecord, traits: .removes, systemWriteHandler)

    /// Replies with the value and its expiry time (0 for none), or null.
    private static let systemReadHandler: Handler = { (value, _, context) throws(CommandFailure) in
        guard context.isSystemRecord else { throw .syntax }
        guard let value else { return .null }
        return .array([.bytes(value.bytes), .integer(value.expiry?.milliseconds ?? 0)])
    }

    /// Replies with OK, or null if the condition does not hold.
    private static let systemWriteHandler: Handler = {
        (value, arguments, context) throws(CommandFailure) in
        guard context.isSystemRecord else { throw .syntax }
        let expected = GrepvineVersion(String(decoding: try arguments[1], as: UTF8.self))
        let holds = expected.map { value != nil && context.version == $0 } ?? (value == nil)
        guard holds else { return .null }
        let ttl = try arguments[2].isEmpty ? nil : Duration.milliseconds(try arguments.integer(2))
        let expiry = ttl.map { context.now + $0 }
        value =
            arguments.count > 3 ? StoredValue(try arguments.copy(3), .system, expiry: expiry) : nil
        return .ok
    }
}
