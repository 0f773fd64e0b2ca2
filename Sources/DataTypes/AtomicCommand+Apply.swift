package import GrepvineDistCore
package import GrepvineDocuments

/// Executes an atomic command on the value of its key.
extension AtomicCommand {
    /// The inputs of a command other than its arguments and the key's value.
    package struct Context: Sendable {
        package var now: GrepvineTime
        /// Microseconds past `now`, below 1,000. No two commands on a node get the same time,
        /// because scripts derive unique names from it.
        package var microseconds: Int64
        /// The maximum size in bytes of a string, and of one element of a collection.
        package var maxValueSize: Int
        package let maxReplySize: Int
        /// The most bytes of a chunked collection that one command may read at once. By default,
        /// the reply fits into a frame between nodes.
        package var maxLoadSize: Int
        package var chunkSize = ChunkedWrite.defaultChunkSize
        /// Whether the node is full, so that removing an element must free its memory at once.
        package var isShortOfSpace = false
        /// Whether a collection under the command's key can be split into chunks. If not,
        /// `maxValueSize` limits the entire collection.
        var allowsChunks = true
        /// Whether the command's key is that of a system record.
        var isSystemRecord = false
        /// The version of the value or its tombstone. It is `.zero` if the key has no record, and
        /// nil if the value was modified after it was read.
        package var version: GrepvineVersion?
        /// Receives the keyspace events of writes; nil if nobody subscribes to them.
        package var events: KeyEventLog?
        /// The command's key and the prefix rules, which only the JSON commands obey.
        var key: [UInt8] = []
        let rules: PrefixRules
        /// The type that compiles paths. The JSON commands require it.
        let pathType: (any JSONLocator.Type)?
        /// Runs the search of a job. Only a retest needs it.
        package var tester: Retest.Tester?

        package init(
            now: GrepvineTime, microseconds: Int64 = 0, maxValueSize: Int,
            version: GrepvineVersion? = nil,
            maxReplySize: Int = CommandReply.maxSize, rules: PrefixRules = PrefixRules(),
            pathType: (any JSONLocator.Type)? = nil
        ) {
            self.now = now
            self.microseconds = microseconds
            self.maxValueSize = maxValueSize
            self.version = version
            self.maxReplySize = maxReplySize
            maxLoadSize = min(15 << 20, maxReplySize)
            self.rules = rules
            self.pathType = pathType
        }

        /// A context for looking at a stored value, in which no field has expired.
        static let inspection = Context(now: GrepvineTime(milliseconds: .min), maxValueSize: .max)
    }

    typealias Handler =
        @Sendable (inout StoredValue?, CommandArguments, Context) throws(CommandFailure) ->
        CommandReply

    /// The definitions of all atomic commands that Redis clients can send.
    package static let commands: [CommandDefinition] =
        stringCommands + bitmapCommands + expiryCommands + hashCommands + hashFieldCommands
        + hashExpireCommands + listCommands + setCommands + sortedSetCommands
        + streamCommands + consumerGroupCommands + geoCommands + hyperLogLogCommands + dumpCommands
        + JSONCommands.singleKey

    /// Whether the command can modify the value. A write command may still turn out to change
    /// nothing.
    package var mayWrite: Bool { definition?.isWrite ?? (operation != .page) }

    /// Applies the command to the value and returns the reply. An error reply leaves the value
    /// unchanged. If the value's `ChunkCache` is incomplete afterwards, both must be discarded.
    package func apply(to value: inout StoredValue?, _ context: Context) -> CommandReply {
        guard operation != .fence else {
            return value.flatMap { arguments.isEmpty ? .bytes($0.bytes) : nil } ?? .null
        }
        guard let definition, definition.handler != nil else {
            return .error("ERR '\(name)' is not a single-key command")
        }
        do {
            return try definition.apply(CommandArguments(arguments), to: &value, context)
        } catch {
            return error.reply
        }
    }

    /// The work of a short command that can take long (docs/design/node.md).
    package enum Cost {
        /// The command copies its string, and pads it to at least this many bytes.
        case rewrite(minSize: Int)
        /// The command may search all chunks of a list, or a whole document.
        case search
    }

    /// The way in which a command's `Cost` follows from its arguments.
    enum Work { case rewrite, padToRange, padToBit, padToFields, search }

    /// Whether the command can be part of a batch (`init(batching:if:)`).
    package var isBatchable: Bool {
        switch operation {
        case .redis: !hasComplexPath
        case .script, .fence, .page, .batch: false
        default: !operation.isCompute
        }
    }

