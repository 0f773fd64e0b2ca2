package import GrepvineDistCore
package import GrepvineDocuments

/// Executes an atomic command on the value of its key.
extension AtomicCommand {
    /// The inputs of a command other than its arguments and the key's value.
    package struct Context: Sendable {
        package var now: WallTime
        /// Microseconds past `now`, below 1,000. No two commands on a node get the same time,
        /// because scripts derive unique names from it.
        package var microseconds: Int64
        /// The maximum size in bytes of a string, and of one element of a collection.
        package var maxValueSize: Int
        package let maxReplySize: Int
        /// Whether a collection under the command's key can be split into chunks. If not,
        /// `maxValueSize` limits the entire collection.
        var allowsChunks = true
        /// Whether the command's key is that of a system record.
        var isSystemRecord = false
        /// The version of the value or its tombstone. It is `.zero` if the key has no record, and
        /// nil if the value was modified after it was read.
        package var version: Version?
        /// The command's key and the prefix rules, which only the JSON commands obey.
        var key: [UInt8] = []
        let rules: PrefixRules
        /// The type that compiles paths. The JSON commands require it.
        let pathType: (any JSONLocator.Type)?

        package init(
            now: WallTime, microseconds: Int64 = 0, maxValueSize: Int, version: Version? = nil,
            maxReplySize: Int = CommandReply.maxSize, rules: PrefixRules = PrefixRules(),
            pathType: (any JSONLocator.Type)? = nil
        ) {
            self.now = now
            self.microseconds = microseconds
            self.maxValueSize = maxValueSize
            self.version = version
            self.maxReplySize = maxReplySize
            (self.rules, self.pathType) = (rules, pathType)
        }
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

    static let hiddenCommands: [CommandDefinition] =
        systemCommands + computeCommands + [
            .hidden(batchName, batchHandler), .hidden(CollectionUpload.commandName, uploadHandler),
            trimmedEntryRemoval,
        ]

    /// Whether the command can modify the value. A write command may still turn out to change
    /// nothing.
    package var mayWrite: Bool { definition?.isWrite ?? !isCollectionRead }

    /// Applies the command to the value and returns the reply. An error reply leaves the value
    /// unchanged.
    package func apply(to value: inout StoredValue?, _ context: Context) -> CommandReply {
        guard !isNoOp else {
            return value.flatMap { arguments.isEmpty ? .bytes($0.bytes) : nil } ?? .null
        }
        if let reply = apply(toChunksOf: &value, context) { return reply }
        if let count = push(to: &value, context) { return .count(count) }
        if let id = appendEntry(to: &value, context) { return .bytes(id.text) }
        return apply(toLinesOf: &value, context) ?? applyToAllElements(of: &value, context)
    }

    /// Applies the command as one of a batch on the same key, so that a collection is parsed only
    /// once.
    package func apply(inBatchTo value: inout StoredValue?, _ context: Context)
        -> CommandReply
    {
        if let reply = apply(toChunksOf: &value, context) { return reply }
        if let reply = apply(toLinesOf: &value, context) { return reply }
        if !isBatch { value?.parse() }
        return apply(to: &value, context)
    }

    /// Runs the command's handler on the entire value and enforces the maximum value size. This is
    /// the fallback when no fast path applies.
    func applyToAllElements(of value: inout StoredValue?, _ context: Context) -> CommandReply {
        guard let handler = definition?.handler else {
            return .error("ERR '\(name)' is not a single-key command")
        }
        var changed = value
        do throws(CommandFailure) {
            let reply = try handler(&changed, CommandArguments(arguments), context)
            try changed?.checkSize(context, replacing: value)
            // Each command of a batch has been checked by itself.
            if !isBatch { try reply.checkSize(context.maxReplySize) }
            value = changed
            return reply
        } catch {
            value?.missingChunks = error.missingChunks
            return error.missingChunks.isEmpty ? error.reply : .null
        }
    }
}
