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

    @Test("a time is RFC 3339, or Unix time in a unit that its size gives", arguments: times)
    func parses(_ text: String, _ nanoseconds: Int64?) {
        #expect(Array(text.utf8).withUnsafeBytes(RecordTime.init)?.nanoseconds == nanoseconds)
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
