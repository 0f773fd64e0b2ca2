package import GrepvineDistCore

/// An atomic unit of work on several keys: a MULTI/EXEC block, a multi-key command or a script.
package struct Transaction: Hashable, Sendable {
    package enum Body: Hashable, Sendable {
        /// The commands of a MULTI/EXEC block, each with its name and arguments.
        case commands([ArgumentVector])
        /// A single command, whose reply is not wrapped in an array.
        case command(ArgumentVector)
        /// The text of a script, and its `KEYS` and `ARGV` in a valid EVAL or EVALSHA.
        ///
        /// The calls of a block refer to one text, which many calls of a long script would
        /// otherwise multiply.
        case script([UInt8], call: ArgumentVector)
    }

    package private(set) var body: Body
    /// The scripts that the EVALSHA commands of a block name, by their digests as sent.
    package var scripts: [ArraySlice<UInt8>: [UInt8]] = [:]
    /// The versions that WATCH returned. The transaction does not run if a key has changed since.
    package var watched: [GrepvineKey: GrepvineVersion] = [:]
    /// The keys that have been listed for the transaction so far, as for KEYS or FLUSHDB.
    package var listings: [KeySelection: KeyListing] = [:]
    /// How long a blocking command such as BLPOP waits for data. One run of such a command replies
    /// with an `EmptyResult` in place of null.
    package var blockTimeout: Duration?
    /// The database that the client selected. Scripts name its keys without the database prefix.
    package var database = 0
    /// Whether the script is forbidden to write, as with EVAL_RO.
    package var isReadOnly = false
    /// Whether the caller names the keys of all databases as they are stored, as Swift clients do.
    package var usesStoredNames = false
    /// Whether the writes have no keyspace events, because they are part of a FLUSHDB.
    package var isSilent = false
    /// The rights of the caller, which apply to scripts and key listings; nil if it has all.
    package var permissions: TransactionPermissions?
    /// How many owners must store each key before the reply: QUORUM or ALL.
    package var writeLevel = GrepvineConsistency.quorum
    /// The keys that the node must report to the client's cache (CLIENT TRACKING).
    package var tracking = Tracking.none
    /// The memory in bytes for which the transaction has waited. It waits at most once.
    package var reservedBytes = 0
    /// Whether the reply also waits for the local quorum of each key that is written (rule R4).
    package var waitsForZone = false
    /// The connection's next transactions, which may commit together with this one. If there are
    /// any, the reply is an array with the replies of this one and of those that have run.
    package var pipeline: [Transaction] = []
    /// For a member of a `pipeline`, the number of its own request, in case it is submitted again.
    package var requestNumber: UInt64?

    package enum Tracking: Sendable { case none, writes, readsAndWrites }

    package init(_ body: Body) { self.body = body }

    /// Replaces the command for later retries, such as an XREAD whose `$` was resolved to an ID.
    package mutating func rewrite(_ command: ArgumentVector?) {
        if let command, case .command = body { body = .command(command) }
    }
}

extension ArgumentVector {
    /// The `KEYS` and `ARGV` of a call of a script. Nil for any other command, and if the number of
    /// keys is invalid.
    package var scriptInputs: (keys: Slice<Self>, arguments: Slice<Self>)? {
        guard count > 2, definition?.isScript == true, let keys = Int64(decimal: self[2]),
            (0...Int64(count - 3)).contains(keys)
        else { return nil }
        return (self[3..<3 + Int(keys)], self[(3 + Int(keys))...])
    }
}
