package import GrepvineDistCore

/// The result of a `ChangeMatchTask` for one follower.
package struct ChangeMatchOutcome: Sendable {
    /// A document that the follower's query covers, but that could not be searched.
    package struct Unsearched: Hashable, Sendable {
        package enum Reason: Sendable {
            /// The record is corrupt on disk, or this replica lacks a chunk of the collection.
            case unreadable
            /// The search of this one document took longer than `ChangeMatcher.timeout`.
            case timedOut
            /// The hit is larger than `ChangeMatchOutcome.maxHitBytes`.
            case tooLarge
        }

        package let position: UInt64
        package let key: GrepvineKey
        package let version: GrepvineVersion
        package let reason: Reason
    }

    package let follower: UInt64
    /// The hits in the order of their documents. A value that could not be decoded has one even
    /// without matching lines.
    package internal(set) var hits = HitList()
    /// The position of each hit's document.
    package internal(set) var positions: [UInt64] = []
    /// The documents that could not be searched, in order.
    package internal(set) var unsearched: [Unsearched] = []
    /// The position of the first document that was left out because the outcome is full; nil if
    /// the outcome covers the whole task.
    package internal(set) var resumePosition: UInt64?
    /// The size of that document's hit if it exceeded the follower's capacity; otherwise 0.
    package internal(set) var deferredBytes = 0
    /// The reason that the query does not compile, in which case nothing was searched.
    package internal(set) var failure: String?

    /// The maximum size of one encoded hit. It leaves room in a frame for the preceding hits.
    package static let maxHitBytes = 12 << 20
}
