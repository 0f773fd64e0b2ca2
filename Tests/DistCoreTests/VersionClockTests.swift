import GrepvineDistCore
import Testing

@Suite("Hybrid logical clock")
struct VersionClockTests {
    private static func wall(_ milliseconds: Int64) -> GrepvineTime {
        GrepvineTime(milliseconds: milliseconds)
    }

    private static func clock(_ milliseconds: Int64, _ counter: UInt64 = 0) -> HybridTimestamp {
        HybridTimestamp(rawValue: HybridTimestamp(wall(milliseconds)).rawValue + counter)
    }

    @Test("versions increase even when the wall clock goes backwards (V1)")
    func monotonic() {
        let clock = VersionClock(origin: 4)
        var last = GrepvineVersion.zero
        for wall in [100, 100, 50, 0, -7, 101, 100, 5_000, 4_999] as [Int64] {
            let next = clock.next(at: Self.wall(wall))
            #expect(next > last)
            #expect(next.clock >= HybridTimestamp(Self.wall(wall)))
            #expect(next.origin == 4)
            last = next
        }
    }

    @Test("a new version exceeds every observed timestamp, even a future one (V1)")
    func lamport() {
        let clock = VersionClock(origin: 2)
        let newer = clock.observe(Self.clock(1_400, 9), at: Self.wall(1_000))
        #expect(newer)
        let next = clock.next(at: Self.wall(1_000)).clock
        #expect(next == Self.clock(1_400, 10))
        let older = clock.observe(Self.clock(900), at: Self.wall(1_000))
        #expect(older)
        #expect(clock.latest == Self.clock(1_400, 10))
    }

    @Test("only a ballot for get-or-compute is taken for one (F6)", arguments: UInt64(0)..<8)
    func computeBallots(origin: UInt64) {
        let clock = VersionClock(origin: origin)
        let compute = clock.nextBallot(at: Self.wall(1_000), isCompute: true)
        let others = [clock.next(at: Self.wall(1_000)), clock.nextBallot(at: Self.wall(1_000))]
        #expect(compute.isComputeBallot && compute.isReadModifyWrite)
        #expect(others.map(\.isComputeBallot) == [false, false])
        for version in others + [compute] {
            let successor = version.successor(salt: origin << 33)
            #expect(version.afterEviction?.isComputeBallot == false && !successor.isComputeBallot)
            #expect(version.afterEviction.map { $0 < successor } == true)
        }
    }

    @Test("a counter overflow carries into the milliseconds and never wraps (V1)")
    func overflow() {
        let clock = VersionClock(origin: 2)
        var last = clock.next(at: Self.wall(1_000))
        for _ in 0..<65_535 { last = clock.next(at: Self.wall(1_000)) }
        #expect(last.clock == Self.clock(1_000, 65_535))
        let further = [1_000, 1_001, 1_002].map { clock.next(at: Self.wall($0)).clock }
        #expect(further == [Self.clock(1_001), Self.clock(1_001, 1), Self.clock(1_002)])
    }

    @Test(
        "a timestamp more than 500 ms ahead is rejected and counted (V3)",
        arguments: [(499, 0, true), (500, 0, true), (500, 65_535, true), (501, 0, false)])
    func skew(ahead: Int64, counter: UInt64, isAccepted: Bool) {
        let clock = VersionClock(origin: 2)
        let before = clock.next(at: Self.wall(10_000)).clock
        let timestamp = Self.clock(10_000 + ahead, counter)
        let accepted = clock.observe(timestamp, at: Self.wall(10_000))
        #expect(accepted == isAccepted)
        #expect(clock.latest == (isAccepted ? timestamp : before))
    }

    @Test("a rejected timestamp is accepted once the wall clock catches up")
    func acceptedLater() {
        let clock = VersionClock(origin: 2)
        let early = clock.observe(Self.clock(2_000), at: Self.wall(1_000))
        #expect(!early)
        let inTime = clock.observe(Self.clock(2_000), at: Self.wall(1_500))
        #expect(inTime)
    }

    @Test("a new version exceeds an observed one, unless that is too far ahead (W2, V3)")
    func floor() {
        let clock = VersionClock(origin: 2)
        let floor = GrepvineVersion(clock: Self.clock(1_300, 7), origin: .max)
        _ = clock.observe(floor.clock, at: Self.wall(1_000))
        let above = clock.next(at: Self.wall(1_000))
        #expect(above == GrepvineVersion(clock: Self.clock(1_300, 8), origin: 2))
        let far = GrepvineVersion(clock: Self.clock(9_000), origin: 2)
        let isObserved = clock.observe(far.clock, at: Self.wall(1_000))
        #expect(!isObserved)
    }

    @Test("a clock that was set back accepts timestamps below its own latest one (V3)")
    func setBack() {
        let clock = VersionClock(origin: 2)
        _ = clock.next(at: Self.wall(60_000))
        let own = clock.observe(Self.clock(59_000), at: Self.wall(1_000))
        #expect(own)
    }

    @Test("extreme wall times saturate, and the maximum timestamp is rejected")
    func farFuture() {
        #expect(HybridTimestamp(Self.wall(.max)).rawValue == UInt64.max << 16)
        #expect(HybridTimestamp(Self.wall(.min)).rawValue == 0)
        let clock = VersionClock(origin: 2)
        let isAccepted = clock.observe(HybridTimestamp(rawValue: .max), at: Self.wall(1_000))
        #expect(!isAccepted)
        let next = clock.next(at: Self.wall(1_000)).clock
        #expect(next == Self.clock(1_000))
    }

    @Test("a version round-trips through its text form, and malformed text is rejected")
    func text() {
        for version in [version(0, 0), version(1, .max), version(123_456, 42)] {
            #expect(GrepvineVersion(version.description) == version)
        }
        let digits = String(repeating: "0", count: 16)
        for text in [
            "", "@", digits, "\(digits)@", "@\(digits)", "\(digits)@\(digits)0",
            "\(digits)@\(digits)@", "\(digits) @\(digits.dropFirst())", "+00\(digits)@\(digits)",
            "+\(digits.dropFirst())@\(digits)", "\(digits)@g\(digits.dropFirst())",
        ] {
            #expect(GrepvineVersion(text) == nil, "\(text)")
        }
    }

    @Test("versions are ordered by clock, then by origin, with zero first")
    func order() {
        let versions = [
            GrepvineVersion.zero, version(0, 1), version(1, 1), version(1, 2), version(2, 0),
        ]
        #expect(versions.reversed().sorted() == versions)
    }
}
