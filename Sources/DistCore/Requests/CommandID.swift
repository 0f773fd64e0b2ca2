/// The name of a command as a number, which is the same in upper and lower case.
///
/// The number holds six bits for each character, so different names never share one. It needs no
/// table, which the client lacks, and is never sent: each node derives it from the name.
package struct CommandID: Hashable, Sendable {
    private var high: UInt64 = 0
    /// The leading 1 marks the length. A name that no command can have is 0.
    private var low: UInt64 = 1

    private static var maxLength: Int { 21 }

    /// The ID of the empty name.
    package init() {}

    package init(_ name: String) { self = Array(name.utf8).withRawSpan { Self($0) } }

    package init(_ name: ArraySlice<UInt8>) {
        // The span does not outlive the call.
        self = unsafe name.withUnsafeBytes { unsafe Self($0.bytes) }
    }

    package init(_ name: RawSpan) {
        for offset in 0..<name.byteCount {
            let byte = name[offset]
            let code = (byte &- UInt8(ascii: "a") < 26 ? byte ^ 0x20 : byte) &- UInt8(ascii: " ")
            guard code < 64, offset < Self.maxLength else {
                high = 0
                low = 0
                return
            }
            high = high << 6 | low >> 58
            low = low << 6 | UInt64(code)
        }
    }

    /// Whether a command can have the name: up to 21 characters from the space to `_` in ASCII,
    /// or lowercase letters.
    package var isValid: Bool { high | low != 0 }

    /// A hash whose high bits depend on the whole name.
    package var spread: UInt64 { (low ^ high) &* 0x9e37_79b9_7f4a_7c15 }
}
