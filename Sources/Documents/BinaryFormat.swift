/// A file format that is not text, and whose lines would therefore be fragments.
package struct BinaryFormat: Sendable {
    /// The number of bytes that suffices to recognise every format. So does the first line.
    package static let headSize = 262

    private let name: String
    private let advice: String
    /// The alternatives, in which each character stands for one byte.
    private let magics: [[UInt8]]
    private let offset: Int

    private init(_ name: String, _ advice: String, _ magics: [String], at offset: Int = 0) {
        self.name = name
        self.advice = advice
        self.magics = magics.map { $0.unicodeScalars.map { UInt8($0.value) } }
        self.offset = offset
    }

    /// Throws if an input begins like one of the formats.
    package static func refuse(head: some Collection<UInt8>) throws(InputError) {
        let head = Array(head.prefix(headSize).prefix { $0 != UInt8(ascii: "\n") })
        for format in all {
            let start = head.dropFirst(format.offset)
            guard format.magics.contains(where: { start.starts(with: $0) }) else { continue }
            throw InputError("the input is \(format.name); \(format.advice)")
        }
        // The name and version of an RDB file are followed by an opcode that UTF-8 cannot have.
        let hasName = head.starts(with: "REDIS".utf8) || head.starts(with: "VALKEY".utf8)
        guard hasName, let opcode = head.dropFirst(9).first, opcode >= 0xf5 else { return }
        throw InputError(
            "the input is an RDB file, which Grepvine cannot read; load it into Redis or Valkey"
                + " with `valkey-server --bind 127.0.0.1 --port 6390 --dir DIR --dbfilename FILE`,"
                + " and copy the keys with `grepvine import --from redis://127.0.0.1:6390`")
    }

    private static let unpack = "unpack it first"
    private static let declare = "unpack it first, or over HTTP name it in Content-Encoding"
    private static let convert = "convert it to CSV, JSON or text"

    private static let all: [BinaryFormat] = [
        .init("compressed with gzip", declare, ["\u{1f}\u{8b}"]),
        .init("compressed with zlib", declare, ["x\u{01}", "x\u{9c}", "x\u{da}"]),
        .init("compressed with zstd", declare, ["(\u{b5}/\u{fd}"]),
        .init("compressed with zstd or LZ4", declare, ["*M\u{18}"], at: 1),
        .init("compressed with xz", "unpack it with `xz -dc`", ["\u{fd}7zXZ\0"]),
        .init("compressed with lzma", "unpack it with `xz -dc`", ["]\0\0"]),
        .init(
            "compressed with bzip2", "unpack it with `bzip2 -dc`",
            (1...9).flatMap { ["BZh\($0)1AY&SY", "BZh\($0)\u{17}rE8P"] }),
        .init(
            "compressed with LZ4", "unpack it with `lz4 -dc`",
            ["\u{04}\"M\u{18}", "\u{02}!L\u{18}"]),
        .init("compressed with compress (.Z)", "unpack it with `gzip -dc`", ["\u{1f}\u{9d}"]),
        .init("compressed with lzip", unpack, ["LZIP\u{01}"]),
        .init("compressed with lzop", unpack, ["\u{89}LZO\0"]),
        .init("compressed with Snappy", unpack, ["\u{ff}\u{06}\0\0sNaPpY", "\u{82}SNAPPY\0"]),
        .init(
            "a zip archive, or a workbook such as .xlsx or .ods",
            "unpack an archive, and save a sheet as CSV in UTF-8",
            ["PK\u{03}\u{04}", "PK\u{05}\u{06}", "PK\u{07}\u{08}"]),
        .init("a 7z archive", unpack, ["7z\u{bc}\u{af}'\u{1c}"]),
        .init("a RAR archive", unpack, ["Rar!\u{1a}\u{07}"]),
        .init("a tar archive", unpack, ["\0ustar"], at: 256),
        .init(
            "an Office file such as .xls", "save a sheet as CSV in UTF-8",
            ["\u{d0}\u{cf}\u{11}\u{e0}"]),
        .init("a Parquet file", convert, ["PAR1\u{15}"]),
        .init("an Avro file", convert, ["Obj\u{01}"]),
        .init("an Arrow file", convert, ["ARROW1\0"]),
        .init("an SQLite database", convert, ["SQLite format 3\0"]),
        .init("a PDF file", convert, ["%PDF-1.", "%PDF-2."]),
        .init("a Windows event log", convert, ["ElfFile\0"]),
        .init("a systemd journal", "convert it with `journalctl -o json`", ["LPKSHHRH"]),
        .init(
            "an image", "store it with `grepvine load`",
            ["\u{89}PNG", "\u{ff}\u{d8}\u{ff}", "GIF87a", "GIF89a"]),
    ]
}
