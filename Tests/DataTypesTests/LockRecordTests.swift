import GrepvineDistCore
import Testing

@testable import GrepvineDataTypes

@Suite("The record of a lock")
struct LockRecordTests {
    private static let hour = Duration.seconds(3600)

    /// A record and its clock.
    private final class Lock {
        var value: StoredValue?
        var now = GrepvineTime(milliseconds: 1_000_000)

        var lease: LockRecord.Lease? { value.flatMap { LockRecord($0.bytes)?.lease } }

        func wait(_ time: Duration) {
            now = now + time
            if let expiry = value?.expiry, expiry <= now { value = nil }
        }

        func run(_ step: LockStep) throws -> CommandReply {
            let command = AtomicCommand(lock: step, name: "job")
            let decoded = try #require(LockStep(command))
            #expect(decoded == step)
            return try LockRecord.apply(decoded, name: command.lockName, to: &value, at: now)
        }
    }

    @Test("an attempt is void after its holder's release, whenever it arrives", arguments: 0..<20)
    func lateAttempt(seconds: Int) throws {
        let lock = Lock()
        let attempt = LockStep.acquire(holder: 1, ttl: Self.hour, sentAt: lock.now + .seconds(1))
        #expect(try lock.run(.release(holder: 1, voidsAttempts: true)) == .null)
        #expect(try lock.run(.acquire(holder: 2, ttl: Self.hour, sentAt: lock.now)) == .ok)
        #expect(try lock.run(.release(holder: 2)) == .ok)
        lock.wait(.seconds(seconds))
        #expect(try lock.run(attempt) == LockStep.lateReply)
        #expect(try lock.run(.inspect) == .null)
    }

    @Test("a lease expires on time in a record that lasts longer, and a release leaves no record")
    func expiry() throws {
        let lock = Lock()
        #expect(try lock.run(.release(holder: 1, voidsAttempts: true)) == .null)
        #expect(try lock.run(.acquire(holder: 2, ttl: .seconds(1))) == .ok)
        lock.wait(.seconds(1))
        #expect(try lock.run(.renew(holder: 2, ttl: Self.hour)) == .null)
        #expect(try lock.run(.acquire(holder: 3, ttl: Self.hour)) == .ok)
        lock.wait(.seconds(60))
        #expect(try lock.run(.release(holder: 3)) == .ok)
        #expect(lock.value == nil)
    }

    @Test("a broken lease stays taken until its release or expiry", arguments: [true, false])
    func broken(isReleased: Bool) throws {
        let lock = Lock()
        let rival = LockStep.acquire(holder: 2, ttl: Self.hour)
        #expect(try lock.run(.acquire(holder: 1, ttl: Self.hour, client: [65])) == .ok)
        #expect(try lock.run(.revoke(holder: 1, isForced: false)) == .ok)
        #expect(lock.lease?.isBroken == true && lock.lease?.client == [65])
        lock.wait(Self.hour - .milliseconds(1))
        #expect(try lock.run(.renew(holder: 1, ttl: Self.hour)) == LockStep.brokenReply)
        #expect(try lock.run(.acquire(holder: 1, ttl: Self.hour)) == .null)
        #expect(try lock.run(rival) == .null)
        if isReleased {
            #expect(try lock.run(.release(holder: 1)) == .ok)
        } else {
            lock.wait(.milliseconds(1))
        }
        #expect(try lock.run(rival) == .ok)
        #expect(try lock.run(.revoke(holder: 1, isForced: true)) == .null)
        #expect(try lock.run(.renew(holder: 2, ttl: Self.hour)) == .ok)
    }

    @Test("a lease in layout 1 keeps its holder and expiry, and gets its name when it is renewed")
    func firstLayout() throws {
        let lock = Lock()
        lock.value = StoredValue(Array("7".utf8), .system, expiry: lock.now + Self.hour)
        #expect(try lock.run(.acquire(holder: 2, ttl: Self.hour)) == .null)
        #expect(try lock.run(.renew(holder: 7, ttl: .seconds(1))) == .ok)
        #expect(lock.lease?.name == Array("job".utf8))
        #expect(lock.value?.expiry == lock.now + Self.hour)
    }

    @Test("a value in layout 2 is read")
    func secondLayout() {
        let text = "lock2 broken,7,2000,1000,6a6f62,41 former,8,3000"
        let lease = LockRecord.Lease(
            holder: 7, name: Array("job".utf8), client: [65],
            acquiredAt: GrepvineTime(milliseconds: 1000), expiry: GrepvineTime(milliseconds: 2000),
            isBroken: true)
        #expect(LockRecord(Array(text.utf8))?.lease == lease)
        #expect(LockRecord(Array("lock3 held,7,2000,1000,,".utf8)) == nil)
    }
}
