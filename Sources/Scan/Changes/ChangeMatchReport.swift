package import GrepvineSearch

/// Results of a `ChangeMatchTask`. The first report of a task covers all of its followers except
/// those with slow searches, so that the other followers do not wait for an expensive pattern.
package struct ChangeMatchReport: Sendable {
    /// A replacement for the test that the node applies to values as they are written.
    package struct PrefilterUpdate: Sendable {
        /// The test; nil if no value can be ruled out.
        package let prefilter: LiteralPrefilter?
        /// The highest ID of the followers whose queries the test covers.
        package let lastFollower: UInt64
    }

    package let task: UInt64
    package internal(set) var outcomes: [ChangeMatchOutcome] = []
    /// In the first report, the followers whose outcomes are in later reports. A follower that is
    /// neither here nor in `outcomes` has no hits. Nil in later reports.
    package internal(set) var pending: [UInt64]?
    /// Set in a first report if the followers or their literals have changed.
    package internal(set) var update: PrefilterUpdate?
}
