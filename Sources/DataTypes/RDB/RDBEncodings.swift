import GrepvineDistCore

extension ByteReader {
    /// Reads a signed little-endian integer of `count` bytes and returns it as decimal text.
    mutating func integer(bytes count: Int) -> [UInt8]? {
        guard let bytes = read(count: count) else { return nil }
        let bits = bytes.reversed().reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        let unused = UInt64(64 - 8 * count)
        return Array(String(Int64(bitPattern: bits << unused) >> Int64(unused)).utf8)
    }
}

/// Decodes a listpack, Redis's compact encoding for small collections, in which each entry ends
/// with its own length.
enum Listpack {
    static func elements(_ bytes: [UInt8]) -> [[UInt8]]? {
        var reader = ByteReader(bytes)
        guard reader.readUInt32() == UInt32(clamping: bytes.count), reader.readUInt16() != nil
        else { return nil }
        var elements: [[UInt8]] = []
        while let code = reader.readUInt8() {
            guard code != 0xff else { return reader.remaining == 0 ? elements : nil }
            let before = reader.remaining + 1
            guard let element = element(code, &reader) else { return nil }
            elements.append(element)
            guard skipTrailingLength(of: before - reader.remaining, &reader) else { return nil }
        }
        return nil
    }

    /// Skips the length at the end of an entry of `size` bytes, which has seven bits in each byte.
    /// Redis 7.0 writes a leading zero if all these bits are set, as for 16,383; Redis 8.8 and
    /// Valkey 9.1 do not.
    private static func skipTrailingLength(of size: Int, _ reader: inout ByteReader) -> Bool {
        let count = (size.bitWidth - size.leadingZeroBitCount + 6) / 7
        guard let first = reader.readUInt8() else { return false }
        let isPadded = first == 0 && count > 1 && size.nonzeroBitCount == 7 * count
        return reader.read(count: isPadded ? count : count - 1) != nil
    }

    private static func element(_ code: UInt8, _ reader: inout ByteReader) -> [UInt8]? {
        switch code {
        case 0..<0x80: return Array(String(code).utf8)
        case 0x80..<0xc0: return reader.read(count: Int(code & 63)).map { Array($0) }
        case 0xc0..<0xe0:
            guard let low = reader.readUInt8() else { return nil }
            let number = Int(code & 31) << 8 | Int(low)
            return Array(String(number < 4096 ? number : number - 8192).utf8)
        case 0xe0..<0xf0:
            guard let low = reader.readUInt8() else { return nil }
            return reader.read(count: Int(code & 15) << 8 | Int(low)).map { Array($0) }
        case 0xf0:
            return reader.readUInt32().flatMap { reader.read(count: Int($0)) }.map { Array($0) }
        case 0xf1...0xf4: return reader.integer(bytes: [2, 3, 4, 8][Int(code - 0xf1)])
        default: return nil
        }
    }
}

/// Decodes a ziplist, the compact encoding of older Redis versions, in which each entry begins with
/// the length of the previous one.
enum Ziplist {
    static func elements(_ bytes: [UInt8]) -> [[UInt8]]? {
        var reader = ByteReader(bytes)
        guard reader.readUInt32() == UInt32(clamping: bytes.count), reader.readUInt32() != nil,
            reader.readUInt16() != nil
        else { return nil }
        var elements: [[UInt8]] = []
        while let previousLength = reader.readUInt8() {
            guard previousLength != 0xff else { return reader.remaining == 0 ? elements : nil }
            if previousLength == 0xfe, reader.readUInt32() == nil { return nil }
            guard let code = reader.readUInt8(), let element = element(code, &reader) else {
                return nil
            }
            elements.append(element)
        }
        return nil
    }

    private static func element(_ code: UInt8, _ reader: inout ByteReader) -> [UInt8]? {
        switch code {
        case 0..<0x40: return reader.read(count: Int(code)).map { Array($0) }
        case 0x40..<0x80:
            guard let low = reader.readUInt8() else { return nil }
            return reader.read(count: Int(code & 63) << 8 | Int(low)).map { Array($0) }
        case 0x80:
            return reader.readUInt32().flatMap { reader.read(count: Int($0.byteSwapped)) }
                .map { Array($0) }
        case 0xc0: return reader.integer(bytes: 2)
        case 0xd0: return reader.integer(bytes: 4)
        case 0xe0: return reader.integer(bytes: 8)
        case 0xf0: return reader.integer(bytes: 3)
        case 0xfe: return reader.integer(bytes: 1)
        case 0xf1...0xfd: return Array(String(code & 15 - 1).utf8)
        default: return nil
        }
    }
}

/// Decompresses LZF, which RDB uses for long strings.
enum LZF {
    static func decompress(_ bytes: ArraySlice<UInt8>, to count: Int) -> [UInt8]? {
        var reader = ByteReader(bytes)
        var text: [UInt8] = []
        while let code = reader.readUInt8() {
            if code < 32 {
                guard let run = reader.read(count: Int(code) + 1) else { return nil }
                text += run
            } else {
                var length = Int(code >> 5)
                if length == 7 {
                    guard let more = reader.readUInt8() else { return nil }
                    length += Int(more)
                }
                guard let low = reader.readUInt8() else { return nil }
                let start = text.count - (Int(code & 31) << 8 | Int(low)) - 1
                guard start >= 0 else { return nil }
                for index in start..<start + length + 2 { text.append(text[index]) }
            }
            guard text.count <= count else { return nil }
        }
        return text.count == count ? text : nil
    }
}

/// The reflected CRC-64 with the Jones polynomial, as used by Redis.
enum CRC64 {
    private static let table: [UInt64] = (0..<256).map { byte in
        (0..<8).reduce(UInt64(byte)) { crc, _ in
            crc & 1 == 1 ? crc >> 1 ^ 0x95ac_9329_ac4b_c9b5 : crc >> 1
        }
    }

    static func checksum(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reduce(0) { crc, byte in table[Int(UInt8(truncatingIfNeeded: crc) ^ byte)] ^ crc >> 8
        }
    }
}
