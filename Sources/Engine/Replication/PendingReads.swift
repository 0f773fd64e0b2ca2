import GrepvineDistCore
import GrepvineTransport

/// A read that waits for owners.
struct PendingRead {
    /// What follows when the level is reached or cannot be.
    enum Purpose {
        /// The others asked the same on the same connection, one after the other.
        case get(RequestID, [RequestID])
        /// A tombstone is written, and the answer tells whether there was a value.
        case delete(RequestID, Consistency, retrying: Version?)
        /// The value is written again under another expiry.
        case expire(ExpiryChange)
        /// A set that needs to know first what is there, for the expiry that it keeps or for its
        /// place above it.
        case set(RequestID, Mutation, level: Consistency, keepsExpiry: Bool)
        /// Operations on the key build on it.
        case operation
        /// A program needs it, which keeps others away until it has decided what to write.
        case program(UInt64, CommitRecord.ID?)
        /// The leader of an operation was lost, and what it wrote is to be with a majority.
        case reclaimed(UInt64)
        /// An operation needs a piece of a list, by its name.
        case piece(Key, [UInt8])
        /// An owner has something newer than a write that is under way.
        case opposed(UInt64)
    }

    let key: Key
    let partition: Partition
    var coordinator: ReadCoordinator
    /// Owners that answer promise to take nothing older than this version (C2).
    let ballot: Version?
    let purpose: Purpose
    let deadline: Instant
    /// When it began; nil once more questions were sent, because then nobody knows which of them an
    /// answer answers.
    var began: Instant?
    /// Questions that were sent and not answered.
    var asked: [ReadCoordinator.Ask] = []
    var isAnswered = false
    /// Bytes of the values that came so far, and of one that is expected from another owner.
    var bytes = 0
}

/// A change of expiry: a value is read and written again directly above the version that was read,
/// so that any new value or delete of the key wins over it.
struct ExpiryChange {
    let request: RequestID
    let expiration: Expiration
    let level: Consistency
}

/// What a write changes, before it has a version.
struct Mutation {
    var key: Key
    var kind = RecordKind.value
    var expiry: WallTime?
    /// In place of an expiry: how long after its stamp it expires. So all who write it under one
    /// version mean the same record (V2).
    var lifetime: Duration?
    var contentType = ContentType.bytes
    var value: [UInt8] = []
    var place = Place.now

    /// Which version the write gets.
    enum Place: Hashable {
        /// What this node's clock says.
        case now
        /// A version from this node's clock, above the one that a majority of the owners showed.
        case above(Version)
        /// Directly above this one, which a majority of the owners showed: the same value, changed.
        case changing(Version)
        /// That of an earlier attempt that may have happened (W4).
        case again(Version)
    }
}

extension PendingRead {
    /// What owners promise that answer; nil for a read that only reads.
    var promise: PromiseMessage? {
        var program: CommitRecord.ID?
        if case .program(_, let id) = purpose { program = id }
        return ballot.map { PromiseMessage($0, for: program) }
    }
}
