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

    /// Checks that `count` of a partition's `owners` intersect every other quorum. It does not use
    /// `required(of:under:)`, so that it finds a mistake there too.
    func assertQuorum(
        _ count: Int, of owners: Int, rule: StaticString, _ what: StaticString,
        file: StaticString = #fileID, line: UInt = #line
    ) {
        invariant(
            count * 2 > owners, rule: rule, "only \(count) of \(owners) owners \(what)", file: file,
            line: line)
        invariant(
            !isJoint || (count - 1) * 2 > owners - 1, rule: "M2",
            "only \(count) of \(owners) owners \(what) in a joint phase", file: file, line: line)
        invariant(
            count >= minSize, rule: "M5",
            "only \(count) owners \(what), and \(minSize) must after a removal", file: file,
            line: line)
    }
}

extension GrepvineConsistency {
    /// The number of replies that this level requires of `owners` replicas.
    package func required(of owners: Int, under rule: QuorumRule) -> Int {
        let usual = rule.isJoint ? required(of: owners - 1) + 1 : required(of: owners)
        return self == .one ? usual : max(usual, rule.minSize)
    }
}
