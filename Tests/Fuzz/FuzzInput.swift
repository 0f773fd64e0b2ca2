/// A fuzzer's input: one byte of options, then parts with a separator between them. Unlike a length
/// prefix, a separator stays valid when a mutation inserts or removes bytes.
struct FuzzInput {
    static let separator = Array("\n--\n".utf8)
    private static let maxParts = 16

    let options: UInt8
    /// The parts; at least one, and any of them may be empty.
    let parts: [[UInt8]]

    init?(_ bytes: [UInt8]) {
        guard let first = bytes.first else { return nil }
        var parts: [[UInt8]] = []
        var start = 1
        var index = 1
        while index < bytes.count, parts.count < Self.maxParts - 1 {
            if bytes[index] == Self.separator[0], bytes[index...].starts(with: Self.separator) {
                parts.append(Array(bytes[start..<index]))
                start = index + Self.separator.count
                index = start
            } else {
                index += 1
            }
        }
        options = first
        self.parts = parts + [Array(bytes[start...])]
    }

    static func seed(_ options: UInt8, _ parts: [[UInt8]]) -> [UInt8] {
        [options] + parts.joined(separator: separator)
    }

    static func seed(_ options: UInt8, text parts: [String]) -> [UInt8] {
        seed(options, parts.map { Array($0.utf8) })
    }

    func has(_ option: UInt8) -> Bool { options & option != 0 }

    /// Returns a part, or no bytes if the input has fewer parts.
    subscript(index: Int) -> [UInt8] { index < parts.count ? parts[index] : [] }

    func text(_ index: Int) -> String { String(decoding: self[index], as: UTF8.self) }
}

extension String {
    /// The words between spaces and line breaks.
    var words: [String] { split { $0 == " " || $0 == "\n" }.map(String.init) }
}

extension [UInt8] {
    init(hex text: String) {
        let digits = [Character](text)
        self = stride(from: 0, to: digits.count, by: 2).compactMap {
            UInt8(String(digits[$0...$0 + 1]), radix: 16)
        }
    }
}
