/// How the quorums of a partition differ from a majority of its owners, while those are changing.
package struct QuorumRule: Hashable, Sendable {
    package static let majority = QuorumRule(isJoint: false, minSize: 0)
    package static let joint = QuorumRule(isJoint: true, minSize: 0)

    /// Whether a move is in its joint phase. A joint quorum is one more than the level requires of
    /// all owners but one, so it satisfies the level before and after the move (rule M2).
    package let isJoint: Bool
    /// The fewest owners that intersect the quorums from before a removal (rule M5); 0 if a
    /// majority does.
    let minSize: Int
}

extension GrepvineConsistency {
    /// The number of replies that this level requires of `owners` replicas.
    package func required(of owners: Int, under rule: QuorumRule) -> Int {
        let usual = rule.isJoint ? required(of: owners - 1) + 1 : required(of: owners)
        return self == .one ? usual : max(usual, rule.minSize)
    }
}
