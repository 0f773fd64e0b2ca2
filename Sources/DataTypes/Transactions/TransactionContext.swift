package import GrepvineDistCore

/// The working copy of the keys that a transaction accesses. Commands read and modify the values
/// here, and the modified values are written at commit.
package struct TransactionContext: Sendable {
    /// Data that must be fetched before the transaction can proceed. The transaction then restarts
    /// from the beginning.
    package enum MissingInput: Hashable, Sendable {
        case keys([Key])
        /// The names of the selected keys.
        case listing(KeySelection)
    }

    package private(set) var values: [Key: StoredValue?]
    /// The keys that SET or MSET has replaced. They are written even if they had the same value
    /// before, so that WATCH notices the write.
    package internal(set) var overwrittenKeys: Set<Key> = []
    /// The keys that DEL, UNLINK or GETDEL has named, whether or not they had a value (rule C7).
    package internal(set) var deletedKeys: Set<Key> = []
    package private(set) var missingInput: MissingInput?
    /// The chunks among `values` by collection and name, and the names of those that do not exist.
    private var chunks: [Key: [[UInt8]: [UInt8]]] = [:]
    private var absentChunks: [Key: Set<[UInt8]>] = [:]
    /// The missing chunks of the commands that a block has skipped.
    private var deferredChunks: Set<Key> = []
    /// The Pub/Sub messages to publish after the transaction commits.
    package var messages: [(channel: [UInt8], payload: [UInt8])] = []
    /// The number that PUBLISH returns for each channel whose subscribers have been counted.
    package var receivers: [[UInt8]: Int] = [:]
    package var meter = RunMeter()
    /// The number of elements that a multi-key command may process, and that the running one has.
    package var maxInputCount = 1 << 20
    private var inputCount = 0
    private var hasUpdates = false
    /// The command to use for retries of a blocking command, if it differs from the original.
    package var rewrittenCommand: [[UInt8]]?
    private let listings: [KeySelection: [Key]]
    var visibleListings: [VisibleKeys.ID: VisibleKeys] = [:]
    /// The keys that may have appeared or disappeared since the first of `visibleListings`.
    private(set) var toggledKeys: [Key] = []
    /// The database whose keys KEYS and SCAN list, and scripts access.
    package var database: Int
    /// Whether scripts are forbidden to write.
    package var isReadOnly: Bool
    /// The rights of the caller; nil if it has all.
    package var permissions: TransactionPermissions?
    package private(set) var context: AtomicCommand.Context
    /// The values that the running command has replaced, oldest first; nil between commands.
    private var undoLog: [(key: Key, value: StoredValue??)]?

    package init(
        _ values: [Key: StoredValue?], listings: [KeySelection: [Key]] = [:], database: Int = 0,
        isReadOnly: Bool = false, _ context: AtomicCommand.Context
    ) {
        self.values = values
        self.listings = listings
        self.database = database
        self.isReadOnly = isReadOnly
        self.context = context
        for (key, value) in values where InternalKey.contains(key.bytes) {
            indexIfChunk(key, value)
        }
    }

    /// Supplies provisional values for missing keys, so that a script can continue and discover
    /// which other keys it needs.
    package mutating func assume(_ guesses: [StoredValue?], for keys: [Key]) {
        for (key, guess) in zip(keys, guesses) {
            values[key] = .some(guess)
            indexIfChunk(key, guess)
            noteToggle(of: key)
        }
        missingInput = nil
    }

    /// Continues after a script that ran on a copy. Its time counts even if its writes do not.
    package mutating func endScript(_ copy: TransactionContext, keepsWrites: Bool) {
        if keepsWrites || copy.missingInput != nil { self = copy }
        let growth = meter.growth
        meter = copy.meter
        meter.growth = growth
    }

    /// Counts a reply for the client. See `RunMeter.keep`.
    package mutating func keep(_ reply: CommandReply) -> CommandReply {
        meter.keep(reply, limit: context.maxReplySize)
    }

    /// Whether it is certain, without comparing the values, that there is nothing to write.
    package var isUnmodified: Bool { !hasUpdates && deletedKeys.isEmpty }

    /// Whether a command has lacked input, so that the transaction will run again.
    package var isIncomplete: Bool { missingInput != nil || !deferredChunks.isEmpty }

    /// Lets a block continue after a command that lacked only chunks, so that one restart loads the
    /// chunks of all commands. The block must end with `requestDeferredChunks`.
    package mutating func deferMissingChunks() {
        guard case .keys(let keys)? = missingInput, !keys.isEmpty,
            keys.allSatisfy({ InternalKey.contains($0.bytes) })
        else { return }
        deferredChunks.formUnion(keys)
        missingInput = nil
    }

    /// Makes any deferred chunks the missing input. They replace other missing input, which may be
    /// a consequence of the skipped commands.
    package mutating func requestDeferredChunks() {
        if !deferredChunks.isEmpty { missingInput = .keys(deferredChunks.sorted()) }
    }

    /// Executes one command. A command that fails or lacks input changes no value. Once
    /// `missingInput` is set, later commands are skipped.
    package mutating func perform(_ command: [[UInt8]]) -> CommandReply {
        guard missingInput == nil else { return Self.missingInputReply }
        return execute(command)
    }

    /// Whether `perform(singleKeyCommands:)` accepts the command.
    package static func isSingleKeyCommand(_ command: [[UInt8]]) -> Bool {
        guard let definition = CommandDefinition.named(command[0]) else { return false }
        return command.count > 1 && definition.runsInTransaction
            && definition.transactionHandler == nil
    }

    /// Executes consecutive single-key commands with valid numbers of arguments. Commands on
    /// different keys commute, so a key with many commands gets them as one batch. One at a time,
    /// each would copy the collection, and each missing chunk would restart the transaction.
    /// Missing chunks are deferred, as by `deferMissingChunks`.
    package mutating func perform(singleKeyCommands commands: [[[UInt8]]]) -> [CommandReply] {
        let minBatchSize = 17
        let positionsByKey =
            commands.count < minBatchSize
            ? [:] : Dictionary(grouping: commands.indices) { commands[$0][1] }
        var replies = [CommandReply](repeating: Self.missingInputReply, count: commands.count)
        for (index, command) in commands.enumerated() where missingInput == nil {
            guard meter.beginCommand() else { break }
            defer { deferMissingChunks() }
            guard let positions = positionsByKey[command[1]], positions.count >= minBatchSize else {
                let reply = perform(command)
                replies[index] = keep(reply)
                continue
            }
            guard index == positions[0] else { continue }
            do throws(CommandFailure) {
                let batch = try performBatch(positions.map { commands[$0] }, on: Key(command[1]))
                for (position, reply) in zip(positions, batch) { replies[position] = reply }
            } catch {
                for position in positions { replies[position] = error.reply }
            }
        }
        return replies
    }

    private mutating func performBatch(
        _ commands: [[[UInt8]]], on key: Key
    ) throws(CommandFailure) -> [CommandReply] {
        var value = try stored(key.bytes)
        let chunks = try loadedChunks(of: value, key)
        value?.loadedChunks = chunks
        let batch = commands.map { arguments in
            let name = arguments[0].map { (65...90).contains($0) ? $0 | 0x20 : $0 }
            return AtomicCommand([name] + arguments[2...])
        }
        let replies = AtomicCommand.applyAll(batch, to: &value, context.on(key)) { reply in
            reply = keep(reply)
            return meter.beginCommand()
        }
        guard let replies else {
            let names = value?.missingChunks ?? []
            missingInput = .keys(names.map { InternalKey.chunk($0, of: key) })
            return []
        }
        // Multi-key commands expect text or parsed elements.
        if let edited = value, edited.isEdited { value?.bytes = edited.bytes }
        update(key, to: value, adding: batch.reduce(0) { $0 + $1.size })
        for (command, reply) in zip(batch, replies) {
            if let definition = command.definition { noteEffect(of: definition, on: key, reply) }
        }
        return replies
    }

    private mutating func noteEffect(
        of command: CommandDefinition, on key: Key, _ reply: CommandReply
    ) {
        if command.route == .set, reply == .ok { overwrittenKeys.insert(key) }
        if command.traits.contains(.deletesKey) { deletedKeys.insert(key) }
    }

    /// Executes a single-key command as a step of a multi-key command, and throws its error.
    mutating func require(_ command: [[UInt8]]) throws(CommandFailure) {
        if case .error(let text, let code) = perform(command) {
            throw CommandFailure(text: text, code)
        }
    }

    private mutating func execute(_ command: [[UInt8]]) -> CommandReply {
        do throws(CommandFailure) {
            let definition = try Self.definition(of: command)
            if let handler = definition.transactionHandler {
                return try execute(
                    handler, CommandArguments([definition.nameBytes] + command.dropFirst()))
            }
            guard command.count > 1 else { throw .wrongArity }
            var arguments = Array(command.dropFirst())
            arguments[0] = definition.nameBytes
            let reply = try apply(AtomicCommand(arguments), to: Key(command[1]))
            noteEffect(of: definition, on: Key(command[1]), reply)
            return reply
        } catch {
            if !error.missingChunks.isEmpty {
                missingInput = .keys(keys(ofChunks: error.missingChunks))
            }
            return missingInput == nil ? error.reply : Self.missingInputReply
        }
    }

    /// Runs the handler of a multi-key command, and undoes its changes if it fails.
    private mutating func execute(
        _ handler: TransactionContext.Handler, _ arguments: CommandArguments
    ) throws(CommandFailure) -> CommandReply {
        // A step of a multi-key command is undone together with that command.
        let isOutermost = undoLog == nil
        if isOutermost {
            undoLog = []
            inputCount = 0
        }
        var hasFailed = true
        let growth = meter.growth
        defer {
            if isOutermost, let replaced = undoLog.take(), hasFailed {
                for (key, value) in replaced.reversed() {
                    values[key] = value
                    noteToggle(of: key)
                }
                meter.growth = growth
            }
        }
        let reply = try handler(&self, arguments)
        try reply.checkSize(context.maxReplySize)
        if case .error = reply {} else { hasFailed = false }
        return reply
    }

    private mutating func apply(
        _ command: AtomicCommand, to key: Key
    ) throws(CommandFailure) -> CommandReply {
        var value = try stored(key.bytes)
        let chunks = try loadedChunks(of: value, key)
        value?.loadedChunks = chunks
        let reply = command.apply(inBatchTo: &value, context.on(key))
        if let missingChunks = value?.missingChunks, !missingChunks.isEmpty {
            missingInput = .keys(missingChunks.map { InternalKey.chunk($0, of: key) })
            return Self.missingInputReply
        }
        if case .error = reply { return reply }
        update(key, to: value, adding: command.mayWrite ? command.size : 0)
        return reply
    }

    /// Executes a command for a script, translating key names to and from the selected database.
    package mutating func performInScript(_ command: [[UInt8]]) -> CommandReply {
        guard meter.beginCommand() else { return .error("ERR script was stopped") }
        if isReadOnly, let definition = CommandDefinition.named(command[0]),
            definition.runsInTransaction,
            definition.isWrite || definition.traits.contains(.publishes)
        {
            return .error("ERR Write commands are not allowed from read-only scripts.")
        }
        guard database > 0 else { return refusal(ofScriptCommand: command) ?? perform(command) }
        let positions = CommandDefinition.named(command[0])?.prefixedPositions(in: command) ?? []
        let stored = DatabaseKeyPrefix.translated(command, at: positions, to: database)
        let reply = refusal(ofScriptCommand: stored) ?? perform(stored)
        return DatabaseKeyPrefix.translated(reply, from: database)
    }

    private static let missingInputReply = CommandReply.error(
        "ERR the transaction needs data that is not loaded yet")

    /// Returns the value of a key. A collection is reassembled if it is chunked, or else parsed.
    mutating func value(of key: [UInt8]) throws(CommandFailure) -> StoredValue? {
        guard var value = try stored(key) else { return nil }
        if value.contentType.isChunked { return try reassembled(value, of: Key(key)) }
        if value.parsed == nil, value.contentType.isCollection {
            value.parse()
            values[Key(key)] = .some(value)
        }
        return value
    }

    /// Returns the value of a key for a stream command. A chunked stream stays chunked and carries
    /// the chunks loaded so far.
    mutating func stream(of key: [UInt8]) throws(CommandFailure) -> StoredValue? {
        guard var value = try stored(key), value.contentType == .chunkedStream else {
            return try self.value(of: key)
        }
        value.loadedChunks = try loadedChunks(of: value, Key(key))
        return value
    }

    /// Returns the keys of the chunks that a stream command needs, given only their names.
    private func keys(ofChunks names: [[UInt8]]) -> [Key] {
        let missingChunks = Set(names)
        return values.flatMap { key, value in
            (value?.chunkNames ?? []).filter { missingChunks.contains($0) }.map {
                InternalKey.chunk($0, of: key)
            }
        }.sorted()
    }

    /// Returns the value of a key as stored. If the key is not loaded, sets `missingInput` and
    /// throws.
    mutating func stored(_ key: [UInt8]) throws(CommandFailure) -> StoredValue? {
        if let text = Key.validationError(key) { throw CommandFailure(text: "ERR \(text)") }
        if let value = values[Key(key)] { return value }
        missingInput = .keys([Key(key)])
        throw CommandFailure(text: "")
    }

    /// Returns the key's Redis type as a `ContentType.kind`, or nil if the key does not exist.
    mutating func kind(of key: [UInt8]) throws(CommandFailure) -> UInt8? {
        try stored(key)?.contentType.kind
    }

    /// Declares keys that the command will use, so that the missing ones are fetched together.
    /// An invalid key cannot be sent to a peer; `stored` rejects it when the command uses it.
    mutating func prepare(_ keys: some Sequence<Key>) throws(CommandFailure) {
        let missing = keys.filter { values[$0] == nil && Key.isValid($0.bytes) }
        guard !missing.isEmpty else { return }
        missingInput = .keys(missing)
        throw CommandFailure(text: "")
    }

    /// - Parameter isCopy: Whether the value comes unchanged from another key.
    mutating func set(_ key: [UInt8], to value: StoredValue?, isCopy: Bool = false)
        throws(CommandFailure)
    {
        let old = try stored(key)
        var value = value
        // The size check, the admission and the chunks all need the text.
        switch value?.parsed {
        case .elements?, .members?: value?.cacheEncoding()
        default: break
        }
        try value?.checkSize(context.on(Key(key)), replacing: isCopy ? value : old)
        update(Key(key), to: value)
    }

    /// Adds an element that was already stored, possibly under a higher maximum value size.
    mutating func add(moved element: [UInt8], to key: [UInt8], with command: String)
        throws(CommandFailure)
    {
        let limit = context.maxValueSize
        defer { context.maxValueSize = limit }
        if AtomicCommand.Context.allowsChunks(Key(key)) {
            // Escaping at most doubles the element.
            context.maxValueSize = max(limit, 2 * element.count + 1)
        }
        try require([Array(command.utf8), key, element])
    }

    /// - Parameter added: The growth of an existing collection, which is slow to measure.
    private mutating func update(_ key: Key, to value: StoredValue?, adding added: Int? = nil) {
        let old = values.updateValue(value, forKey: key)
        undoLog?.append((key, old))
        hasUpdates = true
        let before: StoredValue? = old ?? nil
        if (before == nil) != (value == nil) { noteToggle(of: key) }
        if let added, before != nil, value?.contentType.isCollection == true {
            meter.growth += added
        } else {
            meter.growth += value?.estimatedSize ?? 0
            meter.growth -= before?.estimatedSize ?? 0
        }
    }

    private mutating func noteToggle(of key: Key) {
        if !visibleListings.isEmpty { toggledKeys.append(key) }
    }

    /// Returns the contents of the collection's loaded chunks, by name.
    private func loadedChunks(
        of value: StoredValue?, _ key: Key
    ) throws(CommandFailure) -> [[UInt8]: [UInt8]] {
        guard let value, value.contentType.isChunked else { return [:] }
        if let absent = absentChunks[key], !absent.isDisjoint(with: value.chunkNames) {
            throw CommandFailure(text: "ERR a chunk of the collection is missing")
        }
        return chunks[key] ?? [:]
    }

    /// Files a value under its collection if it is a chunk.
    private mutating func indexIfChunk(_ key: Key, _ value: StoredValue?) {
        guard let (collection, name) = InternalKey.parseChunk(key.bytes) else { return }
        if let value {
            chunks[collection, default: [:]][name] = value.bytes
        } else {
            absentChunks[collection, default: []].insert(name)
        }
    }

    /// Returns a chunked collection as one value.
    private mutating func reassembled(
        _ value: StoredValue, of key: Key
    ) throws(CommandFailure) -> StoredValue {
        let bytes = value.totalSize
        guard bytes <= ChunkedList.maxLoadSize else {
            throw CommandFailure(
                text: "ERR the command would load \(bytes) bytes of the value, the limit is"
                    + " \(ChunkedList.maxLoadSize)")
        }
        var value = value
        value.loadedChunks = try loadedChunks(of: value, key)
        guard let reassembled = value.reassembled() else {
            guard !value.missingChunks.isEmpty else {
                throw CommandFailure(text: "ERR the collection's list of chunks is corrupt")
            }
            missingInput = .keys(value.missingChunks.map { InternalKey.chunk($0, of: key) })
            throw CommandFailure(text: "")
        }
        return reassembled
    }

    /// Returns the selected keys, taking the transaction's own writes and deletions into account.
    mutating func keys(_ selection: KeySelection) throws(CommandFailure) -> [Key] {
        guard let found = listings[selection] else {
            missingInput = .listing(selection)
            throw CommandFailure(text: "")
        }
        guard !values.isEmpty else { return found }
        let added = Set(values.filter { selection.includes($0.key, $0.value) }.keys)
        let remaining = found.filter { key in values[key].map { $0 != nil } ?? true }
        return remaining + added.subtracting(found).sorted()
    }

    /// Returns a key's name as clients see it, without the database prefix.
    func name(of key: Key) -> [UInt8] {
        DatabaseKeyPrefix.name(of: key.bytes, in: database) ?? key.bytes
    }
}

/// The limit on the inputs of one multi-key command, which cannot be interrupted.
extension TransactionContext {
    /// The bytes of text that take about as long to process as one element of a collection.
    static let bytesPerInput = 256

    /// Declares the keys whose entire values the command will process, and counts their elements
    /// before any chunk is loaded. Each existing key counts as at least `minCount`.
    mutating func prepare(inputs keys: [[UInt8]], minCount: Int = 1) throws(CommandFailure) {
        try prepare(keys.map { Key($0) })
        for key in keys {
            guard let value = try stored(key) else { continue }
            // Bitmaps are combined with vector instructions.
            let unit = value.contentType.isCollection ? 64 : 1024
            try countInputs(max(minCount, value.elementCount, value.totalSize / unit))
        }
    }

    mutating func countInputs(_ count: Int) throws(CommandFailure) {
        inputCount += count
        guard inputCount > maxInputCount else { return }
        throw CommandFailure(
            text: "ERR the inputs count as at least \(inputCount) elements, the limit is"
                + " \(maxInputCount) (script-time-limit, client-memory); nothing was written")
    }
}
