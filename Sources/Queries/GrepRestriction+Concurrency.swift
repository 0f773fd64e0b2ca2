import GrepvineDistCore

extension GrepRestriction {
    /// Throws if this node already coordinates as many queries of a kind as the user may have.
    ///
    /// - Parameters:
    ///   - kind: The name of those queries in the error.
    ///   - running: The restrictions of the running queries of that kind, for all users.
    func checkConcurrency(
        of kind: String, among running: @autoclosure () -> [GrepRestriction?], note: String = ""
    ) throws(GrepvineError) {
        guard let limit = maxConcurrent, running().count(where: { $0?.user == user }) >= limit
        else { return }
        let text = "too many \(kind) of user \(user) on this node, the limit is \(limit)"
        throw .notApplied(.rateLimited, text + note)
    }
}
