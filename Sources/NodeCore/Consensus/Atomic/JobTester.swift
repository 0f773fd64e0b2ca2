import GrepvineDataTypes
import GrepvineDistCore
import GrepvineScan
import GrepvineTransport

/// The compiled search of the job that has last sent a `Retest`. A list of patterns takes too long
/// to compile for each key.
///
/// `@unchecked Sendable`: only the thread that runs the node uses it.
package final class JobTester: @unchecked Sendable {
    private var job: ArraySlice<UInt8> = []
    private var tester: DocumentTester?

    func verdict(on test: Retest) -> Retest.Verdict {
        if test.job != job {
            job = test.job
            tester = nil
            if case .grep(let work)? = job.withUnsafeBytes({ try? JobSpecification(stored: $0) }) {
                tester = try? DocumentTester(work.searchQuery)
            }
        }
        return tester?.verdict(on: test) ?? .undecided
    }

    /// Drops the search, whose pattern may be personal data.
    package func reset() {
        job = []
        tester = nil
    }
}
