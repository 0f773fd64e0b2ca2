import CTeddy
import GrepvineDistCore

/// The result of screening the stored bytes of a value.
package enum FirstMatch: Equatable {
    /// The stored bytes have no match.
    case absent
    /// The offset of the prefilter's first candidate, or 0 if nothing is known.
    case possible(Int)
    /// An offset in the first matching line.
    case at(Int)
}

/// The cheap tests that rule out most values before the automaton or a decoder sees them. They
/// ignore the query's inversion (docs/design/grep.md).
///
/// A screen is valid until its matcher adapts or is destroyed. It does not retain the prefilter,
/// because counting references would take a third of a sweep's time.
@safe package struct ValueScreen {
    /// Distinguishes the screens of one pattern: it is never 0, and changes with the sequences that
    /// the prefilter looks for.
    package let identity: UInt32
    private let prefilter: Unmanaged<Prefilter>?
    /// No spelling of a value with fewer bytes matches.
    private let minLength: Int
    /// Whether the pattern matches the same lines with and without the escapes of `quoted`.
    private let ignoresQuoted: Bool
    /// Whether its matches are also the same.
    private let keepsMatchesInQuoted: Bool
    /// The highest forms in which a value that `nextRecord` passes over has no match; nil if it
    /// would pass over few.
    package let decidedForms: ValueForms?

    private static let minSelectiveLength = 128

    init(identity: UInt32, _ prefilter: Prefilter?, minLength: Int, _ escapes: SignificantEscapes) {
        let ignoresQuoted = escapes.ignoresQuoted
        keepsMatchesInQuoted =
            ignoresQuoted && !"nr".utf8.contains(where: escapes.mayMatchSpelling)
        unsafe self.prefilter = prefilter.map(Unmanaged.passUnretained)
        self.identity = identity
        self.minLength = minLength
        self.ignoresQuoted = ignoresQuoted
        decidedForms =
            prefilter.map { ignoresQuoted || $0.findsAll(in: .quoted) ? .quoted : .plain }
            ?? (minLength >= Self.minSelectiveLength ? .escaped : nil)
    }

    /// Searches the stored bytes of a value that is not encoded. Returns nil if no spelling of it
    /// can match.
    package func firstMatch(in value: UnsafeRawBufferPointer, _ forms: ValueForms) -> FirstMatch? {
        guard value.count >= minLength else { return nil }
        guard let prefilter = unsafe prefilter else { return .possible(0) }
        return unsafe prefilter._withUnsafeGuaranteedRef { prefilter in
            if let offset = unsafe prefilter.first(in: value, from: 0, to: value.count) {
                return unsafe prefilter.isMatch(at: offset, in: value)
                    ? .at(offset) : .possible(offset)
            }
            return unsafe !mayHideMatches(forms) || prefilter.findsAll(in: forms)
                || !prefilter.hasAcceptedEscape(value) ? nil : .absent
        }
    }

    /// Returns the start of the first record among `offsets` that is not a string in place, or
    /// whose stored bytes may match. Otherwise returns the start of the next record after them.
    ///
    /// - Parameters:
    ///   - memo: If given, a record's forms plus one must be noted there, and be `decidedForms`.
    ///   - firstSpecialType: The lowest content type that is not a user's string.
    package func nextRecord(
        in log: UnsafeRawPointer, _ offsets: Range<Int>, memo: UnsafeRawPointer?,
        firstSpecialType: UInt8
    ) -> Int {
        let layout = grepvine_record_layout(
            value_length: UInt8(RecordLayout.valueLength),
            key_length: UInt8(RecordLayout.keyLength),
            flags: UInt8(RecordLayout.flags), type: UInt8(RecordLayout.contentType),
            header_size: UInt8(RecordLayout.headerSize), first_other_type: firstSpecialType,
            other_flags: RecordLayout.isTombstone | RecordLayout.isStub | RecordLayout.isCompressed,
            expiry_flag: RecordLayout.expires, stamp_flag: RecordLayout.isStamped)
        return unsafe grepvine_teddy_find_record(
            prefilter?._withUnsafeGuaranteedRef { unsafe $0.teddy }, minLength, layout, log,
            offsets.lowerBound, offsets.upperBound, memo, (decidedForms ?? .plain).rawValue + 1)
    }

    /// Returns whether a value may have other matching lines than its stored bytes have.
    package func mayHideMatches(_ forms: ValueForms) -> Bool {
        forms != .plain && (forms != .quoted || !ignoresQuoted)
    }

    /// Returns whether a value may have other matches than its stored bytes have.
    package func mayMoveMatches(_ forms: ValueForms) -> Bool {
        forms != .plain && (forms != .quoted || !keepsMatchesInQuoted)
    }
}
