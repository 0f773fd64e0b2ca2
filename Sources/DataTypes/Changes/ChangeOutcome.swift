package import GrepvineDistCore

/// The result of one command of a deletion or expiry.
package struct ChangeOutcome: Equatable, Sendable {
    /// The number of documents that were deleted or given an expiry.
    package var applied = 0
    /// Whether a document is no longer there. It may have moved to another key.
    package var isGone = false
    /// Whether a document differs from the one that has matched, and has not been tested again.
    package var isChanged = false
    /// Whether a hash has lost so many fields that it may now be one document.
    package var hasShrunkHash = false

    package init(applied: Int = 0, isGone: Bool = false, isChanged: Bool = false) {
        self.applied = applied
        self.isGone = isGone
        self.isChanged = isChanged
    }

    /// Reads the reply to a removal, a retest or a command on a whole key, each of which may be
    /// alone in a conditional batch.
    package init(_ reply: CommandReply) throws(GrepvineError) {
        switch reply {
        case .null: self.init(isChanged: true)
        case .ok: self.init(applied: 1)
        case .integer(let count): self.init(applied: Int(clamping: count))
        case .array(let replies) where replies.count == 1: try self.init(replies[0])
        case .array(let replies) where replies.count == 4:
            try self.init(replies[0])
            isGone = replies[1] == .count(1)
            isChanged = replies[2] == .count(1)
            hasShrunkHash = replies[3] == .count(1)
        case .error(let text, _): throw .notApplied(.badRequest, text)
        default: throw .notApplied(.badRequest, "unexpected reply to the change of a document")
        }
    }

    var reply: CommandReply {
        .array([.count(applied)] + [isGone, isChanged, hasShrunkHash].map { .count($0 ? 1 : 0) })
    }
}
