package import GrepvineDistCore

/// Executes an atomic command on the value of its key.
extension Operation {
    /// The inputs of a command other than its arguments and the key's value.
    package struct Context: Sendable {
        package var now: WallTime
        /// Microseconds past `now`, below 1,000. No two commands on a node get the same time,
        /// because scripts derive unique names from it.
        package var microseconds: Int64
        /// The maximum size of a value that a command may produce, in bytes.
        package var longestValue: Int
        /// The version of the value or its tombstone. It is `.zero` if the key has no record, and
        /// nil if the value was modified after it was read.
        package var version: Version?

        package init(
            now: WallTime, microseconds: Int64 = 0, longestValue: Int, version: Version? = nil
        ) {
            self.now = now
            self.microseconds = microseconds
            self.longestValue = longestValue
            self.version = version
        }
    }

    typealias Function =
        @Sendable (inout StoredValue?, Arguments, Context) throws(OperationError) -> OperationReply

    /// The definitions of all atomic commands that Redis clients can send.
    package static let commands: [OperationCommand] =
        strings + bits + expiries + hashes + hashFields + hashExpiries + lists + sets + sortedSets
        + streams + groups + places + estimates + dumps

    private static let table: [String: Function] = Dictionary(
        uniqueKeysWithValues: commands.map { ($0.name, $0.function) } + [("together", together)])

    package static func isKnown(_ name: String) -> Bool { table[name] != nil }

    private static let readers = Set(commands.lazy.filter { !$0.isWrite }.map(\.name))

    /// Whether the command can modify the value. A write command may still turn out to change
    /// nothing.
    package var mayWrite: Bool { !Self.readers.contains(name) && !isCollectionRead }

    /// Applies the command to the value and returns the reply. An error reply leaves the value
    /// unchanged.
    package func apply(to value: inout StoredValue?, _ context: Context) -> OperationReply {
        guard !isSettling else { return value.map { .bytes($0.bytes) } ?? .null }
        if let reply = apply(toPiecesOf: &value, context) { return reply }
        if let count = push(to: &value, context) { return .count(count) }
        return apply(toLinesOf: &value, context) ?? applyToAll(of: &value, context)
    }

    /// Applies the command as one of a batch on the same key, so that a collection is parsed only
    /// once.
    package func apply(amongOthersTo value: inout StoredValue?, _ context: Context)
        -> OperationReply
    {
        if let reply = apply(toPiecesOf: &value, context) { return reply }
        if let reply = apply(toLinesOf: &value, context) { return reply }
        if name != "together" { value?.unfold() }
        return apply(to: &value, context)
    }

    /// The general path: runs the command's handler on the entire value and enforces the size
    /// limit.
    func applyToAll(of value: inout StoredValue?, _ context: Context) -> OperationReply {
        guard let function = Self.table[name] else {
            return .error("ERR '\(name)' is not a single-key command")
        }
        var changed = value
        do throws(OperationError) {
            let reply = try function(&changed, Arguments(words), context)
            guard changed?.isLonger(than: context.longestValue) != true else {
                return .error(
                    "ERR the value would have \(changed?.bytes.count ?? 0) bytes, the limit is"
                        + " \(context.longestValue) (max-value-size); nothing was written")
            }
            value = changed
            return reply
        } catch {
            value?.wanted = error.wanted
            return error.wanted.isEmpty ? .error(error.text) : .null
        }
    }
}
