import GrepvineDistCore
import TestSupport
import Testing

@Suite("Hash slots")
struct SlotTests {
    @Test(
        "keys map to the same slots as in Redis Cluster",
        arguments: [
            ("123456789", 0x31C3), ("foo", 12182), ("bar", 5061), ("", 0), ("a", 15495),
            ("hello", 866),
        ])
    func golden(key: String, slot: Int) {
        #expect(Int(Slot(of: GrepvineKey(key)).number) == slot)
    }

    @Test(
        "the prefix of a database is not hashed",
        arguments: [
            ("@db1/a", "a"), ("@db15/a{b}", "b"), ("@db10/", ""), ("@db2/@db1/a", "@db1/a"),
            ("@db0/a", "@db0/a"), ("@db01/a", "@db01/a"), ("@db16/a", "@db16/a"),
            ("@db/a", "@db/a"), ("@db12", "@db12"),
        ])
    func databases(key: String, hashed: String) {
        let slot = Slot(of: GrepvineKey(key)).number
        #expect(slot == Self.reference(hashed))
    }

    @Test(
        "only the hash tag is hashed if a key has one",
        arguments: [
            ("{user1000}.following", "user1000"), ("{user1000}.followers", "user1000"),
            ("foo{bar}{zap}", "bar"), ("foo{{bar}}zap", "{bar"), ("a{b", "a{b"),
            ("foo{}{bar}", "foo{}{bar}"), ("}{x}", "x"), ("{}", "{}"), ("x}y{z", "x}y{z"),
        ])
    func tags(key: String, hashed: String) {
        let slot = Slot(of: GrepvineKey(key)).number
        #expect(slot == Self.reference(hashed))
    }

    @Test(
        "slots match a bitwise CRC16 for every key length", arguments: 0..<20 as Range<UInt64>)
    func reference(seed: UInt64) {
        var generator = SeededGenerator(testSeed: seed)
        for length in 0..<70 {
            let bytes = (0..<length).map { _ in
                UInt8.random(in: 0...127, using: &generator) & ~2 | 0x80
            }
            #expect(Slot(of: bytes.span.bytes).number == Self.reference(bytes))
        }
    }

    @Test("sixteen consecutive slots form one partition")
    func partitions() {
        for number in 0..<UInt16(Slot.count) {
            #expect(Slot(number: number).partition.number == number / 16)
        }
    }

    private static func reference(_ text: String) -> UInt16 { reference(Array(text.utf8)) }

    /// Computes the slot with a reference CRC16 that processes one bit at a time.
    private static func reference(_ bytes: [UInt8]) -> UInt16 {
        var crc: UInt16 = 0
        for byte in bytes {
            crc ^= UInt16(byte) << 8
            for _ in 0..<8 { crc = crc & 0x8000 == 0 ? crc << 1 : crc << 1 ^ 0x1021 }
        }
        return crc % 16_384
    }
}
