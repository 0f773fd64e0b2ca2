import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineServer

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

@Suite("Log lines")
struct LogLineFormatterTests {
    private let event = LogEvent(
        .info, "member-joined",
        [
            "member": "n 2", "partitions": 341, "isSeed": true,
            "after": .duration(.microseconds(1500)), "note": "a\"b\n",
        ])
    private let time = GrepvineTime(milliseconds: 1_767_323_045_678)

    @Test("the text format is aligned and quotes values only where necessary")
    func text() {
        #expect(
            String(decoding: LogLineFormatter.text(event, node: "n1", at: time), as: UTF8.self)
                == "2026-01-02T03:04:05.678Z info    n1 member-joined member=\"n 2\" "
                + "partitions=341 isSeed=true after=1.500 note=\"a\\\"b\\n\"")
    }

    @Test("JSON is one object with typed values")
    func json() {
        #expect(
            String(decoding: LogLineFormatter.json(event, node: "n1", at: time), as: UTF8.self)
                == #"{"time":"2026-01-02T03:04:05.678Z","level":"info","node":"n1","#
                + #""event":"member-joined","member":"n 2","partitions":341,"isSeed":true,"#
                + #""after":1.500,"note":"a\"b\n"}"#)
    }

    @Test("an oversized JSON line drops its last fields, is marked truncated and stays valid")
    func truncation() {
        let line = LogLineFormatter.json(event, node: "n1", at: time, limit: 130)
        let text = String(decoding: line, as: UTF8.self)
        #expect(line.count <= 130)
        #expect(text.hasSuffix(#""member":"n 2","truncated":true}"#))
    }

    @Test(
        "wall time is written as RFC 3339 in UTC",
        arguments: [
            (0, "1970-01-01T00:00:00.000Z"), (-1, "1969-12-31T23:59:59.999Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (4_107_542_399_999, "2100-02-28T23:59:59.999Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ])
    func times(milliseconds: Int64, text: String) {
        #expect(GrepvineTime(milliseconds: milliseconds).rfc3339 == text)
    }

    @Test("the earliest and the latest time can be written")
    func extremeTimes() {
        #expect(GrepvineTime(milliseconds: .min).rfc3339.hasSuffix("T16:47:04.192Z"))
        #expect(GrepvineTime(milliseconds: .max).rfc3339.hasSuffix("T07:12:55.807Z"))
    }

    @Test("a slow reader never blocks the writer, and dropped lines are counted in the log")
    func slowReader() throws {
        var ends: [Int32] = [0, 0]
        try #require(pipe(&ends) == 0)
        defer { for end in ends { close(end) } }
        var writer = LogWriter(node: "n", format: .json, descriptor: ends[1])
        let attempts = 2000
        for _ in 0..<attempts { writer.write(event, at: time) }
        var buffer = [UInt8](repeating: 0, count: 1 << 20)
        let before = read(ends[0], &buffer, buffer.count)
        let kept = buffer[..<before].count { $0 == UInt8(ascii: "\n") }
        #expect(kept > 0 && kept < attempts)
        writer.write(event, at: time)
        let after = read(ends[0], &buffer, buffer.count)
        let text = String(decoding: buffer[..<after], as: UTF8.self)
        #expect(text.contains(#""event":"log-lines-dropped","count":\#(attempts - kept)}"#))
    }

    @Test("logging to a pipe without a reader does not raise SIGPIPE")
    func closedReader() throws {
        var ends: [Int32] = [0, 0]
        try #require(pipe(&ends) == 0)
        close(ends[0])
        defer { close(ends[1]) }
        // A blocked signal stays pending even if another test has made the process ignore it.
        var blocked = sigset_t()
        var previous = sigset_t()
        var pending = sigset_t()
        sigaddset(&blocked, SIGPIPE)
        pthread_sigmask(SIG_BLOCK, &blocked, &previous)
        defer { pthread_sigmask(SIG_SETMASK, &previous, nil) }
        var writer = LogWriter(node: "n", format: .json, descriptor: ends[1])
        writer.write(event, at: time)
        sigpending(&pending)
        #expect(sigismember(&pending, SIGPIPE) == 0)
    }

    @Test("events below the minimum level are not written")
    func minimum() throws {
        var ends: [Int32] = [0, 0]
        try #require(pipe(&ends) == 0)
        defer { for end in ends { close(end) } }
        var writer = LogWriter(node: "n", format: .text, minimum: .warning, descriptor: ends[1])
        writer.write(event, at: time)
        writer.write(LogEvent(.error, "disk-full"), at: time)
        var buffer = [UInt8](repeating: 0, count: 4096)
        let count = read(ends[0], &buffer, buffer.count)
        #expect(
            String(decoding: buffer[..<count], as: UTF8.self)
                == "2026-01-02T03:04:05.678Z error   n disk-full\n")
    }
}
