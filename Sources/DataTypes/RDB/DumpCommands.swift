import GrepvineDistCore

extension AtomicCommand {
    static let dumpCommands: [CommandDefinition] = [
        .reads(
            "dump", 2, "generic", "Returns the value of a key serialised in RDB format.",
            traits: .returnsValue, elements: .all
        ) {
            (value, _, context) throws(CommandFailure) in
            guard let value else { return .null }
            guard value.contentType.unchunked != .stream,
                let dump = RedisDump.encoded(try value.reassembled(context))
            else { throw .error("ERR streams cannot be dumped") }
            return .bytes(dump)
        },
        .writes(
            "restore", -4, "generic", "Creates a key from a value serialised by DUMP.",
            traits: [.dangerous, .wakesClients], access: .write, restore),
        .writes(
            "restore-asking", -4, "generic",
            "Same as RESTORE. MIGRATE sends it from a server in cluster mode.",
            traits: [.dangerous, .wakesClients], access: .write, restore),
    ]

    /// The maximum size in bytes of a value that RESTORE decodes. The node serves nothing else
    /// while it decodes, and holds the value several times.
    private static let maxRestoredSize = 64 << 20

    /// Implements `RESTORE key TTL PAYLOAD [REPLACE] [ABSTTL] [IDLETIME N] [FREQ N]`.
    private static let restore: Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let ttl = try arguments.integer(1)
        guard ttl >= 0 else { throw .error("ERR Invalid TTL value, must be >= 0") }
        var isReplacing = false
        var isAbsolute = false
        var reader = OptionReader(arguments, from: 3)
        while let option = try reader.next() {
            switch option {
            case "REPLACE": isReplacing = true
            case "ABSTTL": isAbsolute = true
            // These eviction hints are validated and ignored.
            case "IDLETIME", "FREQ": guard try reader.integer() >= 0 else { throw .syntax }
            default: throw .syntax
            }
        }
        guard value == nil || isReplacing else {
            throw .error("BUSYKEY Target key name already exists.")
        }
        var restored: StoredValue
        let payload = try arguments.copy(2)
        do throws(RedisDump.DecodingError) {
            restored = try RedisDump.decode(payload, maxSize: maxRestoredSize)
        } catch {
            throw .error(error.text)
        }
        if ttl > 0 {
            let time = isAbsolute ? 0 : context.now.milliseconds
            let (sum, overflow) = time.addingReportingOverflow(ttl)
            guard !overflow else { throw .error("ERR Invalid TTL value, must be >= 0") }
            restored.expiry = GrepvineTime(milliseconds: sum)
        }
        value = restored.unexpired(at: context.now)
        return .ok
    }
}
