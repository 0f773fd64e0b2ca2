import GrepvineDistCore
import Testing

@testable import GrepvineTools

@Suite("Jobs on the command line")
struct JobTextTests {
    @Test("the progress, the list and the details of a job name the holder for which it waits")
    func absentHolder() throws {
        let now = GrepvineTime(milliseconds: 0)
        let owner = JobOwner(name: "ann", generation: 1)
        var job = Job(id: "j", .grep(GrepJob(GrepQuery("x"), .delete)), owner: owner, now: now)
        let claimed = job.claim(by: "n1", token: 1, now: now)
        let waiting = JobProgress(counts: JobCounts(), errors: [JobError(absentHolders: ["n3"])])
        _ = job.record(waiting, .checkpoint, under: try #require(claimed), now: now)
        #expect(job.progressLine.hasPrefix("waiting: n3 is not responding"))
        #expect(Job.table(of: [job]).contains("\njob j is waiting: n3 is not responding"))
        #expect(job.details(at: now).contains("n1: holder-unreachable: n3 is not responding"))
        job.cancel(now: now)
        #expect(!Job.table(of: [job]).contains("waiting"))
    }
}
