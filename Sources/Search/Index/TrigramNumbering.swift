/// Numbers the distinct trigrams of a segment from 1, in order of appearance.
///
/// The first two bytes of a trigram select a page of 256 numbers. The trigrams of ordinary text
/// thus share few cache lines, and a lookup has no branch that the processor could mispredict.
struct TrigramNumbering {
    private static let pageSize = 256
    /// Limits on the working memory, of 16 MB for pages and about as much for the lists.
    private static let (maxPages, maxTrigrams) = (1 << 14, 700_000)

    /// The start of each page in `numbers`. Page 0 is empty and stands for all missing pages.
    private var pages = [UInt32](repeating: 0, count: 1 << 16)
    private var numbers = [UInt32](repeating: 0, count: Self.pageSize)
    private(set) var count = 0

    /// Whether the segment has so many distinct trigrams that no further text should be added.
    var isFull: Bool {
        count >= Self.maxTrigrams || numbers.count >= Self.maxPages * Self.pageSize
    }

    /// Replaces each trigram with its number.
    mutating func number(_ trigrams: UnsafeMutableBufferPointer<UInt32>) {
        var index = 0
        while true {
            unsafe replaceKnown(trigrams, from: &index)
            guard index < trigrams.count else { return }
            unsafe insert(Int(trigrams[index]))
        }
    }

    private func replaceKnown(_ trigrams: UnsafeMutableBufferPointer<UInt32>, from index: inout Int)
    {
        let (pages, numbers) = (self.pages.span, self.numbers.span)
        var next = index
        while next < trigrams.count {
            let trigram = Int(unsafe trigrams[next])
            let number = numbers[Int(pages[trigram >> 8]) | trigram & 0xff]
            guard number != 0 else { break }
            unsafe trigrams[next] = number
            next &+= 1
        }
        index = next
    }

    private mutating func insert(_ trigram: Int) {
        if pages[trigram >> 8] == 0 {
            pages[trigram >> 8] = UInt32(numbers.count)
            numbers += repeatElement(0, count: Self.pageSize)
        }
        count += 1
        numbers[Int(pages[trigram >> 8]) | trigram & 0xff] = UInt32(count)
    }

    /// Returns all trigrams in ascending order, with their numbers.
    func sorted() -> [(trigram: Trigram, number: UInt32)] {
        var all: [(Trigram, UInt32)] = []
        for (prefix, page) in pages.enumerated() where page != 0 {
            for byte in 0..<Self.pageSize where numbers[Int(page) | byte] != 0 {
                all.append((Trigram(bits: UInt32(prefix << 8 | byte)), numbers[Int(page) | byte]))
            }
        }
        return all
    }
}
