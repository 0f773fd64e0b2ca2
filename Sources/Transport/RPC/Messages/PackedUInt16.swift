/// Encodes an array of 16-bit numbers as one little-endian byte string, which avoids a msgpack type
/// byte per number.
enum PackedUInt16 {
    static func encode(_ numbers: [UInt16]) -> [UInt8] {
        numbers.map { $0.littleEndian }.withUnsafeBytes { Array($0) }
    }
}

extension MsgpackReader {
    package mutating func readPackedNumbers() throws(MsgpackError) -> [UInt16] {
        let bytes = try readSlice()
        guard bytes.count.isMultiple(of: 2) else {
            throw .invalid("an even number of bytes for 16-bit numbers")
        }
        return (0..<bytes.count / 2).map { UInt16(bytes[$0 * 2]) | UInt16(bytes[$0 * 2 + 1]) << 8 }
    }
}
