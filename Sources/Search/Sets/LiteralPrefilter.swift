/// An immutable test for the strings that no member of a `PatternSet` can match. Its work is linear
/// in the length of the string, whatever the patterns are.
package struct LiteralPrefilter: Sendable {
    let scanner: LiteralSetScanner
    /// Whether a literal comes from a JSON path, so that an escape can spell it otherwise.
    let passesEscapes: Bool
    /// Whether a member decodes values. The test decodes nothing, so such values always pass.
    let passesOtherForms: Bool

    package func mayMatch(_ text: UnsafeRawBufferPointer) -> Bool {
        unsafe scanner.mayContainLiteral(text)
            || passesEscapes && text.first(of: 0x5c, from: 0, to: text.count) < text.count
            || passesOtherForms && ValueForms(of: text) != .plain
    }
}
