package import GrepvineDistCore

/// The working copy of the keys that a transaction accesses. Commands read and modify the values
/// here, and the modified values are written at commit.
package struct TransactionContext: Sendable {
    /// Data that must be fetched before the transaction can proceed. The transaction then restarts
    /// from the beginning.
    package enum MissingInput: Hashable, Sendable {
        case keys([GrepvineKey])
        case listing(KeySelection)
    }

    /// The effects of commands on a key.
    package struct Effects: OptionSet, Sendable {
        /// A write has succeeded, and may have changed the value.
        package static let updated = Effects(rawValue: 1)
        /// SET or MSET has replaced the value. It is written even if it is the same as before, so
        /// that WATCH notices the write.
        package static let overwritten = Effects(rawValue: 2)
        /// DEL, UNLINK or GETDEL has named the key, whether or not it had a value (rule C7).
        package static let deleted = Effects(rawValue: 4)

        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }
    }

    /// A key that a command has accessed.
    package struct Entry: Sendable {
        package let key: GrepvineKey
        package let original: StoredValue?
        package fileprivate(set) var value: StoredValue?
        package fileprivate(set) var effects: Effects = []
        /// Whether a command has used the key in a way that eviction counts as a read.
        package fileprivate(set) var isTouched = false
        /// The innermost savepoint for which `undoLog` has the entry.
        fileprivate var savepoint = 0
    }

    /// The keys between which a command has moved a value or an element.
    package struct Move: Hashable, Sendable {
        package let source: GrepvineKey
        package let destination: GrepvineKey
    }

    /// A state to which the transaction returns if a script or a multi-key command fails.
    package struct Savepoint {
        fileprivate let outer: Int
        fileprivate let (undoCount, messageCount, eventCount, growth): (Int, Int, Int, Int)
    }

    /// Returns this node's copy of a key or chunk that has not been read. A result of `.none` ends
    /// the run.
    package typealias LocalReader = (GrepvineKey) -> StoredValue??

    /// `@unchecked Sendable`: the reader is set only during a run, which uses one thread.
    private final class Source: @unchecked Sendable { var read: LocalReader? }

    /// The keys in the order of their first access.
    package private(set) var entries: [Entry] = []
    /// The keys with whose local copies the run has continued, so that it finds all keys that it
    /// needs. If there are any, its result is only provisional.
    package private(set) var assumedKeys: [GrepvineKey] = []
    /// The Pub/Sub messages to publish after the transaction commits.
    package var messages: [(channel: [UInt8], payload: [UInt8])] = []
    /// The number that PUBLISH returns for each channel whose subscribers have been counted.
    package var receivers: [[UInt8]: Int] = [:]
    package var meter = RunMeter()
    /// The moves that a concurrent export must follow. Those that were undone do it no harm.
    package private(set) var moves: [Move] = []
    /// The number of elements that a multi-key command may process.
    package var maxInputCount = 1 << 20
    /// The command to use for retries of a blocking command, if it differs from the original.
    package var rewrittenCommand: ArgumentVector?
    var visibleListings: [VisibleKeys.ID: VisibleKeys] = [:]
    /// The keys that may have appeared or disappeared since the first of `visibleListings`.
    private(set) var toggledKeys: [GrepvineKey] = []
    /// The database whose keys KEYS and SCAN list, and scripts access.
    package var database: Int
    /// Whether scripts are forbidden to write.
    package var isReadOnly: Bool
    /// See `Transaction.usesStoredNames`.
    package var usesStoredNames = false
    /// The rights of the caller; nil if it has all.
    package var permissions: TransactionPermissions?
    package private(set) var context: AtomicCommand.Context

    private let inputs: TransactionInputs
    private let listings: [KeySelection: KeyListing]
    private let source = Source()
    /// The keys of `entries`.
    private var accessed = OrderedKeySet()
    private var missing: MissingInput?
    private var lacksChunks = false
    private var inputCount = 0
    /// The latest command on several keys, if keyspace events are recorded.
    private var multiKeyCommand: ArgumentVector?
    /// Whether the running command counts as a read of the keys that it accesses.
    private var touchesKeys = true
    /// The entries as they were before their first change since each open savepoint.
    private var undoLog: [(position: Int, entry: Entry)] = []
    /// The keys that the running block or script has deleted or filled; nil outside of one.
    private var renames: RenameDetector?
    /// The number of the innermost savepoint, or 0, and the highest number so far.
    private var savepoints = (current: 0, last: 0)

    package init(
        _ values: TransactionInputs, listings: [KeySelection: KeyListing] = [:],
        database: Int = 0,
        isReadOnly: Bool = false, _ context: AtomicCommand.Context
    ) {
        inputs = values
        self.listings = listings
        self.context = context
        self.database = database
        self.isReadOnly = isReadOnly
        // Most inputs of a large transaction may be chunks, which get no entries.
        entries.reserveCapacity(min(values.count, 2048))
        accessed.reserveCapacity(min(values.count, 2048))
    }

    /// Creates the context of a script on one key, which is the first of `entries`.
    package init(_ key: GrepvineKey, _ value: StoredValue?, _ context: AtomicCommand.Context) {
        self.init(TransactionInputs(), context)
        _ = add(key, value)
    }

    /// Creates the context of a command on one key, whose value brings its own `ChunkCache`.
    init(sharing value: StoredValue?, _ context: AtomicCommand.Context) {
        self.init(TransactionInputs(), context)
        entries = [Entry(key: GrepvineKey(context.key), original: value, value: value)]
        accessed.insert(entries[0].key)
    }

    /// Continues the run with the next transaction of a group. A key that has changed is written
    /// even if that transaction restores its value, so that WATCH notices.
    package mutating func begin(_ transaction: Transaction, microseconds: Int64, time: Duration) {
        for position in entries.indices where entries[position].effects.contains(.updated) {
            guard !entries[position].effects.contains(.overwritten) else { continue }
            entries[position].effects.remove(.updated)
            if entries[position].value != entries[position].original {
                entries[position].effects.insert(.overwritten)
            }
        }
        database = transaction.database
        isReadOnly = transaction.isReadOnly
        permissions = transaction.permissions
        usesStoredNames = transaction.usesStoredNames
        context.events?.isMuted = transaction.isSilent
        context.microseconds = microseconds
        meter.beginTransaction(time: time)
    }

    /// Performs a run that takes the keys and chunks that have not been read from `read`.
    package mutating func reading(
        _ read: LocalReader, during run: (inout TransactionContext) -> CommandReply
    ) -> CommandReply {
        withoutActuallyEscaping(read) { read in
            source.read = read
            defer { source.read = nil }
            return run(&self)
        }
    }

    /// Whether a command has lacked input, so that the transaction will run again.
    package var isIncomplete: Bool { missing != nil || lacksChunks }

    /// Missing chunks come first, because other input may be missing only as their consequence.
    package var missingInput: MissingInput? {
        guard lacksChunks else { return missing }
        return .keys(
            entries.flatMap { entry in
                let names = entry.original?.chunks?.namesToLoad(of: entry.original) ?? []
                return names.map { InternalKey.chunk($0, of: entry.key) }
            })
    }

    /// Counts a reply for the client. See `RunMeter.keep`.
    package mutating func keep(_ reply: CommandReply) -> CommandReply {
        meter.keep(reply, limit: context.maxReplySize)
    }

    mutating func noteMove(from source: [UInt8], to destination: [UInt8]) {
        let move = Move(source: GrepvineKey(source), destination: GrepvineKey(destination))
        if source != destination, move != moves.last { moves.append(move) }
    }

    /// Runs a block or script, and notes the keys that it may have renamed with other commands.
    package mutating func inferringMoves(_ run: (inout TransactionContext) -> CommandReply)
        -> CommandReply
    {
        renames = RenameDetector()
        let reply = run(&self)
        for (source, destination) in renames.take()?.moves(among: entries) ?? [] {
            noteMove(from: entries[source].key.bytes, to: entries[destination].key.bytes)
        }
        return reply
    }

    // MARK: Savepoints

    package mutating func beginSavepoint() -> Savepoint {
        defer { savepoints = (savepoints.last + 1, savepoints.last + 1) }
        return Savepoint(
            outer: savepoints.current, undoCount: undoLog.count, messageCount: messages.count,
            eventCount: context.events?.count ?? 0, growth: meter.growth)
    }

    /// Ends the innermost savepoint. Its time counts even if its writes do not.
    package mutating func end(_ savepoint: Savepoint, keepingWrites: Bool) {
        savepoints.current = savepoint.outer
        var kept = savepoint.undoCount
        for index in savepoint.undoCount..<undoLog.count {
            let position = undoLog[index].position
            if keepingWrites {
                entries[position].savepoint = savepoint.outer
                guard savepoint.outer > 0, undoLog[index].entry.savepoint != savepoint.outer else {
                    continue
                }
                undoLog.swapAt(kept, index)
                kept += 1
            } else {
                entries[position] = undoLog[index].entry
                noteToggle(of: entries[position].key)
            }
        }
        undoLog.removeLast(undoLog.count - kept)
        guard !keepingWrites else { return }
        messages.removeLast(messages.count - savepoint.messageCount)
        context.events?.truncate(to: savepoint.eventCount)
        meter.growth = savepoint.growth
    }

    private mutating func willChange(_ position: Int) {
        guard savepoints.current > 0, entries[position].savepoint != savepoints.current else {
            return
        }
        undoLog.append((position, entries[position]))
        entries[position].savepoint = savepoints.current
    }

    // MARK: Commands

    /// Executes one command. A command that fails or lacks input changes no value. A block
    /// continues after a command that lacks only chunks, so that one restart loads those of all.
    package mutating func perform(_ command: ArgumentVector) -> CommandReply {
        do throws(CommandFailure) {
            return try execute(command)
        } catch {
            if error.isMissingInput, missing == nil { lacksChunks = true }
            return error.reply
        }
    }

    private mutating func execute(_ command: ArgumentVector) throws(CommandFailure) -> CommandReply
    {
        guard missing == nil else { throw .missingInput }
        let definition = try Self.definition(of: command)
        touchesKeys = !definition.traits.contains(.noTouch)
        guard let handler = definition.transactionHandler else {
            guard command.count > 1 else { throw .wrongArity }
            let arguments = CommandArguments(command.droppingKey())
            return try apply(definition, arguments, to: position(of: command[1]))
        }
        let savepoint = beginSavepoint()
        var hasFailed = true
        defer { end(savepoint, keepingWrites: !hasFailed) }
        inputCount = 0
        if context.events != nil { multiKeyCommand = command }
        let reply = try handler(&self, CommandArguments(command))
        try reply.checkSize(context.maxReplySize)
        if case .error = reply {} else { hasFailed = false }
        return reply
    }

    private mutating func apply(
        _ command: CommandDefinition, _ arguments: CommandArguments, to position: Int
    ) throws(CommandFailure) -> CommandReply {
        let context = context.on(entries[position].key)
        guard command.isWrite else {
            return try command.apply(arguments, to: &entries[position].value, context)
        }
        willChange(position)
        // The growth of an existing collection is slow to measure, so the arguments stand for it.
        let existed = hasValue(at: position)
        let isEdit = command.collection != nil && existed
        let size = isEdit ? 0 : size(at: position)
        if command.traits.contains(.deletesKey), let old = entries[position].value {
            renames?.noteDeletion(of: old, at: position)
        } else if !isEdit {
            renames?.noteFill(at: position)
        }
        let reply = try command.apply(arguments, to: &entries[position].value, context)
        if case .error = reply { return reply }
        entries[position].effects.insert(.updated)
        if command.route == .set, reply == .ok { entries[position].effects.insert(.overwritten) }
        if command.traits.contains(.deletesKey) { entries[position].effects.insert(.deleted) }
        if existed != hasValue(at: position) { noteToggle(of: entries[position].key) }
        meter.growth += isEdit ? arguments.all.size : self.size(at: position) - size
        return reply
    }

    /// Executes a command for a script, translating key names to and from the selected database.
    package mutating func performInScript(_ command: ArgumentVector) -> CommandReply {
        guard meter.beginCommand() else { return .error("ERR script was stopped") }
        if isReadOnly, let definition = command.definition,
            definition.runsInTransaction,
            definition.isWrite || definition.traits.contains(.publishes)
        {
            return .error("ERR Write commands are not allowed from read-only scripts.")
        }
        guard database > 0 else {
            if let refusal = refusal(ofScriptCommand: command) { return refusal }
            guard !usesStoredNames, let text = command.foreignKeyError else {
                return perform(command)
            }
            return .error(text)
        }
        let words = command.map { Array($0) }
        let positions = command.definition?.prefixedPositions(in: words.count) { words[$0] } ?? []
        let stored = ArgumentVector(
            DatabaseKeyPrefix.translated(words, at: positions, to: database))
        let reply = refusal(ofScriptCommand: stored) ?? perform(stored)
        guard command.definition?.traits.contains(.namesKeys) == true else { return reply }
        return DatabaseKeyPrefix.translated(reply, from: database)
    }

    // MARK: Reading keys

    /// Returns the index of a key's entry. If the key is not loaded, requests it and throws.
    private mutating func position(of name: ArraySlice<UInt8>) throws(CommandFailure) -> Int {
        let position = try findOrLoad(name)
        if touchesKeys { entries[position].isTouched = true }
        return position
    }

    private mutating func findOrLoad(_ name: ArraySlice<UInt8>) throws(CommandFailure) -> Int {
        if let position = accessed.position(ofName: name) { return position }
        let input = inputs.keys.position(ofName: name)
        let key = input.map { inputs.keys[$0] } ?? GrepvineKey(Array(name))
        if let text = GrepvineKey.validationError(key.bytes) { throw .error("ERR \(text)") }
        if let input { return add(key, inputs.values[input]) }
        if let position = load(key) { return position }
        missing = .keys([key])
        throw .missingInput
    }

    private mutating func load(_ key: GrepvineKey) -> Int? {
        if let value = inputs[key] { return add(key, value) }
        guard let copy = source.read?(key) else { return nil }
        assumedKeys.append(key)
        noteToggle(of: key)
        return add(key, copy)
    }

    private mutating func add(_ key: GrepvineKey, _ value: StoredValue?) -> Int {
        var value = value
        if value?.contentType.isChunked == true {
            // A chunk is never written twice, so a run that uses local copies need not be repeated.
            value?.chunks = ChunkCache { [inputs, source] name in
                let chunk = InternalKey.chunk(name, of: key)
                return (inputs[chunk] ?? source.read?(chunk) ?? nil)?.bytes
            }
        }
        entries.append(Entry(key: key, original: value, value: value))
        accessed.insert(key)
        return entries.count - 1
    }

    /// Returns the value of a key that has been read or accessed, and nil for any other.
    package func currentValue(of key: GrepvineKey) -> StoredValue? {
        accessed.position(of: key).map { entries[$0].value } ?? inputs[key] ?? nil
    }

    /// Returns the value of a key as stored.
    mutating func stored(_ key: [UInt8]) throws(CommandFailure) -> StoredValue? {
        let position = try position(of: key[...])
        return entries[position].value
    }

    /// Returns the value of a key, and keeps a collection's parsed form for later commands.
    mutating func parsed(_ key: [UInt8]) throws(CommandFailure) -> StoredValue? {
        let position = try position(of: key[...])
        entries[position].value?.parse(context)
        return entries[position].value
    }

    mutating func table(_ key: [UInt8], _ type: GrepvineContentType) throws(CommandFailure)
        -> TableValue
    {
        try TableValue(parsed(key), type, context)
    }

    /// Returns the value of a key with all of its chunks.
    mutating func value(of key: [UInt8]) throws(CommandFailure) -> StoredValue? {
        try stored(key)?.reassembled(context)
    }

    /// Returns the key's Redis type as a `GrepvineContentType.kind`, or nil if the key does not exist.
    mutating func kind(of key: [UInt8]) throws(CommandFailure) -> UInt8? {
        try stored(key)?.contentType.kind
    }

    /// Declares keys that the command will use, so that the missing ones are fetched together.
    /// An invalid key cannot be sent to a peer; `stored` rejects it when the command uses it.
    mutating func prepare(_ keys: [GrepvineKey]) throws(CommandFailure) {
        guard meter.hasTime(for: Self.timePerInput * keys.count) else { throw Self.outOfTime }
        let unknown = keys.filter {
            accessed.position(of: $0) == nil && GrepvineKey.isValid($0.bytes) && load($0) == nil
        }
        guard !unknown.isEmpty else { return }
        missing = .keys(unknown)
        throw .missingInput
    }

    /// Returns the selected keys, taking the transaction's own writes and deletions into account.
    mutating func keys(_ selection: KeySelection) throws(CommandFailure) -> [GrepvineKey] {
        guard let found = listings[selection]?.keys else {
            missing = .listing(selection)
            throw .missingInput
        }
        guard meter.hasTime(for: Self.timePerInput * found.count) else { throw Self.outOfTime }
        var values = inputs
        for entry in entries { values.set(entry.key, to: entry.value) }
        guard values.count > 0 else { return found }
        let added = Set(
            zip(values.keys.elements, values.values).filter { selection.includes($0, $1) }.map(\.0))
        let remaining = found.filter { key in values[key].map { $0 != nil } ?? true }
        return remaining + added.subtracting(found).sorted()
    }

    /// The first partition after the keys that were listed for a selection; nil if none is left.
    func end(of selection: KeySelection) -> Partition? { listings[selection]?.end }

    /// Returns a key's name as clients see it, without the database prefix.
    func name(of key: GrepvineKey) -> [UInt8] {
        DatabaseKeyPrefix.name(of: key.bytes, in: database) ?? key.bytes
    }

    // MARK: Writing keys

    /// - Parameter isCopy: Whether the value comes unchanged from another key.
    mutating func set(_ key: [UInt8], to value: StoredValue?, isCopy: Bool = false)
        throws(CommandFailure)
    {
        let position = try position(of: key[...])
        let old = entries[position].value
        let existed = hasValue(at: position)
        try value?.checkSize(context.on(GrepvineKey(key)), replacing: isCopy ? value : old)
        willChange(position)
        entries[position].value = value
        // A stamp is valid only under the key for which the value was computed.
        entries[position].value?.stamp = 0
        renames?.noteFill(at: position)
        if let multiKeyCommand {
            context.events?.add(multiKeyCommand, of: key, from: old, to: value)
        }
        entries[position].effects.insert(.updated)
        if existed != hasValue(at: position) { noteToggle(of: GrepvineKey(key)) }
        meter.growth += (value?.sizeBound ?? 0) - (old?.sizeBound ?? 0)
    }

    mutating func markOverwritten(_ key: [UInt8]) throws(CommandFailure) {
        let position = try position(of: key[...])
        willChange(position)
        entries[position].effects.insert(.overwritten)
    }

    /// Deletes a key as DEL does. Returns whether it had a value.
    mutating func delete(_ key: [UInt8]) throws(CommandFailure) -> Bool {
        let position = try position(of: key[...])
        willChange(position)
        entries[position].effects.insert(.deleted)
        guard let old = entries[position].value.take() else { return false }
        entries[position].effects.insert(.updated)
        context.events?.add(["del"], of: key)
        renames?.noteDeletion(of: old, at: position)
        noteToggle(of: GrepvineKey(key))
        meter.growth -= old.sizeBound
        return true
    }

    /// Adds an element that was already stored, possibly under a higher maximum value size.
    mutating func add(moved element: [UInt8], to key: [UInt8], with command: String)
        throws(CommandFailure)
    {
        let limit = context.maxValueSize
        defer { context.maxValueSize = limit }
        if AtomicCommand.Context.allowsChunks(GrepvineKey(key)) {
            // Escaping at most doubles the element.
            context.maxValueSize = max(limit, 2 * element.count + 1)
        }
        _ = try execute([Array(command.utf8), key, element])
    }

    /// A comparison with nil would copy the value.
    private func hasValue(at position: Int) -> Bool {
        if case .some = entries[position].value { true } else { false }
    }

    private func size(at position: Int) -> Int { entries[position].value?.sizeBound ?? 0 }

    private mutating func noteToggle(of key: GrepvineKey) {
        if !visibleListings.isEmpty { toggledKeys.append(key) }
    }
}

