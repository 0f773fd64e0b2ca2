import GrepvineDocuments

/// A scanner that rules out a serialized value without transcoding it.
///
/// Transcoding writes punctuation, numbers and dates, but copies the letters of strings. A word
/// that every match contains must therefore be in the stored bytes, or in a stream or base64 there.
struct SerializedPrefilter: Sendable {
    private let words: Prefilter

    private static let letters = ByteSet(0x41...0x5a).union(ByteSet(0x61...0x7a))
    private static let minWordLength = 3

    /// Returns nil if none of the required sequences has a suitable word.
    init?(_ choices: [ByteSequences]) {
        let narrowed = choices.compactMap { $0.narrowed(to: Self.longestWord) }
        guard let best = narrowed.min(by: { $0.frequency < $1.frequency }) else { return nil }
        words = Prefilter(best)
    }

    /// Returns whether a value is readable, and has no match in any form.
    func rulesOut(_ value: UnsafeRawBufferPointer) -> Bool {
        guard unsafe Serializer.hasVerbatimStrings(value), unsafe lacksWordsAndStreams(value) else {
            return false
        }
        return unsafe Base64Run.allReadings(of: value) {
            unsafe lacksWordsAndStreams($0)
                && Base64Run.candidate(in: $0, from: 0, Base64Run.minWholeLength) == nil
        }
    }

    private func lacksWordsAndStreams(_ bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe words.rulesOut(bytes, forms: .escaped)
            && StreamHeader.first(in: bytes, 0..<bytes.count) == nil
            && StreamHeader.lz4Block(in: bytes) == nil
    }

    private static func longestWord(in sequence: [ByteSet]) -> [ByteSet]? {
        // The first letter may be the end of a JSON escape.
        sequence.split { $0.union(letters) != letters }.map { Array($0.dropFirst()) }
            .filter { $0.count >= minWordLength && !mayBeGenerated($0) }
            .max { $0.count < $1.count }
    }

    private static func mayBeGenerated(_ word: [ByteSet]) -> Bool {
        if word.allSatisfy({ "abcdef".utf8.contains(where: $0.contains) }) { return true }
        return Serializer.generatedWords.contains { text in
            text.utf8.indices.contains { text.utf8[$0...].starts(with: word) { $1.contains($0) } }
        }
    }
}
