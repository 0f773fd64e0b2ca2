import CPOSIX
import GrepvineDistCore
import TestSupport
import Testing

@Suite("CRC32C")
struct ChecksumTests {
    @Test("the checksum equals a bit-by-bit reference for every input length")
    func lengths() {
        var generator = SeededGenerator(testSeed: 3)
        let bytes = (0..<2500).map { _ in UInt8(truncatingIfNeeded: generator.next()) }
        var crc = UInt32.max
        var wrong: [Int] = []
        for (count, byte) in bytes.enumerated() {
            if grepvine_crc32c(0, bytes, count) != ~crc { wrong.append(count) }
            crc ^= UInt32(byte)
            for _ in 0..<8 { crc = crc >> 1 ^ (crc & 1 == 1 ? 0x82f6_3b78 : 0) }
        }
        #expect(wrong.isEmpty)
    }
}
