import CPOSIX
import GrepvineTransport

@testable import NodeTestSupport

/// Calls the project's C code: the checksum, addresses, MessagePack, and the Lua libraries and
/// guards. The scripts are fixed and receive the parts as `ARGV`.
enum CTarget: FuzzTarget {
    private static let scripts = [
        (
            "return {struct.unpack(ARGV[1], ARGV[2], tonumber(ARGV[3]))}",
            "<bc0!4i3sd;\u{1}abcdefghijklmnop;1"
        ),
        ("return struct.pack(unpack(ARGV))", ">Hc2sfxL;1;ab;cd;1.5;7"),
        ("return struct.size(ARGV[1])", "!8bi4dc12"),
        (
            "local r = {} for _, f in pairs(bit) do r[#r + 1] = f(unpack(ARGV)) end return r",
            "255;-4"
        ),
        ("return cmsgpack.pack(cmsgpack.unpack(ARGV[1]))", "\u{1}\u{2}"),
        ("return {cmsgpack.unpack_limit(ARGV[1], ARGV[2], ARGV[3])}", "abc;1;1"),
        ("return cjson.encode(cjson.decode(ARGV[1]))", #"{"a":[1,"\u00e9",null]}"#),
        ("return cmsgpack.pack(cjson.decode(ARGV[1]))", #"{"a":[1.5,true,{}]}"#),
        ("return cjson.decode(ARGV[1])", #"[{"map":{"a":1}},{"double":1},{"ok":"x"}]"#),
        ("return {math.random(unpack(ARGV))}", "1;10"),
        ("return {unpack(ARGV, ARGV[1], ARGV[2])}", "1;3;x"),
        ("return type(loadstring(ARGV[1], ARGV[2]))", "return function(...) return [[a]] end;name"),
    ]

    /// The scripts touch no keys, so one node serves all inputs. libFuzzer uses a single thread.
    private nonisolated(unsafe) static let client = TestRedisClient(TestNode())

    static func run(_ input: FuzzInput) {
        switch Int(input.options) % (scripts.count + 3) {
        case scripts.count: checksum(input[0], input[1])
        case scripts.count + 1: address(input.text(0))
        case scripts.count + 2: msgpack(input[0])
        case let index:
            let call = ["EVAL", scripts[index].0, "0"].map { Array($0.utf8) }
            let reply = client.send(RESPTarget.command(call + input.parts))
            precondition(!reply.isEmpty, "a script did not reply")
        }
    }

    /// Compares the checksum of two consecutive pieces with one computed bit by bit.
    private static func checksum(_ first: [UInt8], _ second: [UInt8]) {
        var expected = UInt32.max
        for byte in first + second {
            expected ^= UInt32(byte)
            for _ in 0..<8 { expected = expected >> 1 ^ (expected & 1) * 0x82f6_3b78 }
        }
        let actual = grepvine_crc32c(grepvine_crc32c(0, first, first.count), second, second.count)
        precondition(actual == ~expected, "wrong CRC32C")
    }

    private static func address(_ text: String) {
        var address = grepvine_address()
        var again = grepvine_address()
        guard grepvine_address_parse(text, 1, &address) == 0 else { return }
        var formatted = [CChar](repeating: 0, count: 64)
        precondition(
            grepvine_address_format(&address, &formatted, 64) == 0
                && grepvine_address_parse(formatted, 1, &again) == 0
                && (address.high, address.low) == (again.high, again.low),
            "an address does not survive formatting")
    }

    private static func msgpack(_ bytes: [UInt8]) {
        do {
            var reader = try MsgpackReader(bytes)
            while !reader.isAtEnd { try reader.skip() }
        } catch {
            // Rejecting the input is the expected outcome for most inputs.
        }
    }

    static var seeds: [[UInt8]] {
        let count = UInt8(scripts.count)
        let packed = [UInt8](hex: "82a16193c0c3cb3ff8000000000000a162c40101")
        return scripts.enumerated().map {
            FuzzInput.seed(UInt8($0), text: $1.1.split(separator: ";").map(String.init))
        } + [
            FuzzInput.seed(4, [packed]), FuzzInput.seed(count + 2, [packed]),
            FuzzInput.seed(count, [[UInt8](repeating: 7, count: 800), [1]]),
        ] + "10.0.0.1 ::ffff:1.2.3.4 fe80::1%1".words.map { FuzzInput.seed(count + 1, text: [$0]) }
    }

    static let dictionary =
        "c0 i8 I7 !16 1048576 2147483647 -2147483648 4294967296 1e308 -1e19 nan inf 0x10".words
}
