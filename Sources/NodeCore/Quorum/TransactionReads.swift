package import GrepvineDistCore

/// The reads of one step of a transaction, which lock their keys if they have ballots.
package struct TransactionReads {
    struct Item {
        let key: GrepvineKey
        let ballot: GrepvineVersion?
        /// See `PendingRead.Purpose.transaction`.
        let removalBound: HybridTimestamp?
    }

    package typealias Result = (key: GrepvineKey, outcome: ReadCoordinator.Outcome)

    package let id: TransactionID
    let commit: CommitRecord.ID?
    let projection: Projection?
    let deadline: Instant
    var items: [Item]

    package var count: Int { items.count }

    package func request(at index: Int) -> QuorumReadRequest {
        let item = items[index]
        return QuorumReadRequest(
            item.key, ballot: item.ballot,
            for: .transaction(id, commit, removalBound: item.removalBound), projection: projection,
            until: deadline)
    }
}
