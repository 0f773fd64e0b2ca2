/// The grouping of keys by their next segment, in `top` and in a count by prefix.
package enum KeyFolder {
    /// Returns the offset after the first `:` or `/` from `start`, or `start` if there is none.
    ///
    /// A name may begin with a separator and a number, as Django's `:1:user:5` does. Those would
    /// put all keys into one folder, so the folder extends to the next separator.
    package static func end(in key: UnsafeRawBufferPointer, from start: Int) -> Int {
        func end(from start: Int) -> Int? {
            unsafe key[start...].firstIndex { $0 == UInt8(ascii: ":") || $0 == UInt8(ascii: "/") }
                .map { $0 + 1 }
        }
        guard let first = end(from: start) else { return start }
        guard first == start + 1, unsafe DatabaseKeyPrefix.split(key.bytes).nameStart == start,
            let second = end(from: first)
        else { return first }
        let isNumber = unsafe key[first..<second - 1].allSatisfy { $0 &- 0x30 < 10 }
        return isNumber ? end(from: second) ?? second : second
    }
}
