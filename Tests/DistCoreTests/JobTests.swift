import GrepvineDistCore
import Testing

@Suite("The state machine of a job")
struct JobTests {
    private static func at(_ seconds: Int64) -> GrepvineTime {
        GrepvineTime(milliseconds: seconds * 1000)
    }

    private static func job(size: Int = 25, partSize: Int = 10, id: String = "j") -> Job {
        let work = ImportJob(name: "f", size: size, fingerprint: "x", partSize: partSize)
        return Job(
            id: id, .importFile(work), owner: JobOwner(name: "ann", generation: 1), now: at(0))
    }

    private static func claim(_ job: inout Job, _ worker: String, _ token: UInt64, at time: Int64)
        throws -> JobLease
    {
        let lease = job.claim(by: worker, token: token, now: at(time))
        return try #require(lease)
    }

    private static let failed = JobProgress(
        counts: JobCounts(), errors: [JobError(code: "timed-out", message: "late")])

    @Test("the parts cover the work exactly once", arguments: [0, 1, 10, 25, 2561, 1 << 40])
    func parts(size: Int) {
        let ranges = Self.job(size: size).parts.map(\.range)
        #expect((1...Job.maxParts).contains(ranges.count))
        #expect([0] + ranges.map(\.upperBound) == ranges.map(\.lowerBound) + [size])
    }

    @Test("a part passes to another worker, with its cursor, only when its lease has ended")
    func leases() throws {
        var job = Self.job(size: 10)
        let first = try Self.claim(&job, "a", 1, at: 0)
        let progress = JobProgress(cursor: 4, counts: JobCounts(applied: 2))
        let isHeld = job.record(progress, .checkpoint, under: first, now: Self.at(8))
        let early = job.claim(by: "b", token: 2, now: Self.at(17))
        #expect(isHeld && early == nil)
        #expect([17, 18].map { job.waitingParts(at: Self.at($0)) } == [0, 1])
        let second = try Self.claim(&job, "b", 3, at: 18)
        #expect(job.parts[second.part].cursor == 4 && job.counts.applied == 2)

        let before = job
        for transition in [Job.Transition.checkpoint, .complete, .release, .fail] {
            let isHeld = job.record(Self.failed, transition, under: first, now: Self.at(19))
            #expect(!isHeld && job == before, "the former holder is fenced")
        }
    }

    @Test("a worker that claims again gets its own part, and a repeated report counts once")
    func repeats() throws {
        var job = Self.job()
        _ = try Self.claim(&job, "a", 1, at: 0)
        for part in 0..<3 {
            #expect(job.state == .running)
            let lease = try Self.claim(&job, "a", UInt64(2 + part), at: 1)
            #expect(lease.part == part)
            for _ in 0..<2 {
                let progress = JobProgress(counts: JobCounts(applied: 5))
                _ = job.record(progress, .complete, under: lease, now: Self.at(1))
            }
        }
        job.cancel(now: Self.at(2))
        #expect(job.state == .completed && job.counts.applied == 15 && job.position == 25)
    }

    @Test("a cancelled job grants nothing, and keeps the counts of the last report")
    func cancellation() throws {
        var job = Self.job(size: 10)
        let lease = try Self.claim(&job, "a", 1, at: 0)
        job.cancel(now: Self.at(1))
        let progress = JobProgress(counts: JobCounts(applied: 3))
        let isHeld = job.record(progress, .checkpoint, under: lease, now: Self.at(2))
        let next = job.claim(by: "b", token: 2, now: Self.at(99))
        #expect(!isHeld && next == nil && job.state == .cancelled && job.counts.applied == 3)
        let last = JobProgress(counts: JobCounts(applied: 4))
        _ = job.record(last, .release, under: lease, now: Self.at(3))
        #expect(job.counts.applied == 4)
    }

    @Test("a finished job keeps no text of its query, but recognises its request", arguments: 0..<3)
    func redaction(ending: Int) throws {
        var query = GrepQuery("secret")
        query.filter.jsonPath = "$.secret"
        query.filter.globs = ["*secret"]
        query.filter.required = ["secret 1"]
        query.filter.excluded = ["secret 2"]
        let work = JobSpecification.grep(GrepJob(query, .delete))
        var job = Job(id: "j", work, owner: JobOwner(name: "ann", generation: 1), now: Self.at(0))
        #expect(job.subject == "secret")
        if ending == 0 { job.cancel(now: Self.at(0)) }
        while !job.isFinished {
            let lease = try Self.claim(&job, "a", 1, at: 0)
            _ = job.record(
                Self.failed, ending == 1 ? .fail : .complete, under: lease, now: Self.at(0))
        }
        job.cancel(now: Self.at(1))
        #expect(job.subject.isEmpty && !String(reflecting: job).contains("secret"))
        query.filter.globs = ["*other"]
        let other = JobSpecification.grep(GrepJob(query, .delete))
        #expect(work.describesSameWork(as: job) && !other.describesSameWork(as: job))
    }

    @Test("a job refuses an order, a count and too many patterns")
    func refusedQueries() {
        var queries = Array(repeating: GrepQuery("x"), count: 3)
        queries[0].order = .newestFirst
        queries[1].grouping = .total
        queries[2].filter.excluded = Array(repeating: "y", count: 17)
        for query in queries {
            let work = JobSpecification.grep(GrepJob(query, .delete))
            #expect(work.problem(id: "j", restarts: false) != nil)
        }
    }

    @Test("failed attempts are delayed, and end the job when they make no progress")
    func failures() throws {
        var job = Self.job(size: 10)
        for attempt in 0..<Int64(Job.maxFailures) {
            let lease = try Self.claim(&job, "a", UInt64(attempt), at: attempt * 30)
            _ = job.record(Self.failed, .release, under: lease, now: Self.at(attempt * 30))
            let immediate = job.claim(by: "b", token: 99, now: Self.at(attempt * 30))
            #expect(immediate == nil)
        }
        let error = JobError(
            worker: "a", code: "timed-out", message: "late", count: Job.maxFailures)
        #expect(job.state == .failed && job.errors == [error])
    }

    @Test("the index bounds unfinished jobs for each user and for the cluster")
    func admission() {
        var index = JobIndex()
        func admitted(_ owner: String, isAdministrator: Bool) -> Int {
            (0..<100).count {
                let id = "\(owner)\($0)"
                return
                    (try? index.add(
                        id, owner: owner, isAdministrator: isAdministrator, now: Self.at(0))) != nil
            }
        }
        let counts = [
            admitted("ann", isAdministrator: false), admitted("x", isAdministrator: true),
        ]
        #expect(counts == [16, 48])
    }

    @Test("the index drops the oldest finished jobs, and entries whose creation was given up")
    func retention() throws {
        var index = JobIndex()
        var dropped = [String]()
        for number in 0..<Int64(JobIndex.maxFinished + 2) {
            var job = Self.job(id: "j\(number)")
            try index.add(job.id, owner: "ann", isAdministrator: false, now: Self.at(number))
            job.cancel(now: Self.at(number))
            dropped += index.settle(job.id, as: job, now: Self.at(number))
        }
        #expect(dropped == ["j0", "j1"] && index.unfinished.isEmpty)
        try index.add("lost", owner: "ann", isAdministrator: false, now: Self.at(100))
        _ = index.settle("lost", as: nil, now: Self.at(159))
        #expect(index.unfinished == ["lost"])
        _ = index.settle("lost", as: nil, now: Self.at(100) + JobIndex.retention)
        #expect(index.entries.isEmpty)
    }
}
