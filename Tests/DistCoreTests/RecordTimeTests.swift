import GrepvineDistCore
import Testing

@Suite("The time and the folder of a record")
struct RecordTimeTests {
    private static let times: [(String, Int64?)] = [
        ("2026-01-02T03:04:05Z", 1_767_323_045_000_000_000),
        ("2026-01-02 04:34:05.1234567891+01:30", 1_767_323_045_123_456_789),
        ("1767323045", 1_767_323_045_000_000_000), ("1767323045.25", 1_767_323_045_250_000_000),
        ("1767323045123", 1_767_323_045_123_000_000),
        ("1.767323045e+09", 1_767_323_045_000_000_000),
        ("1767323045123456", 1_767_323_045_123_456_000), ("0", 0),
        ("1767323045123456789", 1_767_323_045_123_456_789), ("99999999999", nil), ("-1", nil),
        ("2026-01-02T03:04:05", nil), ("2026-02-30T00:00:00Z", nil), ("0001-01-01T00:00:00Z", nil),
        ("9999-12-31T23:59:59Z", nil), ("", nil), ("1e", nil), ("1e99", nil), ("1.2.3", nil),
        ("true", nil), ("99999999999999999999", nil),
    ]

    @Test("a time is ISO 8601, or Unix time in a unit that its size gives", arguments: times)
    func parses(_ text: String, _ nanoseconds: Int64?) {
        #expect(Array(text.utf8).withUnsafeBytes(RecordTime.init)?.nanoseconds == nanoseconds)
    }

    @Test(
        "every form of ISO 8601 with a zone gives the same time",
        arguments: [
            "2026-01-02T04:04:30+0100", "2026-01-02T04:04:30+01", "2026-01-01T21:34:30-0530",
            "20260102T030430Z", "20260102T040430.000+0100", "2026-01-02T03:04:30,0Z",
            "2026-01-02T03:04.5Z", "2026-01-02T03.075Z", "2026-002T03:04:30Z", "2026002T030430Z",
            "2026-W01-5T03:04:30Z", "2026W015T030430Z", "2026-01-02 04:04:30 +0100",
            "2026-01-02 03:04:30 UTC", "2026-01-02T02:04:30\u{2212}01:00",
            "2026-01-02T04:04:30+01:00[Europe/Paris]", "2026-01-02T03:04:30.0000000+00:00",
        ])
    func forms(_ text: String) {
        let time = Array(text.utf8).withUnsafeBytes(RecordTime.init)
        #expect(time?.wall.rfc3339 == "2026-01-02T03:04:30.000Z")
    }

    private static let edges: [(String, String?)] = [
        ("2026-01-01T24:00Z", "2026-01-02T00:00:00.000Z"),
        ("2026-01-02T03+01", "2026-01-02T02:00:00.000Z"),
        ("2026-W01-1T00Z", "2025-12-29T00:00:00.000Z"),
        ("2026-W53-7T00Z", "2027-01-03T00:00:00.000Z"),
        ("2025-W53-1T00Z", nil), ("2026-W00-1T00Z", nil), ("2026-366T00Z", nil),
        ("2026-01-01T24:01Z", nil), ("2026-01-02T03:04:05+1", nil),
        ("2026-01-02T03:04:05+01:", nil),
        ("2026-01-02T03:04:05+010", nil), ("2026-01-02T03:Z", nil), ("2026-01-02", nil),
        ("20260102T030405", nil), ("2026-01-02T03:04:05 UTC+1", nil), ("2026-0102T03Z", nil),
    ]

    @Test("a short form has its exact time, and an invalid one has none", arguments: edges)
    func shortForms(_ text: String, _ expected: String?) {
        #expect(GrepvineTime(rfc3339: text)?.rfc3339 == expected)
    }

    private static let doubts: [(String, Bool)] = [
        ("20260102", true), ("202601020304", true), ("46024.125", true), ("789015845.5", true),
        ("639029198450000000", true), ("134117966450000000", true), ("1767323045", false),
        ("1767323045123", false), ("1000000000", false), ("1995-01-02T03:04:05Z", false),
    ]

    @Test("a number that may be a date or count from another epoch is doubtful", arguments: doubts)
    func doubtful(_ text: String, _ isDoubtful: Bool) {
        #expect(Array(text.utf8).withUnsafeBytes { RecordTime($0)?.isDoubtful($0) } == isDoubtful)
    }

    private static let folders: [(key: String, start: Int, folder: String)] = [
        ("user:5", 0, "user:"), ("plain", 0, ""), (":1:user:5", 0, ":1:user:"),
        (":1:views.page", 0, ":1:"), ("/api/users/5", 0, "/api/"), (":x", 0, ":"),
        ("@db1/:1:user:5", 5, "@db1/:1:user:"), ("user:1:name", 4, "user:"), ("7:user:1", 0, "7:"),
    ]

    @Test("a leading separator and number do not end a folder", arguments: folders)
    func folder(_ key: String, _ start: Int, _ folder: String) {
        let end = Array(key.utf8).withUnsafeBytes { KeyFolder.end(in: $0, from: start) }
        #expect(key.prefix(end) == folder)
    }
}
