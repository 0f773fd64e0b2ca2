/// Results of a `ChangeMatchTask`. The first report of a task covers all of its followers except
/// those with slow searches, so that an expensive pattern delays no other.
package struct ChangeMatchReport: Sendable {
    package let task: UInt64
    package internal(set) var outcomes: [ChangeMatchOutcome] = []
    /// In the first report, the followers whose outcomes are in later reports. A follower that is
    /// neither here nor in `outcomes` has no hits. Nil in later reports.
    package internal(set) var pending: [UInt64]?
}
