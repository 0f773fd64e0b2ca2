/// The forms that a value may have besides its stored bytes. A probe decompresses nothing, so it
/// may report a form that does not exist, but never omits one.
package struct ValueForms: OptionSet, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The value has JSON escapes.
    package static var escaped: Self { Self(rawValue: 1) }
    /// The value has a compressed stream or base64.
    package static var encoded: Self { Self(rawValue: 2) }

    /// Probes a string, or one column of an element.
    package init(of bytes: UnsafeRawBufferPointer) {
        self = unsafe JSONEscapes.first(in: bytes, from: 0) == nil ? [] : .escaped
        if unsafe StreamHeader.exists(in: bytes)
            || Base64Run.leading(bytes, hasStream: { _ in true }) != nil
            || Base64Run.first(in: bytes, from: 0, hasStream: { _ in true }) != nil
        {
            insert(.encoded)
        }
    }

    /// Probes the stored lines of a collection, in which each backslash is doubled.
    package init(ofStoredElements bytes: UnsafeRawBufferPointer) {
        self =
            unsafe JSONEscapes.first(in: bytes, from: 0) { scalar, _ in scalar == 0x5c } == nil
            ? [] : .escaped
        if unsafe !bytes.isText(0..<bytes.count)
            || Base64Run.candidate(in: bytes, from: 0, Base64Run.minWholeLength) != nil
        {
            insert(.encoded)
        }
    }
}
