import GrepvineDocuments

/// A scanner that rules out a serialized value without transcoding it.
///
/// Transcoding writes punctuation, numbers and dates, but copies the letters of strings, and the
/// digits beside them. A word that every match contains must therefore be in the stored bytes, or
/// in a stream, base64 or UTF-16 there.
///
/// It does not know where a string starts, so it reads base64 in all four alignments, and never
/// rules out base64 of several lines.
struct SerializedPrefilter: Sendable {
    /// Scanners for the first, the longest and the last word. One is not enough, because all values
    /// may have it, such as the domain of a mail address.
    private let scanners: [Prefilter]

    private static let letters = ByteSet(0x41...0x5a).union(ByteSet(0x61...0x7a))
    private static let digits = ByteSet(0x30...0x39)
    private static let minLetters = 3

    /// Returns nil if none of the required sequences has a suitable word.
    init?(_ choices: [ByteSequences]) {
        let selectors: [([[ByteSet]]) -> [ByteSet]?] = [
            \.first, { $0.max { $0.count < $1.count } }, \.last,
        ]
        var chosen: [ByteSequences] = []
        for select in selectors {
            let narrowed = choices.compactMap { $0.narrowed { select(Self.words(in: $0)) } }
            guard let best = narrowed.min(by: { $0.frequency < $1.frequency }) else { return nil }
            if !chosen.contains(where: { $0.sequences == best.sequences }) { chosen.append(best) }
        }
        scanners = chosen.map { Prefilter($0) }
    }

    /// Returns whether a value is readable, and has no match in any form.
    func rulesOut(_ value: UnsafeRawBufferPointer) -> Bool {
        guard unsafe Serializer.hasVerbatimStrings(value) else { return false }
        return scanners.contains { words in
            unsafe Self.lacksStreams(and: words, in: value)
                && Base64Run.allReadings(of: value) {
                    unsafe Self.lacksStreams(and: words, in: $0)
                        && Base64Run.candidate(in: $0, from: 0, Base64Run.minWholeLength) == nil
                }
        }
    }

    private static func lacksStreams(and words: Prefilter, in bytes: UnsafeRawBufferPointer) -> Bool
    {
        unsafe words.first(in: bytes, from: 0, to: bytes.count) == nil
            && !words.hasAcceptedEscape(bytes)
            && StreamHeader.first(in: bytes, 0..<bytes.count) == nil
            && StreamHeader.lz4Block(in: bytes) == nil && !MarkedText.mayHaveUTF16(bytes)
    }

    /// Returns the runs of letters and digits that can only have been copied from a string.
    private static func words(in sequence: [ByteSet]) -> [[ByteSet]] {
        func isLetter(_ set: ByteSet) -> Bool { set.union(letters) == letters }
        return sequence.split { !isLetter($0) && $0.union(digits) != digits }.map { run in
            // The start may be the end of a JSON escape, such as `\n` or `\u001b`.
            let lastDigit = Array(run.prefix(4)).lastIndex { !isLetter($0) }
            return Array(run.dropFirst(lastDigit.map { $0 + 2 } ?? 1))
        }.filter { word in
            word.split { !isLetter($0) }
                .contains { $0.count >= minLetters && !mayBeGenerated(Array($0)) }
        }
    }

    private static func mayBeGenerated(_ word: [ByteSet]) -> Bool {
        if word.allSatisfy({ "abcdef".utf8.contains(where: $0.contains) }) { return true }
        return Serializer.generatedWords.contains { text in
            text.utf8.indices.contains { text.utf8[$0...].starts(with: word) { $1.contains($0) } }
        }
    }
}
