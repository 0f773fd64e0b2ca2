/// The position at which a paginated grep resumes: the last result of the previous page (rule G1).
package struct GrepPosition: Hashable, Sendable {
    package var key: Key
    /// The number of the last matching line returned from this document; 0 if the document has no
    /// further matches.
    package var line: Int
    /// How many matching lines of this document were returned on all pages so far.
    package var matchingLines: Int

    package init(key: Key, line: Int = 0, matchingLines: Int = 0) {
        self.key = key
        self.line = line
        self.matchingLines = matchingLines
    }
}