/// The limits on the inputs of one multi-key command, which cannot be interrupted.
extension TransactionContext {
    /// The bytes of text that take about as long to process as one element of a collection.
    static let bytesPerInput = 256
    private static let timePerInput = Duration.nanoseconds(500)
    private static let outOfTime = CommandFailure.error("ERR the command would take too long")

    /// Declares the keys whose entire values the command will process, and counts their elements
    /// before any chunk is loaded. Each existing key counts as at least `minCount`.
    mutating func prepare(inputs keys: [[UInt8]], minCount: Int = 1) throws(CommandFailure) {
        try prepare(keys.map { GrepvineKey($0) })
        for key in keys {
            guard let value = try parsed(key) else { continue }
            // Bitmaps are combined with vector instructions.
            let size = ValueSize(of: value)
            let unit = value.contentType.isCollection ? 64 : 1024
            try countInputs(max(minCount, size.elements, size.bytes / unit))
        }
    }

    mutating func countInputs(_ count: Int) throws(CommandFailure) {
        inputCount += count
        guard inputCount <= maxInputCount else {
            throw .error(
                "ERR the inputs count as at least \(inputCount) elements, the limit is"
                    + " \(maxInputCount) (client-memory); nothing was written")
        }
        guard meter.hasTime(for: Self.timePerInput * inputCount) else { throw Self.outOfTime }
    }
}
