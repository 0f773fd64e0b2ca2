/// The version of a write: 16 bytes that hold a hybrid logical clock timestamp (Kulkarni et al.,
/// 2014) and an identifier of the writer.
///
/// Versions are totally ordered, and each identifies exactly one value of a key. When replicas
/// disagree, the higher version wins (last write wins).
public struct GrepvineVersion: Hashable, Sendable {
    package let clock: HybridTimestamp
    /// A hash of the writer's node ID and boot epoch, so it is never reused after a restart that
    /// lost data.
    package let origin: UInt64

    package init(clock: HybridTimestamp, origin: UInt64) {
        self.clock = clock
        self.origin = origin
    }

    /// The version of an absent key, which is lower than the version of any write.
    package static let zero = GrepvineVersion(clock: HybridTimestamp(rawValue: 0), origin: 0)

    /// An upper bound on all versions with a timestamp up to `clock`. No record has this version.
    package static func upperBound(_ clock: HybridTimestamp) -> GrepvineVersion {
        GrepvineVersion(clock: clock, origin: .max)
    }

    package var isUpperBound: Bool { origin == .max }

    /// Returns a version just above this one and below any later timestamp. It is used to replace a
    /// record without winning over a newer value.
    ///
    /// - Parameter salt: must differ between concurrent changes of the same record.
    package func successor(salt: UInt64) -> GrepvineVersion {
        let (next, overflow) = origin.addingReportingOverflow(16 + (salt >> 33) << 3)
        // Only a faulty peer can report the last timestamp, which has no successor.
        if overflow, clock.rawValue == .max { return .upperBound(clock) }
        return overflow
            ? .ballot(HybridTimestamp(rawValue: clock.rawValue + 1), writer: salt)
            : .ballot(clock, writer: next)
    }

    /// The version of the tombstone that `volatile-s3fifo` leaves, which is below every successor.
    /// It keeps `isReadModifyWrite`.
    package var afterEviction: GrepvineVersion? {
        origin < .max - 2 ? GrepvineVersion(clock: clock, origin: origin + 2) : nil
    }

    /// Whether this version is a Paxos ballot, rather than that of a plain write.
    package var isReadModifyWrite: Bool { origin & 1 == 1 }

    /// The lowest three bits of a ballot's origin. The middle one is left to `afterEviction`.
    private enum BallotBits {
        static let mask: UInt64 = 0b111
        static let ordinary: UInt64 = 0b001
        static let compute: UInt64 = 0b101
    }

    /// Returns a Paxos ballot.
    ///
    /// - Parameter isCompute: Whether only steps of get-or-compute may write under the ballot.
    static func ballot(_ clock: HybridTimestamp, writer: UInt64, isCompute: Bool = false)
        -> GrepvineVersion
    {
        let bits = isCompute ? BallotBits.compute : BallotBits.ordinary
        return GrepvineVersion(clock: clock, origin: writer & ~BallotBits.mask | bits)
    }

    /// Whether get-or-compute has written this version. Its tombstone is then a placeholder, by
    /// whatever route it reaches a replica (rule F6).
    package var isComputeBallot: Bool { origin & BallotBits.mask == BallotBits.compute }
}

extension GrepvineVersion: Comparable, CustomStringConvertible {
    /// Orders versions by timestamp and then by writer.
    public static func < (left: GrepvineVersion, right: GrepvineVersion) -> Bool {
        left.clock != right.clock ? left.clock < right.clock : left.origin < right.origin
    }

    /// The timestamp and the writer as 16 hexadecimal digits each, joined by `@`.
    public var description: String {
        // All 33 bytes are initialised.
        unsafe String(unsafeUninitializedCapacity: 33) { text in
            unsafe text[16] = UInt8(ascii: "@")
            for place in 0..<16 {
                unsafe text[place] = clock.rawValue.hexadecimalDigit(at: place)
                unsafe text[17 + place] = origin.hexadecimalDigit(at: place)
            }
            return 33
        }
    }
}

extension GrepvineVersion {
    /// Parses the format of `description`: two groups of 16 hexadecimal digits joined by `@`.
    /// Returns nil for any other text.
    public init?(_ text: some StringProtocol) { self.init(parsing: String(text)) }

    private init?(parsing text: String) {
        var clock: UInt64 = 0
        var origin: UInt64 = 0
        var count: Int = 0
        for byte in text.utf8 {
            count += 1
            guard count != 17 else {
                guard byte == UInt8(ascii: "@") else { return nil }
                continue
            }
            let isDecimal: Bool = byte &- UInt8(ascii: "0") < 10
            let letter: UInt8 = (byte | 0x20) &- UInt8(ascii: "a")
            guard count <= 33, isDecimal || letter < 6 else { return nil }
            let digit = UInt64(isDecimal ? byte & 15 : letter + 10)
            if count < 17 { clock = clock << 4 | digit } else { origin = origin << 4 | digit }
        }
        guard count == 33 else { return nil }
        self.init(clock: HybridTimestamp(rawValue: clock), origin: origin)
    }
}

/// A hybrid logical clock timestamp: 48 bits of milliseconds since the Unix epoch and a 16-bit
/// logical counter. The counter carries into the milliseconds instead of wrapping.
package struct HybridTimestamp: RawRepresentable, Hashable, Comparable, Sendable, Codable {
    package let rawValue: UInt64

    package init(rawValue: UInt64) { self.rawValue = rawValue }

    /// The first timestamp of a millisecond. Times before 1970 are clamped to 1970.
    package init(_ wall: GrepvineTime) {
        rawValue = UInt64(max(0, min(wall.milliseconds, 1 << 48 - 1))) << 16
    }

    package var wall: GrepvineTime { GrepvineTime(milliseconds: Int64(rawValue >> 16)) }

    package static func < (left: HybridTimestamp, right: HybridTimestamp) -> Bool {
        left.rawValue < right.rawValue
    }
}
