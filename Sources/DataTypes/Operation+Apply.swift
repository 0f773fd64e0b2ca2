package import GrepvineDistCore

/// Execution of an atomic command on the value of its key.
extension Operation {
    /// What the function may go by apart from the value.
    package struct Context: Sendable {
        package var now: WallTime
        /// Beyond `now`, below 1,000. No two operations of a node have the same time, for scripts
        /// make names of it.
        package var microseconds: Int64
        /// In bytes; what an operation makes may not be longer.
        package var longestValue: Int
        /// The version of the value or its tombstone; `.zero` when nothing is known of the key, and
        /// nil when it was changed since it was read.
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

    /// Every operation that has a name in the Redis protocol.
    package static let commands: [OperationCommand] =
        strings + bits + expiries + hashes + hashFields + hashExpiries + lists + sets + sortedSets
        + streams + groups + places + estimates + dumps

    private static let table: [String: Function] = Dictionary(
        uniqueKeysWithValues: commands.map { ($0.name, $0.function) } + [("together", together)])

    package static func isKnown(_ name: String) -> Bool { table[name] != nil }

    private static let readers = Set(commands.lazy.filter { !$0.isWrite }.map(\.name))

    /// Whether it may change the value. It may also find that there is nothing to change.
    package var mayWrite: Bool { !Self.readers.contains(name) && !isCollectionRead }

    /// Changes the value, or answers an error and leaves it as it is.
    package func apply(to value: inout StoredValue?, _ context: Context) -> OperationReply {
        guard !isSettling else { return value.map { .bytes($0.bytes) } ?? .null }
        if let reply = apply(toPiecesOf: &value, context) { return reply }
        if let count = push(to: &value, context) { return .count(count) }
        return apply(toLinesOf: &value, context) ?? applyToAll(of: &value, context)
    }

    /// Applies the operation as one of several on a key, so that a collection is parsed only once.
    package func apply(amongOthersTo value: inout StoredValue?, _ context: Context)
        -> OperationReply
    {
        if let reply = apply(toPiecesOf: &value, context) { return reply }
        if let reply = apply(toLinesOf: &value, context) { return reply }
        if name != "together" { value?.unfold() }
        return apply(to: &value, context)
    }

    /// With everything that there is read into elements.
    func applyToAll(of value: inout StoredValue?, _ context: Context) -> OperationReply {
        guard let function = Self.table[name] else {
            return .error("ERR '\(name)' is no operation on a key")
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
