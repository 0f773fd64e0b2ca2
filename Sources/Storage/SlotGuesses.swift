import GrepvineDistCore

/// The slots that prefetching has found for the latest hashes, so that the look-up that follows
/// does not search the key index again. A guess is a slot in use, but it may be another key's.
struct SlotGuesses: ~Copyable {
    private struct Guess {
        var slot: UnsafeMutablePointer<UInt64>?
        var hash = KeyHash(bits: 0)
        var generation: UInt64 = 0
    }

    private static let count = 256

    private let guesses = UnsafeMutablePointer<Guess>.allocate(capacity: count)
    private var generation: UInt64 = 0

    init() { guesses.initialize(repeating: Guess(), count: Self.count) }

    deinit { guesses.deallocate() }

    subscript(hash: KeyHash) -> UnsafeMutablePointer<UInt64>? {
        @inline(__always) get {
            let guess = guesses[Self.place(of: hash)]
            return guess.hash == hash && guess.generation == generation ? guess.slot : nil
        }
        @inline(__always) nonmutating set {
            guesses[Self.place(of: hash)] =
                Guess(slot: newValue, hash: hash, generation: generation)
        }
    }

    /// Must be called whenever a slot is emptied or a page is freed.
    mutating func removeAll() { generation += 1 }

    private static func place(of hash: KeyHash) -> Int { Int(hash.bits % UInt64(count)) }
}
