/// The kind of an `AtomicCommand`: a Redis command, a script, or an internal operation.
///
/// The raw value is the tag that a frame has in the place of a command's name. The tags of internal
/// operations are in no command table, so neither a Redis client nor a script can call them.
package enum KeyOperation: String, CaseIterable, Sendable {
    /// The first argument is the name of a Redis command.
    case redis = "?"
    /// A Lua script and its arguments.
    case script = "eval"
    /// Several commands as one step; see `AtomicCommand.init(batching:if:)`.
    case batch = " batch"
    /// A write of the unchanged value, which ends the key's earlier promises.
    case fence = ""

    // A client's write at a consistency level; see `Mutation`.
    case set = ".set"
    case delete = ".delete"
    case expire = ".expire"

    // The steps of get-or-compute, of tags and of locks; see `ComputeCommand` and `LockStep`.
    case inspect = " inspect"
    case fill = " fill"
    case lease = " lease"
    case createTag = " tag"
    case invalidateTag = " untag"

    /// The read of a part of a chunked collection; see `CollectionPageRequest`.
    case page = " reassemble"
    /// The write of a part of a collection; see `CollectionUpload`.
    case upload = " upload"
    /// The rewrite of a chunk without its dead elements.
    case rewriteChunk = " compact"
    case removeExpiredFields = " expire"

    /// One run of a blocking command, which never waits.
    case attempt = " attempt"
    /// The push that undoes a pop whose client has gone.
    case putBack = " put back"

    // The changes of a job, some of which first test that its search still matches.
    case removeElements = " remove"
    case removeListElements = " lremove"
    case retestKey = " retest"
    case retestElements = " retest elements"

    case readSystemRecord = " read system"
    case writeSystemRecord = " write system"
    /// A write that a full replica accepts from its reserve.
    case writeReservedSystemRecord = " write reserved"

    private static let scriptID: CommandID = CommandID(script.rawValue)
    private static let ids: [(id: CommandID, operation: KeyOperation)] = allCases.map {
        (CommandID($0.rawValue), $0)
    }

    /// Decodes the tag of a command.
    init(of arguments: ArgumentVector) {
        let id = arguments.id
        // Redis commands begin with a letter, and the tags of internal operations do not.
        guard arguments.firstByte ?? 0 < UInt8(ascii: "A") else {
            self = id == Self.scriptID ? .script : .redis
            return
        }
        self = Self.ids.first { $0.id == id }?.operation ?? .redis
    }

    package var tag: [UInt8] { Array(rawValue.utf8) }

    /// Whether this is a `Mutation`.
    package var isMutation: Bool { self == .set || self == .delete || self == .expire }

    /// Whether this is a `ComputeCommand` or a `LockStep`.
    package var isCompute: Bool { self == .inspect || self == .fill || self == .lease || isForTag }

    package var isForTag: Bool { self == .createTag || self == .invalidateTag }

    package var isForSystemRecord: Bool {
        self == .readSystemRecord || self == .writeSystemRecord
            || self == .writeReservedSystemRecord
    }
}
