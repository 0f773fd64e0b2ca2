import Glibc
import Synchronization
import Testing

@testable import GrepvineServer

@Suite("The pool of search threads")
struct SearchPoolTests {
    private func waitUntil(_ condition: () -> Bool) -> Bool {
        let deadline = ContinuousClock.now + .seconds(120)
        while !condition(), ContinuousClock.now < deadline { usleep(100) }
        return condition()
    }

    @Test("each job runs once, and each worker gets ascending jobs", arguments: [0, 1, 2, 40])
    func eachJobOnce(_ jobs: Int) throws {
        let pool = try SearchPool(name: "test", count: 4)
        defer { pool.stop() }
        for _ in 0..<200 {
            let seen = Mutex([[Int]](repeating: [], count: 4))
            pool.run(
                jobs: jobs, { job, worker in seen.withLock { $0[worker].append(job) } },
                whileWaiting: {})
            let lists = seen.withLock { $0 }
            #expect(lists.joined().sorted() == Array(0..<jobs))
            #expect(lists == lists.map { $0.sorted() })
        }
    }

    @Test("all workers run at once, and the caller calls whileWaiting until they finish")
    func concurrency() throws {
        let pool = try SearchPool(name: "test", count: 3)
        defer { pool.stop() }
        let state = Mutex((started: 0, waits: 0, finished: 0))
        let caller = pthread_self()
        pool.run(
            jobs: 3,
            { _, worker in
                state.withLock { $0.started += 1 }
                pool.yield(worker: worker)
                let isReleased = waitUntil {
                    state.withLock { worker == 0 ? $0.started == 3 : $0.waits >= 3 }
                }
                let isCaller = pthread_self() == caller
                if isReleased, isCaller == (worker == 0) { state.withLock { $0.finished += 1 } }
            }, whileWaiting: { state.withLock { $0.waits += 1 } })
        let finished = state.withLock { $0.finished }
        #expect(finished == 3)
    }

    @Test("threads hold the pool only from its first run until it stops")
    func lifetime() throws {
        var pool = try SearchPool(name: "test", count: 3)
        var isUnique = [isKnownUniquelyReferenced(&pool)]
        pool.run(jobs: 3, { _, _ in }, whileWaiting: {})
        isUnique.append(isKnownUniquelyReferenced(&pool))
        pool.stop()
        isUnique.append(isKnownUniquelyReferenced(&pool))
        #expect(isUnique == [true, false, true])
    }

    private static let counts: [(Int, Int?, Int, Int)] = [
        (1, nil, 1, 1), (2, nil, 1, 2), (64, nil, 1, 8), (4, 4, 1, 4), (4, 6, 1, 4), (64, 4, 1, 3),
        (64, 2, 1, 1), (64, 0, 1, 1), (64, 32, 1, 8), (8, nil, 2, 4), (2, nil, 3, 1), (64, 8, 2, 3),
    ]

    @Test("the default number of threads follows the CPUs, quota and nodes", arguments: counts)
    func defaultCount(_ cpus: Int, _ quota: Int?, _ nodes: Int, _ expected: Int) {
        #expect(ProcessLimits.grepThreads(cpus: cpus, quota: quota, nodes: nodes) == expected)
    }
}
