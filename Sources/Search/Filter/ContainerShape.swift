/// How much a text resembles an object or array, whether or not its syntax is valid.
struct ContainerShape {
    /// Whether the text begins and ends with brackets of one kind, as a valid one does.
    private(set) var isEnclosed = false
    /// Whether it begins as data does, unlike the log message `[INFO] started`.
    private(set) var isOpened = false
    /// Whether it begins with the quoted name of a member, perhaps within arrays.
    private(set) var hasName = false

    init(_ text: UnsafeRawBufferPointer) {
        let quote = UInt8(ascii: "\"")
        var start = 0
        while start < text.count, unsafe text[start] == 0xef,
            unsafe text[start...].starts(with: "\u{feff}".utf8)
        {
            start += 3
        }
        while start < text.count, unsafe text[start] <= UInt8(ascii: " ") { start += 1 }
        // JSON that was encoded twice is a quoted string.
        if start < text.count, unsafe text[start] == quote { start += 1 }
        guard start < text.count, unsafe "{[".utf8.contains(text[start]) else { return }
        let isObject = unsafe text[start] == UInt8(ascii: "{")
        let last = unsafe text.last { $0 > UInt8(ascii: " ") }
        isEnclosed = last == UInt8(ascii: isObject ? "}" : "]")
        var end = start
        var brackets = 0
        var isInObject = false
        while end < text.count, unsafe "{[ \t\r\n\\".utf8.contains(text[end]) {
            if unsafe "{[".utf8.contains(text[end]) {
                brackets += 1
                isInObject = unsafe text[end] == UInt8(ascii: "{")
            }
            end += 1
        }
        let next = unsafe end < text.count ? text[end] : 0
        hasName = isInObject && next == quote
        isOpened = isObject || brackets > 1 || next == quote || next == UInt8(ascii: "'")
        guard !isOpened else { return }
        // The first element is a scalar, and a comma follows it.
        while end < text.count, unsafe !" ,]".utf8.contains(text[end]) { end += 1 }
        isOpened = unsafe end < text.count && text[end] == UInt8(ascii: ",")
    }
}
