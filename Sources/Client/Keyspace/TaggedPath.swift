import GrepvineDistCore

/// The translation of a JSON path for a stored document that has a `TagHeader`, so that the path
/// selects the same values as it would without the header.
enum TaggedPath {
    static func translated(_ path: String, for form: TagHeader.Form?) -> String {
        let bytes = Array(path.utf8)
        switch form {
        case nil, .line?: return path
        case .wrapper?: return String(decoding: belowWrapper(bytes), as: UTF8.self)
        case .member?: return String(decoding: avoidingHeader(bytes), as: UTF8.self)
        }
    }

    /// A test that every value passes but the header, whose string begins with the signature.
    private static let isNoHeader = Array(
        "!(@>='\(TagHeader.signature)'&&@<'\(TagHeader.signature)\u{7f}')".utf8)

    /// Returns the indices of the bytes that are not in a string literal.
    private static func unquotedIndices(_ path: [UInt8]) -> [Int] {
        var indices: [Int] = []
        var quote: UInt8?
        var isEscaped = false
        for (index, byte) in path.enumerated() {
            if isEscaped {
                isEscaped = false
            } else if quote != nil {
                isEscaped = byte == UInt8(ascii: "\\")
                if byte == quote { quote = nil }
            } else if byte == UInt8(ascii: "'") || byte == UInt8(ascii: "\"") {
                quote = byte
            } else {
                indices.append(index)
            }
        }
        return indices
    }

    private static func belowWrapper(_ path: [UInt8]) -> [UInt8] {
        var result = path
        for index in unquotedIndices(path).reversed() where path[index] == UInt8(ascii: "$") {
            guard index == 0 || " \t\r\n?(!=<>&|,".utf8.contains(path[index - 1]) else { continue }
            result.insert(contentsOf: "['\(TagHeader.wrappedName)']".utf8, at: index + 1)
        }
        return result
    }

    /// Restricts the wildcards and filters of the first segment. The header is a string in the root,
    /// so no later segment can select it.
    private static func avoidingHeader(_ path: [UInt8]) -> [UInt8] {
        let dots = path.dropFirst().prefix(2).prefix { $0 == UInt8(ascii: ".") }.count
        let start = 1 + dots
        guard start < path.count else { return path }
        if dots > 0, path[start] == UInt8(ascii: "*") {
            let segment = Array((dots == 2 ? "$..[?" : "$[?").utf8) + isNoHeader + "]".utf8
            return segment + path[(start + 1)...]
        }
        guard path[start] == UInt8(ascii: "[") else { return path }
        var result = Array(path[...start])
        var selector = start + 1
        var depth = 0
        for index in unquotedIndices(path) where index > start {
            let byte = path[index]
            if depth == 0, ",]".utf8.contains(byte) {
                result += restricted(path[selector..<index]) + [byte]
                selector = index + 1
                if byte == UInt8(ascii: "]") { break }
            } else if "[(".utf8.contains(byte) {
                depth += 1
            } else if "])".utf8.contains(byte) {
                depth -= 1
            }
        }
        return result + path[selector...]
    }

    private static func restricted(_ selector: ArraySlice<UInt8>) -> [UInt8] {
        let text = selector.drop { " \t\r\n".utf8.contains($0) }
        let filter = Array("?".utf8) + isNoHeader
        if text.first == UInt8(ascii: "*") { return filter + text.dropFirst() }
        guard text.first == UInt8(ascii: "?") else { return Array(selector) }
        let condition = Array("&&(".utf8) + text.dropFirst()
        return filter + condition + ")".utf8
    }
}
