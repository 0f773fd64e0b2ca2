/// Counts of the requests to `/v1/keys`. The HTTP front end updates them.
package struct HTTPKeyMetrics: Hashable, Sendable {
    /// How a request ended, unless it failed for another reason.
    package enum Outcome: String, CaseIterable, Sendable {
        case hit, miss, written, deleted, listed
        case notModified = "not_modified"
        case preconditionFailed = "precondition_failed"
        case invalidDocument = "invalid_document"
        case incompleteListing = "incomplete_listing"
    }

    private var counts: [Outcome: UInt64] = [:]
    /// Replies for a key of which a replica was unreachable.
    package var degradedReplies: UInt64 = 0

    package init() {}

    package subscript(outcome: Outcome) -> UInt64 {
        get { counts[outcome, default: 0] }
        set { counts[outcome] = newValue }
    }
}