    /// Whether this is a JSON command that may read its document many times, as a filter, a union
    /// or a descendant segment can. Like a script, it can be slow on a small value.
    package var hasComplexPath: Bool {
        guard let definition, definition.work != nil,
            definition.access.rule.categories.contains(.json)
        else { return false }
        // A write has one path, which its operands follow.
        let text = arguments.dropFirst().prefix(definition.isWrite ? 1 : .max).joined()
        let dot = UInt8(ascii: ".")
        return text.count > 64 || text.contains { "?,".utf8.contains($0) }
            || zip(text, text.dropFirst()).contains { $0 == (dot, dot) }
    }

    /// Nil if the sizes of the command and of its reply show its cost.
    package var cost: Cost? {
        switch definition?.work {
        case .rewrite: return .rewrite(minSize: 0)
        case .padToRange:
            let count = arguments.last?.count ?? 0
            return .rewrite(minSize: count == 0 ? 0 : offset(at: 1) + count)
        case .padToBit: return .rewrite(minSize: offset(at: 1) / 8)
        case .padToFields:
            // The offset follows SET or INCRBY and a type.
            let writes = arguments.indices.filter {
                ["set", "incrby"].contains(
                    String(decoding: arguments[$0], as: UTF8.self).lowercased())
            }
            return .rewrite(minSize: writes.map { offset(at: $0 + 2) / 8 }.max() ?? 0)
        case .search: return .search
        case nil: return nil
        }
    }

    /// Parses an offset. `#N` counts fields of the type that precedes it, as in BITFIELD.
    private func offset(at index: Int) -> Int {
        func number(_ text: ArraySlice<UInt8>) -> Int {
            Int(max(0, min(Int64(decimal: text) ?? 0, 1 << 30)))
        }
        guard index < arguments.count else { return 0 }
        let text = arguments[index]
        guard text.first == UInt8(ascii: "#") else { return number(text) }
        return number(text.dropFirst()) * number(arguments[index - 1].dropFirst())
    }
}

/// Classifies commands by whether they add data, which decides whether a full node accepts them
/// (docs/design/storage.md).
extension AtomicCommand {
    /// The effect of a command on the amount of data under its key.
    package enum Growth: Sendable {
        /// The command reads, removes data or changes the key's expiry.
        case never
        case possible
        /// The command is a script or a mixed batch, so only its result shows the effect.
        case unknown
    }

    package var growth: Growth {
        guard isBatch else {
            if let change = mutation?.change {
                return change == .delete || change == .expire ? .never : .possible
            }
            let traits = (attempted ?? definition)?.traits ?? []
            if operation == .fence || traits.contains(.removes) || !mayWrite { return .never }
            return operation == .script || traits.contains(.mayRemove) ? .unknown : .possible
        }
        guard let first = parts.first else { return .never }
        let growth = first.growth
        return parts.allSatisfy { $0.growth == growth } ? growth : .unknown
    }
}

extension CommandDefinition {
    /// Runs a single-key command, and records its keyspace events.
    func apply(
        _ arguments: CommandArguments, to value: inout StoredValue?,
        _ context: AtomicCommand.Context
    ) throws(CommandFailure) -> CommandReply {
        guard isWrite, let events = context.events else {
            return try runHandler(arguments, on: &value, context)
        }
        let before = events.before(self, value)
        let reply = try runHandler(arguments, on: &value, context)
        if case .error = reply { return reply }
        events.add(self, arguments, replying: reply, from: before, to: value, context)
        return reply
    }

    /// Runs the handler, and enforces the limits on value and reply.
    private func runHandler(
        _ arguments: CommandArguments, on value: inout StoredValue?,
        _ context: AtomicCommand.Context
    ) throws(CommandFailure) -> CommandReply {
        guard let handler else { throw .syntax }
        if isWrite, traits.contains(.editsInPlace), context.allowsChunks {
            return try handler(&value, arguments, context)
        }
        if collection != nil, collection == value?.contentType.unchunked { value?.parse(context) }
        var changed = value
        let reply = try handler(&changed, arguments, context)
        if isWrite { try changed?.checkSize(context, replacing: value) }
        // Each command of a batch has been checked by itself.
        if !traits.contains(.editsInPlace) { try reply.checkSize(context.maxReplySize) }
        if isWrite { value = changed }
        return reply
    }
}
