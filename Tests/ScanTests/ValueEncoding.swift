import CCompression
import CZlib
import Foundation

/// The layers that cache libraries put around a value.
enum ValueEncoding: CaseIterable {
    case zlib, gzip, zstd, lz4Frame, glide, phpredis, rails, base64, mime, base64OfZlib, zstdOfGzip

    static let xz: [UInt8] = [0xfd, 0x37, 0x7a, 0x58, 0x5a, 0, 0, 4, 0xe6, 0xd6, 0xb4, 0x46]

    func encode(_ text: String) -> [UInt8] { encode(Array(text.utf8)) }

    func encode(_ text: [UInt8]) -> [UInt8] {
        var output = [UInt8](repeating: 0, count: 2 * text.count + 128)
        let capacity = output.count
        let size = Self.littleEndian(UInt(text.count))
        switch self {
        case .zlib:
            var count = UInt(capacity)
            compress(&output, &count, text, UInt(text.count))
            return Array(output[..<Int(count)])
        case .gzip:
            let header: [UInt8] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3]
            let body = Array(Self.zlib.encode(text).dropFirst(2).dropLast(4))
            return header + body + Self.littleEndian(crc32(0, text, UInt32(text.count))) + size
        case .zstd:
            let count = ZSTD_compress(&output, capacity, text, text.count, 3)
            return Array(output[..<count])
        case .lz4Frame:
            let count = LZ4F_compressFrame(&output, capacity, text, text.count, nil)
            return Array(output[..<count])
        case .glide, .phpredis:
            let count = output.withUnsafeMutableBytes { target in
                text.withUnsafeBytes {
                    LZ4_compress_default(
                        $0.baseAddress, target.baseAddress, Int32($0.count), Int32(capacity))
                }
            }
            let header: [UInt8] = self == .glide ? [0, 1, 2, 0, 2] : [Self.crc8(size)]
            return header + size + output[..<Int(count)]
        case .rails: return [0, 0x11, 0x81, 0, 0, 0xf0, 0xbf] + Self.zlib.encode(text)
        case .base64: return Array(Data(text).base64EncodedData())
        case .mime: return Array(Data(text).base64EncodedData(options: .lineLength76Characters))
        case .base64OfZlib: return Self.base64.encode(Self.zlib.encode(text))
        case .zstdOfGzip: return Self.zstd.encode(Self.gzip.encode(text))
        }
    }

    func string(_ text: String) -> String { String(decoding: encode(text), as: UTF8.self) }

    private static func littleEndian(_ number: UInt) -> [UInt8] {
        withUnsafeBytes(of: UInt32(number).littleEndian, Array.init)
    }

    private static func crc8(_ bytes: [UInt8]) -> UInt8 {
        var crc: UInt8 = 0xff
        for byte in bytes {
            crc ^= byte
            for _ in 0..<8 { crc = (crc << 1) ^ (crc >= 0x80 ? 0x31 : 0) }
        }
        return crc
    }
}
