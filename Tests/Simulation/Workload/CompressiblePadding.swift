import GrepvineDistCore

/// Padding in which a phrase alternates with noise. A short value shrinks only with a dictionary,
/// and a long one by a third, so that it still fills the memory. The phrase changes every three
/// seconds, which makes dictionaries obsolete.
enum CompressiblePadding {
    private static let phraseLength = 300

    /// Punctuation, in which a grep finds neither words nor encoded text.
    private static let noise: [UInt8] = {
        var random = SeededGenerator(seed: 1)
        let alphabet = Array("!#()*,.:;<>?@^|~".utf8)
        return (0..<200 * phraseLength).map { _ in random.pick(alphabet) }
    }()

    static func make(length: Int, at wall: GrepvineTime, _ random: inout SeededGenerator) -> [UInt8]
    {
        let phraseStart = Int(wall.milliseconds / 3000) * phraseLength % noise.count
        var padding: [UInt8] = []
        while padding.count < length {
            let start = Int.random(in: noise.indices, using: &random)
            padding += noise[phraseStart..<phraseStart + phraseLength]
            padding += noise[start..<min(noise.count, start + 2 * phraseLength)]
        }
        return Array(padding[..<length])
    }
}
