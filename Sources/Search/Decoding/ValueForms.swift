/// The forms that a value may have besides its stored bytes. Each case includes those before it. A
/// probe decompresses nothing, so it may report a form that does not exist, but never omits one.
package enum ValueForms: UInt8, Sendable {
    case plain
    /// The value has escaped quotation marks, which matter to few patterns.
    case quoted
    /// The value has other JSON escapes.
    case escaped
    /// The value has a compressed stream or base64.
    case encoded

    /// Creates the case whose raw value is in the two lowest bits.
    @inline(__always)
    package init(bits: UInt8) { self = Self(rawValue: bits & 3) ?? .encoded }

    /// Probes a string, or one column of an element.
    package init(of bytes: UnsafeRawBufferPointer) {
        if unsafe StreamHeader.exists(in: bytes)
            || Base64Run.leading(bytes, hasStream: { _ in true }) != nil
            || Base64Run.first(in: bytes, from: 0, hasStream: { _ in true }) != nil
        {
            self = .encoded
        } else if let first = unsafe JSONEscapes.first(in: bytes, from: 0) {
            let other = unsafe JSONEscapes.first(in: bytes, from: first) { _, last in last != 0x22 }
            self = other == nil ? .quoted : .escaped
        } else {
            self = .plain
        }
    }

    /// Probes the stored lines of a collection, in which each backslash is doubled.
    package init(ofStoredElements bytes: UnsafeRawBufferPointer) {
        if unsafe !bytes.isText(0..<bytes.count)
            || Base64Run.candidate(in: bytes, from: 0, Base64Run.minWholeLength) != nil
        {
            self = .encoded
        } else {
            let backslash = unsafe JSONEscapes.first(in: bytes, from: 0) { scalar, _ in
                scalar == 0x5c
            }
            self = backslash == nil ? .plain : .escaped
        }
    }
}
